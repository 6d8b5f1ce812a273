// The public data that tells how a script is spent, as Rust hands it over; written by `src/scripts/encode.rs`.
#ifndef KEYLESS_SOLVER_H
#define KEYLESS_SOLVER_H

#include "codec.h"

#include <script/descriptor.h>
#include <script/script.h>
#include <script/signingprovider.h>

#include <map>
#include <memory>
#include <string>
#include <vector>

namespace keyless {

using ByteString = std::vector<unsigned char>;

template <typename T>
T Read(SpanReader& in)
{
    T value;
    in >> value;
    return value;
}

/** A public descriptor with its derivation cache. */
class CachedDescriptor
{
    std::unique_ptr<Descriptor> m_descriptor;
    DescriptorCache m_cache;

public:
    CachedDescriptor(const std::string& text, const ByteString& cache);

    /** False if a hardened step is not in the cache. */
    bool Expand(uint32_t index, std::vector<CScript>& scripts, FlatSigningProvider& out);
};

/** Reads solvers. A descriptor that several of them use is parsed once. */
class SolverReader
{
    std::map<std::string, CachedDescriptor> m_parsed;

public:
    FlatSigningProvider Next(SpanReader& in);
};

inline void WriteScript(Writer& out, const CScript& script) { out.bytes(std::span<const uint8_t>{script.data(), script.size()}); }
inline void WriteKey(Writer& out, const CPubKey& key) { out.bytes(std::span<const uint8_t>{key.data(), key.size()}); }

inline void WriteOrigin(Writer& out, const KeyOriginInfo& origin)
{
    out.raw(std::span<const uint8_t>{origin.fingerprint});
    out.u32(origin.path.size());
    for (const uint32_t step : origin.path) out.u32(step);
}

} // namespace keyless

#endif // KEYLESS_SOLVER_H
