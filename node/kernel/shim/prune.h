// Prune locks for readers outside Core, and the prune height at a cost that does not grow with the chain.
#ifndef KEYLESS_PRUNE_H
#define KEYLESS_PRUNE_H

#include <kernel/cs_main.h>
#include <sync.h>

#include <optional>

class CChain;
class CScheduler;
class ChainstateManager;

namespace keyless {

/** Hands Core the locks that were set before the chain was loaded. Call it before anything can prune. */
void StartPruneLocks(ChainstateManager& chainman, CScheduler& scheduler);

/** Core's GetPruneHeight, which walks all stored blocks at each call: the highest block that lacks its data. */
std::optional<int> LastPrunedHeight(const CChain& chain) EXCLUSIVE_LOCKS_REQUIRED(::cs_main);

/** Core has flushed, which is when it prunes. */
void NotePossiblePruning();

} // namespace keyless

#endif // KEYLESS_PRUNE_H
