// Public descriptors: their scripts, and what it takes to spend one.
#include "solver.h"

#include <addresstype.h>
#include <consensus/consensus.h>
#include <outputtype.h>
#include <script/solver.h>

#include <optional>

using namespace keyless;

namespace {

//! Outpoint and sequence of an input.
constexpr int64_t INPUT_FIXED_BYTES{32 + 4 + 4};

CExtPubKey ReadExtPubKey(SpanReader& in)
{
    unsigned char code[BIP32_EXTKEY_SIZE];
    in >> code;
    CExtPubKey xpub;
    xpub.Decode(code);
    return xpub;
}

bool HasWitness(const Descriptor& descriptor)
{
    return descriptor.GetOutputType().value_or(OutputType::LEGACY) != OutputType::LEGACY;
}

/** The weight of the largest signed input, in a transaction that has witnesses. */
std::optional<int64_t> SignedInputWeight(const Descriptor& descriptor, bool low_r)
{
    const auto satisfaction{descriptor.MaxSatisfactionWeight(/*use_max_sig=*/!low_r)};
    const auto elements{descriptor.MaxSatisfactionElems()};
    if (!satisfaction || !elements) return std::nullopt;
    const bool witness{HasWitness(descriptor)};
    const int64_t script_length{GetSizeOfCompactSize(witness ? 0 : *satisfaction / WITNESS_SCALE_FACTOR)};
    const int64_t witness_count{GetSizeOfCompactSize(witness ? *elements : 0)};
    return (INPUT_FIXED_BYTES + script_length) * WITNESS_SCALE_FACTOR + witness_count + *satisfaction;
}

/** Replaces a script by the one that it commits to, if it is of this type and that one is known. Writes what it found. */
void Unwrap(Writer& out, const SigningProvider& provider, TxoutType wrapper, CScript& script)
{
    std::vector<ByteString> parts;
    CScript inner;
    const bool found{Solver(script, parts) == wrapper &&
                     provider.GetCScript(CScriptID{wrapper == TxoutType::SCRIPTHASH ? uint160{parts[0]} : RIPEMD160(parts[0])}, inner)};
    out.boolean(found);
    if (!found) return;
    WriteScript(out, inner);
    script = inner;
}

} // namespace

CachedDescriptor::CachedDescriptor(const std::string& text, const ByteString& cache)
{
    FlatSigningProvider keys;
    std::string error;
    auto parsed{Parse(text, keys, error)};
    if (parsed.empty()) throw Refused{error};
    m_descriptor = std::move(parsed.front());
    for (SpanReader in{cache}; !in.empty();) {
        const auto expression{Read<uint32_t>(in)};
        if (Read<bool>(in)) {
            const auto index{Read<uint32_t>(in)};
            m_cache.CacheDerivedExtPubKey(expression, index, ReadExtPubKey(in));
        } else {
            m_cache.CacheParentExtPubKey(expression, ReadExtPubKey(in));
        }
    }
}

bool CachedDescriptor::Expand(uint32_t index, std::vector<CScript>& scripts, FlatSigningProvider& out)
{
    return m_descriptor->ExpandFromCache(index, m_cache, scripts, out) ||
           m_descriptor->Expand(index, DUMMY_SIGNING_PROVIDER, scripts, out, &m_cache);
}

FlatSigningProvider SolverReader::Next(SpanReader& in)
{
    FlatSigningProvider provider;
    for (auto count{ReadCompactSize(in)}; count > 0; --count) {
        const auto text{Read<std::string>(in)};
        const auto cache{Read<ByteString>(in)};
        std::vector<CScript> scripts;
        m_parsed.try_emplace(text, text, cache).first->second.Expand(Read<uint32_t>(in), scripts, provider);
    }
    for (const auto& bytes : Read<std::vector<ByteString>>(in)) {
        const CPubKey key{bytes};
        const CScript program{GetScriptForDestination(WitnessV0KeyHash{key})};
        provider.pubkeys.emplace(key.GetID(), key);
        provider.scripts.emplace(CScriptID{program}, program);
    }
    for (const auto& script : Read<std::vector<CScript>>(in)) provider.scripts.emplace(CScriptID{script}, script);
    return provider;
}

//! The scripts of each index from `start` on. The list ends at `end`, or at the first index that cannot be derived.
kl_buf kl_descriptor_scripts(kl_in text, kl_in cache, uint32_t start, uint32_t end)
{
    return Answer([&](Writer& out) {
        CachedDescriptor descriptor{Text(text), ByteString(View(cache).begin(), View(cache).end())};
        std::vector<std::vector<CScript>> all;
        for (uint32_t index{start}; index < end; ++index) {
            std::vector<CScript> scripts;
            FlatSigningProvider unused;
            if (!descriptor.Expand(index, scripts, unused)) break;
            all.push_back(std::move(scripts));
        }
        out.u32(all.size());
        for (const auto& scripts : all) {
            out.u32(scripts.size());
            for (const auto& script : scripts) WriteScript(out, script);
        }
    });
}

//! All public keys, and all redeem and witness scripts, that a solver knows.
kl_buf kl_solver_parts(kl_in solver)
{
    return Answer([&](Writer& out) {
        SpanReader in{View(solver)};
        const FlatSigningProvider provider{SolverReader{}.Next(in)};
        std::set<CPubKey> keys;
        for (const auto& [_, key] : provider.pubkeys) keys.insert(key);
        for (const auto& [_, origin] : provider.origins) keys.insert(origin.first);
        out.u32(keys.size());
        for (const auto& key : keys) WriteKey(out, key);
        out.u32(provider.scripts.size());
        for (const auto& [_, script] : provider.scripts) WriteScript(out, script);
    });
}

kl_buf kl_solver_solve(kl_in solver, kl_in spent, int low_r)
{
    return Answer([&](Writer& out) {
        SpanReader in{View(solver)};
        const FlatSigningProvider provider{SolverReader{}.Next(in)};
        CScript script(View(spent).begin(), View(spent).end());

        const auto inferred{InferDescriptor(script, provider)};
        out.boolean(inferred->IsSolvable());
        if (inferred->IsSolvable()) out.text(inferred->ToString());
        const auto weight{SignedInputWeight(*inferred, low_r != 0)};
        out.boolean(weight.has_value());
        if (weight) out.u64(*weight);
        out.boolean(HasWitness(*inferred));

        CTxDestination destination;
        KeyOriginInfo origin;
        const bool has_origin{ExtractDestination(script, destination) && provider.GetKeyOrigin(GetKeyForDestination(provider, destination), origin)};
        out.boolean(has_origin);
        if (has_origin) WriteOrigin(out, origin);

        Unwrap(out, provider, TxoutType::SCRIPTHASH, script);
        Unwrap(out, provider, TxoutType::WITNESS_V0_SCRIPTHASH, script);
        std::vector<ByteString> parts;
        const TxoutType innermost{Solver(script, parts)};
        CPubKey key;
        const bool has_key{(innermost == TxoutType::PUBKEYHASH || innermost == TxoutType::WITNESS_V0_KEYHASH) &&
                           provider.GetPubKey(CKeyID{uint160{parts[0]}}, key)};
        out.boolean(has_key);
        if (has_key) WriteKey(out, key);
    });
}
