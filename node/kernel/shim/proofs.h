// Verification of BIP322 proofs with Core's script interpreter.
#ifndef KEYLESS_PROOFS_H
#define KEYLESS_PROOFS_H

#include <univalue.h>

#include <string>

namespace keyless {

/** The result of verifymessageproof. Throws an RPC error only for a bad address. */
UniValue CheckProof(const std::string& address, const std::string& signature, const std::string& message);

} // namespace keyless

#endif // KEYLESS_PROOFS_H
