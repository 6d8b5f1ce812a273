// Descriptors as a user gives them, which may hold private keys.
#include "solver.h"
#include "state.h"
#include "wipe.h"

#include <chainparams.h>
#include <key.h>
#include <key_io.h>
#include <outputtype.h>
#include <util/chaintype.h>

#include <secp256k1.h>

#include <algorithm>
#include <atomic>
#include <mutex>
#include <optional>

using namespace keyless;

namespace {

std::atomic<bool> g_without_node{false};

/** Parses a descriptor and passes each of its multipath branches to `write`. Leaves no private key in memory but in the answer. */
template <typename Write>
kl_buf EachBranch(kl_in text, Write&& write)
{
    const WipeScope wipe;
    return Answer([&](Writer& out) {
        // The node owns the context that private keys need.
        std::optional<Call> call;
        if (!g_without_node) call.emplace(Call::Needs::STARTED);
        FlatSigningProvider keys;
        std::string error;
        const auto branches{Parse(Text(text), keys, error, /*require_checksum=*/true)};
        if (branches.empty()) throw Refused{error};
        out.u32(branches.size());
        for (const auto& branch : branches) write(out, *branch, keys);
    });
}

void WriteFacts(Writer& out, const Descriptor& descriptor, const FlatSigningProvider& keys)
{
    FlatSigningProvider first;
    std::vector<CScript> scripts;
    std::string normalized;
    const bool expands{descriptor.Expand(0, keys, scripts, first) && descriptor.ToNormalizedString(keys, normalized)};
    descriptor.ExpandPrivate(0, keys, first);
    const auto is_private{[&](const auto& origin) { return first.HaveKey(origin.first); }};

    out.text(expands ? normalized : descriptor.ToString());
    out.boolean(expands);
    out.boolean(descriptor.IsRange());
    out.boolean(descriptor.IsSingleType());
    out.boolean(descriptor.HasScripts());
    out.boolean(!keys.keys.empty());
    out.boolean(!first.keys.empty() && std::ranges::all_of(first.origins, is_private));
    const auto type{descriptor.GetOutputType()};
    out.text(type ? FormatOutputType(*type) : "");

    const auto warnings{descriptor.Warnings()};
    out.u32(warnings.size());
    for (const auto& warning : warnings) out.text(warning);

    std::set<CPubKey> plain;
    std::set<CExtPubKey> extended;
    descriptor.GetPubKeys(plain, extended);
    out.u32(plain.size());
    for (const auto& key : plain) WriteKey(out, key);
    out.u32(extended.size());
    for (const auto& xpub : extended) {
        out.text(EncodeExtPubKey(xpub));
        out.boolean(keys.HaveKey(xpub.pubkey.GetID()));
    }
}

/** A key to deal. With a chain code it is the parent of a wildcard. */
struct KeyToDeal {
    CKey key;
    std::optional<ChainCode> chain_code;
};

/** Core reveals only the private keys of a wildcard's children. A child is its parent plus a public tweak. */
CKey ParentOf(const CKey& child, uint256 tweak)
{
    if (!secp256k1_ec_seckey_negate(secp256k1_context_static, tweak.data()) ||
        !secp256k1_ec_seckey_tweak_add(secp256k1_context_static, tweak.data(), UCharCast(child.data()))) {
        throw Refused{"BIP32 has no key at this index"};
    }
    CKey parent;
    parent.Set(tweak.begin(), tweak.end(), /*fCompressedIn=*/true);
    return parent;
}

/** Adds the fewest keys from which those of one index follow by public derivation. */
void CollectKeys(const Descriptor& descriptor, const FlatSigningProvider& keys, uint32_t index, DescriptorCache& cache, std::map<CKeyID, KeyToDeal>& found)
{
    FlatSigningProvider leaves;
    std::vector<CScript> scripts;
    if (!descriptor.Expand(index, keys, scripts, leaves, &cache)) throw Refused{"the descriptor cannot be expanded"};
    descriptor.ExpandPrivate(index, keys, leaves);
    for (const auto& [_, parent] : cache.GetCachedParentExtPubKeys()) {
        CExtPubKey child;
        uint256 tweak;
        if (!descriptor.IsRange() || !parent.Derive(child, index, &tweak)) continue;
        if (const auto leaf{leaves.keys.extract(child.pubkey.GetID())}) {
            found[parent.pubkey.GetID()] = {ParentOf(leaf.mapped(), tweak), parent.chaincode};
        }
    }
    for (const auto& [id, key] : leaves.keys) found.try_emplace(id, KeyToDeal{key, std::nullopt});
}

/** The form that `CachedDescriptor` reads, sorted so that equal caches give equal bytes. */
ByteString SerializeCache(const DescriptorCache& cache)
{
    std::map<std::pair<uint32_t, std::optional<uint32_t>>, CExtPubKey> sorted;
    for (const auto& [expression, xpub] : cache.GetCachedParentExtPubKeys()) sorted[{expression, std::nullopt}] = xpub;
    for (const auto& [expression, children] : cache.GetCachedDerivedExtPubKeys()) {
        for (const auto& [index, xpub] : children) sorted[{expression, index}] = xpub;
    }
    ByteString bytes;
    VectorWriter out{bytes, 0};
    for (const auto& [place, xpub] : sorted) {
        unsigned char code[BIP32_EXTKEY_SIZE];
        xpub.Encode(code);
        out << place.first << place.second.has_value();
        if (place.second) out << *place.second;
        out << code;
    }
    return bytes;
}

} // namespace

//! For a process without a node: takes the key prefixes of the test networks, and makes the context for private keys.
kl_buf kl_descriptor_use_without_node()
{
    return Answer([](Writer&) {
        static std::once_flag once;
        std::call_once(once, [] {
            SelectParams(ChainType::REGTEST);
            static const ECC_Context* const context{new ECC_Context};
            g_without_node = context != nullptr;
        });
    });
}

kl_buf kl_descriptor_inspect(kl_in text) { return EachBranch(text, WriteFacts); }

//! The range matters only to hardened wildcards: each of their children is a key of its own, and only they need a cache.
kl_buf kl_descriptor_private_keys(kl_in text, uint32_t start, uint32_t end)
{
    return EachBranch(text, [&](Writer& out, const Descriptor& descriptor, const FlatSigningProvider& keys) {
        DescriptorCache cache;
        std::map<CKeyID, KeyToDeal> found;
        CollectKeys(descriptor, keys, start, cache, found);
        const bool hardened{!cache.GetCachedDerivedExtPubKeys().empty()};
        for (uint32_t index{start + 1}; hardened && index < end; ++index) CollectKeys(descriptor, keys, index, cache, found);

        out.bytes(std::span<const uint8_t>{hardened ? SerializeCache(cache) : ByteString{}});
        out.u32(found.size());
        for (const auto& [_, dealt] : found) {
            out.bytes(std::span<const std::byte>{dealt.key.data(), dealt.key.size()});
            out.boolean(dealt.chain_code.has_value());
            if (dealt.chain_code) out.raw(std::span<const uint8_t>{dealt.chain_code->data(), dealt.chain_code->size()});
        }
    });
}
