#include "prune.h"

#include "flush.h"
#include "state.h"

#include <chain.h>
#include <node/blockstorage.h>
#include <scheduler.h>
#include <validation.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <limits>
#include <map>
#include <string>
#include <utility>

namespace keyless {
namespace {

constexpr std::chrono::milliseconds PRUNE_CHECK_INTERVAL{500};
//! A lock at most this far below the tip holds nothing back. Core keeps a buffer of 10 blocks below each lock.
constexpr int HARMLESS_LOCK_DEPTH{static_cast<int>(MIN_BLOCKS_TO_KEEP) - 11};

struct OutsideLocks {
    std::map<std::string, int> heights;
    bool started{false};
    //! A lock that may have held pruning back has moved.
    bool prune_due{false};
};
OutsideLocks g_outside_locks GUARDED_BY(::cs_main);

//! The stored blocks at the end of the chain, as last seen.
struct StoredRange {
    const CBlockIndex* tip{nullptr};
    const CBlockIndex* last_missing{nullptr};
    //! One block of each file, by file number. Core prunes whole files, though not always in order.
    std::map<int, const CBlockIndex*> samples;
};
StoredRange g_stored_range GUARDED_BY(::cs_main);
std::atomic<bool> g_may_have_pruned{false};

bool HasBlockAndUndo(const CBlockIndex& block) EXCLUSIVE_LOCKS_REQUIRED(::cs_main)
{
    return (block.nStatus & BLOCK_HAVE_MASK) == BLOCK_HAVE_MASK;
}

bool IsOutdated(const StoredRange& range, const CChain& chain) EXCLUSIVE_LOCKS_REQUIRED(::cs_main)
{
    const CBlockIndex* const missing{range.last_missing};
    if (missing && (HasBlockAndUndo(*missing) || chain[missing->nHeight] != missing)) return true;
    // The notification of a flush comes a moment late, so the oldest file is always checked.
    const bool check_all{g_may_have_pruned.exchange(false)};
    for (const auto& sample : range.samples) {
        if (!HasBlockAndUndo(*sample.second)) return true;
        if (!check_all) break;
    }
    return false;
}

void KeepPruneTarget()
{
    try {
        const Call call;
        ChainstateManager& chainman{call.chainman()};
        node::BlockManager& blocks{chainman.m_blockman};
        LOCK(cs_main);
        if (!blocks.m_blockfiles_indexed) return;
        if (std::exchange(g_outside_locks.prune_due, false)) {
            for (const auto& chainstate : chainman.m_chainstates) {
                if (chainstate->CanFlushToDisk()) chainstate->PruneAndFlush();
            }
        }
        // A wallet's lock follows the flushed block. With nothing to prune, Core might download for an hour without a flush.
        const CBlockIndex* const flushed{chainman.ActiveChainstate().GetLastFlushedBlock()};
        const int unflushed{chainman.ActiveChain().Height() - (flushed ? flushed->nHeight : 0)};
        if (g_outside_locks.heights.empty() || unflushed <= HARMLESS_LOCK_DEPTH) return;
        if (blocks.CalculateCurrentUsage() >= blocks.GetPruneTarget()) FlushChainstates(chainman);
    } catch (const NotRunning&) {
        // Not loaded yet, or stopping.
    }
}

void SetOutsideLock(const Call& call, const std::string& name, std::optional<int> height)
{
    LOCK(cs_main);
    const auto before{g_outside_locks.heights.extract(name)};
    if (height) g_outside_locks.heights.emplace(name, *height);
    if (!g_outside_locks.started) return;
    ChainstateManager& chainman{call.chainman()};
    if (height) {
        chainman.m_blockman.UpdatePruneLock(name, {*height});
    } else {
        chainman.m_blockman.DeletePruneLock(name);
    }
    if (before && before.mapped() < chainman.ActiveChain().Height() - HARMLESS_LOCK_DEPTH) g_outside_locks.prune_due = true;
}

} // namespace

void StartPruneLocks(ChainstateManager& chainman, CScheduler& scheduler)
{
    node::BlockManager& blocks{chainman.m_blockman};
    if (!blocks.IsPruneMode()) return;
    LOCK(cs_main);
    for (const auto& [name, height] : g_outside_locks.heights) blocks.UpdatePruneLock(name, {height});
    g_outside_locks.started = true;
    if (blocks.GetPruneTarget() != node::BlockManager::PRUNE_TARGET_MANUAL) scheduler.scheduleEvery(KeepPruneTarget, PRUNE_CHECK_INTERVAL);
}

std::optional<int> LastPrunedHeight(const CChain& chain)
{
    StoredRange& range{g_stored_range};
    if (IsOutdated(range, chain)) range = {};
    const CBlockIndex* const seen{range.tip ? chain.FindFork(*range.tip) : nullptr};
    range.tip = chain.Tip();
    // The genesis block has no undo data, and does not count as pruned.
    for (const CBlockIndex* block{range.tip}; block != seen && block->pprev; block = block->pprev) {
        if (!HasBlockAndUndo(*block)) {
            range.last_missing = block;
            break;
        }
        range.samples.try_emplace(block->nFile, block);
    }
    if (!range.last_missing) return std::nullopt;
    return range.last_missing->nHeight;
}

void NotePossiblePruning() { g_may_have_pruned = true; }

} // namespace keyless

using namespace keyless;

kl_buf kl_set_prune_lock(kl_in name, int64_t height)
{
    return Answer([&](Writer&) {
        const Call call{Call::Needs::STARTED};
        std::optional<int> first;
        if (height >= 0) first = static_cast<int>(std::min<int64_t>(height, std::numeric_limits<int>::max()));
        SetOutsideLock(call, Text(name), first);
    });
}
