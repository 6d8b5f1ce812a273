// Core's script satisfier without private keys. A survey records every signature that Core asks for; once the quorum has made
// some of them, a second pass puts them in place.
#include "solver.h"

#include <coins.h>
#include <common/types.h>
#include <consensus/amount.h>
#include <policy/policy.h>
#include <psbt.h>
#include <rpc/util.h>
#include <script/interpreter.h>
#include <script/sign.h>
#include <util/result.h>
#include <util/translation.h>

#include <optional>
#include <set>
#include <tuple>

using namespace keyless;
using common::PSBTError;
using common::PSBTFillOptions;

namespace {

enum class SlotKind : uint8_t { ECDSA, TAPROOT_KEY, UNTWEAKED_KEY, TAPROOT_LEAF, MUSIG2 };

/** A place for one signature in an input. */
struct Slot {
    SlotKind kind;
    ByteString key;
    //! Null unless the kind is TAPROOT_LEAF.
    uint256 leaf;

    bool operator<(const Slot& other) const { return std::tie(kind, key, leaf) < std::tie(other.kind, other.key, other.leaf); }
};

using Signatures = std::map<Slot, ByteString>;

/** Gives Core the signatures that it was handed, and records the slots of all others. */
class SlotCreator final : public BaseSignatureCreator
{
    const MutableTransactionSignatureCreator m_keyless;
    const SignatureData& m_known;
    const Signatures& m_given;
    const bool m_has_amount;
    const bool m_has_all_coins;

    bool Fill(Slot slot, ByteString& signature) const
    {
        const auto found{m_given.find(slot)};
        if (found == m_given.end()) {
            missing.insert(std::move(slot));
            return false;
        }
        signature = found->second;
        return true;
    }

    /** Core names an ECDSA key by its hash. */
    std::optional<CPubKey> FindKey(const SigningProvider& provider, const CKeyID& id, const CScript& script) const
    {
        CPubKey key;
        if (provider.GetPubKey(id, key)) return key;
        if (const auto hint{m_known.misc_pubkeys.find(id)}; hint != m_known.misc_pubkeys.end()) return hint->second.first;
        opcodetype opcode;
        ByteString push;
        for (auto at{script.begin()}; script.GetOp(at, opcode, push);) {
            if (CPubKey::ValidSize(push) && CPubKey{push}.GetID() == id) return CPubKey{push};
        }
        return std::nullopt;
    }

public:
    mutable std::set<Slot> missing;

    SlotCreator(const CMutableTransaction& tx, unsigned input, CAmount amount, const PrecomputedTransactionData& txdata, const SignatureData& known, const Signatures& given)
        : m_keyless{tx, input, amount, &txdata, SignOptions{}}, m_known{known}, m_given{given}, m_has_amount{MoneyRange(amount)}, m_has_all_coins{txdata.m_spent_outputs_ready}
    {
    }

    const BaseSignatureChecker& Checker() const override { return m_keyless.Checker(); }

    bool CreateSig(const SigningProvider& provider, ByteString& signature, const CKeyID& id, const CScript& script, SigVersion version) const override
    {
        const auto key{FindKey(provider, id, script)};
        if (!key || (version == SigVersion::WITNESS_V0 && !(key->IsCompressed() && m_has_amount))) return false;
        return Fill({SlotKind::ECDSA, {key->begin(), key->end()}, {}}, signature);
    }

    bool CreateSchnorrSig(const SigningProvider&, ByteString& signature, const XOnlyPubKey& key, const uint256* leaf, const uint256* merkle_root, SigVersion) const override
    {
        if (!m_has_all_coins || key.IsNull()) return false;
        const SlotKind kind{leaf ? SlotKind::TAPROOT_LEAF : merkle_root ? SlotKind::TAPROOT_KEY : SlotKind::UNTWEAKED_KEY};
        return Fill({kind, {key.begin(), key.end()}, leaf ? *leaf : uint256{}}, signature);
    }

    ByteString CreateMuSig2Nonce(const SigningProvider&, const CPubKey&, const CPubKey&, const CPubKey&, const uint256*, const uint256*, SigVersion, const SignatureData&) const override
    {
        return {};
    }

    //! Core calls this for every participant of a session that is not finished, in either round.
    bool CreateMuSig2PartialSig(const SigningProvider&, uint256&, const CPubKey&, const CPubKey&, const CPubKey& participant, const uint256*, const std::vector<std::pair<uint256, bool>>&, SigVersion, const SignatureData&) const override
    {
        missing.insert({SlotKind::MUSIG2, {participant.begin(), participant.end()}, {}});
        return false;
    }

    bool CreateMuSig2AggregateSig(const std::vector<CPubKey>& participants, ByteString& signature, const CPubKey& aggregate, const CPubKey& script_key, const uint256* leaf, const std::vector<std::pair<uint256, bool>>& tweaks, SigVersion version, const SignatureData& data) const override
    {
        return m_keyless.CreateMuSig2AggregateSig(participants, signature, aggregate, script_key, leaf, tweaks, version, data);
    }
};

/** What the wallet adds to one input. */
struct WalletInput {
    FlatSigningProvider provider;
    Signatures signatures;

    WalletInput(SpanReader& in, SolverReader& solvers) : provider{solvers.Next(in)}
    {
        for (auto count{ReadCompactSize(in)}; count > 0; --count) {
            Slot slot{static_cast<SlotKind>(Read<uint8_t>(in)), Read<ByteString>(in), Read<uint256>(in)};
            signatures[std::move(slot)] = Read<ByteString>(in);
        }
    }
};

void WriteCoin(Writer& out, const CTxOut* coin)
{
    out.boolean(coin != nullptr);
    if (coin) out.consensus(*coin);
}

/** The open slots of an input, and the scripts that a co-signer needs to check them. */
void WriteSurvey(Writer& out, const std::set<Slot>& slots, const SignatureData& data)
{
    out.u32(slots.size());
    for (const Slot& slot : slots) {
        out.u8(static_cast<uint8_t>(slot.kind));
        out.bytes(std::span<const uint8_t>{slot.key});
        out.hash(slot.leaf);
    }
    WriteScript(out, data.redeem_script);
    WriteScript(out, data.witness_script);
    out.hash(data.tr_spenddata.merkle_root);
    std::vector<std::pair<const ByteString*, const ByteString*>> leaves;
    for (const auto& [leaf, control_blocks] : data.tr_spenddata.scripts) {
        if (!control_blocks.empty()) leaves.emplace_back(&*control_blocks.begin(), &leaf.first);
    }
    out.u32(leaves.size());
    for (const auto& [control_block, script] : leaves) {
        out.bytes(std::span<const uint8_t>{*control_block});
        out.bytes(std::span<const uint8_t>{*script});
    }
}

/** SIGHASH_SINGLE has nothing to sign for an input without a matching output. */
bool LacksOutput(int sighash, size_t input, const CMutableTransaction& tx)
{
    return (sighash & ~SIGHASH_ANYONECANPAY) == SIGHASH_SINGLE && input >= tx.vout.size();
}

PartiallySignedTransaction DecodePsbt(const std::string& base64)
{
    auto decoded{DecodeBase64PSBT(base64)};
    if (!decoded) throw JSONRPCError(RPC_DESERIALIZATION_ERROR, "TX decode failed " + util::ErrorString(decoded).original);
    return std::move(*decoded);
}

CMutableTransaction UnsignedTransaction(const PartiallySignedTransaction& psbt)
{
    auto tx{psbt.GetUnsignedTx()};
    if (!tx) throw JSONRPCPSBTError(PSBTError::INVALID_TX);
    return std::move(*tx);
}

/** The plain encoding is ambiguous for a transaction without inputs, so the parts are written one by one. */
void WriteTransaction(Writer& out, const CMutableTransaction& tx)
{
    out.u32(tx.version);
    out.u32(tx.nLockTime);
    out.consensus(tx.vin);
    out.consensus(tx.vout);
    for (const CTxIn& input : tx.vin) out.consensus(input.scriptWitness.stack);
}

CMutableTransaction ReadTransaction(SpanReader& in)
{
    CMutableTransaction tx;
    in >> tx.version >> tx.nLockTime >> tx.vin >> tx.vout;
    for (CTxIn& input : tx.vin) in >> input.scriptWitness.stack;
    return tx;
}

CMutableTransaction WithFinalScripts(CMutableTransaction tx, const PartiallySignedTransaction& psbt)
{
    for (size_t index{0}; index < tx.vin.size(); ++index) {
        tx.vin[index].scriptSig = psbt.inputs[index].final_script_sig;
        tx.vin[index].scriptWitness = psbt.inputs[index].final_script_witness;
    }
    return tx;
}

/** A PSBT with what the wallet knows of it. */
struct PsbtJob {
    PartiallySignedTransaction psbt;
    CMutableTransaction tx;
    PSBTFillOptions options;
    //! As in Core, a wallet without descriptors leaves the inputs alone.
    bool updates_inputs;
    std::vector<WalletInput> inputs;
    std::vector<FlatSigningProvider> outputs;
    PrecomputedTransactionData txdata;

    explicit PsbtJob(SpanReader in) : psbt{DecodePsbt(Read<std::string>(in))}, tx{UnsignedTransaction(psbt)}
    {
        if (Read<bool>(in)) options.sighash_type = Read<uint8_t>(in);
        in >> options.bip32_derivs >> options.finalize >> updates_inputs;
        std::map<Txid, CTransactionRef> parents;
        for (auto count{ReadCompactSize(in)}; count > 0; --count) {
            const auto parent{MakeTransactionRef(ReadTransaction(in))};
            parents.emplace(parent->GetHash(), parent);
        }
        SolverReader solvers;
        for (PSBTInput& input : psbt.inputs) {
            inputs.emplace_back(in, solvers);
            const auto parent{parents.find(input.prev_txid)};
            if (parent != parents.end() && !input.non_witness_utxo && !PSBTInputSigned(input)) input.non_witness_utxo = parent->second;
        }
        while (outputs.size() < psbt.outputs.size()) outputs.push_back(solvers.Next(in));
        txdata = PrecomputePSBTData(psbt).value();
    }

    bool IsOpen(size_t index) const
    {
        const PSBTInput& input{psbt.inputs[index]};
        return updates_inputs && !PSBTInputSigned(input) && (input.non_witness_utxo || !input.witness_utxo.IsNull());
    }

    /** Has Core check an input and add what follows from public data. True if the input needs no more signatures. */
    bool Update(size_t index, bool finalize)
    {
        PSBTFillOptions now{options};
        now.finalize = finalize;
        const HidingSigningProvider provider{&inputs[index].provider, /*hide_secret=*/true, /*hide_origin=*/!options.bip32_derivs};
        const PSBTError result{SignPSBTInput(provider, psbt, index, &txdata, now, nullptr)};
        if (result != PSBTError::OK && result != PSBTError::INCOMPLETE) throw JSONRPCPSBTError(result);
        return result == PSBTError::OK;
    }

    void AddSignatures(size_t index)
    {
        const Signatures& signatures{inputs[index].signatures};
        // Core adds the origin of an ECDSA key only while its signature is missing.
        if (!signatures.empty() && signatures.begin()->first.kind == SlotKind::ECDSA) Update(index, /*finalize=*/false);
        PSBTInput& input{psbt.inputs[index]};
        for (const auto& [slot, signature] : signatures) {
            if (slot.kind == SlotKind::ECDSA) {
                const CPubKey key{slot.key};
                input.partial_sigs.emplace(key.GetID(), SigPair{key, signature});
            } else if (slot.kind == SlotKind::TAPROOT_LEAF) {
                input.m_tap_script_sigs.emplace(std::pair{XOnlyPubKey{slot.key}, slot.leaf}, signature);
            } else {
                input.m_tap_key_sig = signature;
            }
        }
    }
};

/** A raw transaction with what the wallet knows of it. */
struct TransactionJob {
    CMutableTransaction tx;
    int sighash;
    std::map<COutPoint, Coin> coins;
    std::vector<WalletInput> inputs;
    PrecomputedTransactionData txdata;

    explicit TransactionJob(SpanReader in) : tx{ReadTransaction(in)}, sighash{Read<uint8_t>(in)}
    {
        SolverReader solvers;
        std::vector<CTxOut> spent;
        for (const CTxIn& input : tx.vin) {
            if (Read<bool>(in)) coins.insert_or_assign(input.prevout, Coin{spent.emplace_back(Read<CTxOut>(in)), 1, false});
            inputs.emplace_back(in, solvers);
        }
        if (spent.size() != tx.vin.size()) spent.clear();
        txdata.Init(tx, std::move(spent), /*force=*/true);
    }

    /** Runs Core's satisfier on an input with the given signatures. Returns the slots that stay open. */
    std::set<Slot> Satisfy(size_t index, SignatureData& data) const
    {
        const CTxIn& input{tx.vin[index]};
        const auto coin{coins.find(input.prevout)};
        if (coin == coins.end() || LacksOutput(sighash, index, tx)) return {};
        const CTxOut& spent{coin->second.out};
        const SlotCreator creator{tx, static_cast<unsigned>(index), spent.nValue, txdata, data, inputs[index].signatures};
        if (VerifyScript(input.scriptSig, spent.scriptPubKey, &input.scriptWitness, STANDARD_SCRIPT_VERIFY_FLAGS, creator.Checker())) return {};
        data = DataFromTransaction(tx, index, spent);
        if (ProduceSignature(inputs[index].provider, creator, spent.scriptPubKey, data)) return {};
        return std::move(creator.missing);
    }
};

} // namespace

kl_buf kl_psbt_create(kl_in transaction, uint32_t version)
{
    return Answer([&](Writer& out) {
        SpanReader in{View(transaction)};
        DataStream bytes;
        bytes << PartiallySignedTransaction{ReadTransaction(in), version};
        out.text(EncodeBase64(bytes.str()));
    });
}

//! The transaction with its final scripts; then for each input its coin, its parent and the keys that it lists.
kl_buf kl_psbt_outline(kl_in base64)
{
    return Answer([&](Writer& out) {
        const PartiallySignedTransaction psbt{DecodePsbt(Text(base64))};
        WriteTransaction(out, WithFinalScripts(UnsignedTransaction(psbt), psbt));
        for (const PSBTInput& input : psbt.inputs) {
            CTxOut coin;
            WriteCoin(out, input.GetUTXO(coin) && MoneyRange(coin.nValue) ? &coin : nullptr);
            out.boolean(input.non_witness_utxo != nullptr);
            if (input.non_witness_utxo) WriteTransaction(out, CMutableTransaction{*input.non_witness_utxo});
            out.u32(input.hd_keypaths.size() + input.m_tap_bip32_paths.size());
            for (const auto& [key, origin] : input.hd_keypaths) {
                WriteKey(out, key);
                WriteOrigin(out, origin);
            }
            for (const auto& [key, leaves_and_origin] : input.m_tap_bip32_paths) {
                out.bytes(std::span<const uint8_t>{key.data(), key.size()});
                WriteOrigin(out, leaves_and_origin.second);
            }
        }
    });
}

kl_buf kl_psbt_survey(kl_in request)
{
    return Answer([&](Writer& out) {
        PsbtJob job{SpanReader{View(request)}};
        out.u32(job.inputs.size());
        for (size_t index{0}; index < job.inputs.size(); ++index) {
            const PSBTInput& input{job.psbt.inputs[index]};
            SignatureData data;
            std::set<Slot> slots;
            CTxOut coin;
            const bool needs_more{job.IsOpen(index) && !(job.Update(index, /*finalize=*/false) && job.options.finalize)};
            if (needs_more && input.GetUTXO(coin) && !LacksOutput(job.options.sighash_type.value_or(SIGHASH_DEFAULT), index, job.tx)) {
                input.FillSignatureData(data);
                const SlotCreator creator{job.tx, static_cast<unsigned>(index), coin.nValue, job.txdata, data, job.inputs[index].signatures};
                ProduceSignature(job.inputs[index].provider, creator, coin.scriptPubKey, data);
                // A legacy signature does not commit to the amount, so the parent must prove it.
                if (data.witness || input.non_witness_utxo) slots = std::move(creator.missing);
            }
            WriteSurvey(out, slots, data);
        }
    });
}

//! The updated PSBT, and its transaction if every input is final and valid.
kl_buf kl_psbt_complete(kl_in request)
{
    return Answer([&](Writer& out) {
        PsbtJob job{SpanReader{View(request)}};
        bool complete{true};
        for (size_t index{0}; index < job.inputs.size(); ++index) {
            if (job.IsOpen(index)) {
                job.AddSignatures(index);
                job.Update(index, job.options.finalize);
            }
            complete = complete && PSBTInputSignedAndVerified(job.psbt, index, &job.txdata);
        }
        for (size_t index{0}; index < job.outputs.size(); ++index) {
            const FlatSigningProvider& provider{job.outputs[index]};
            if (provider.origins.empty() && provider.scripts.empty()) continue;
            UpdatePSBTOutput(HidingSigningProvider{&provider, /*hide_secret=*/true, /*hide_origin=*/!job.options.bip32_derivs}, job.psbt, index);
        }
        RemoveUnnecessaryTransactions(job.psbt);

        DataStream bytes;
        bytes << job.psbt;
        out.text(EncodeBase64(bytes.str()));
        out.boolean(complete);
        if (complete) WriteTransaction(out, WithFinalScripts(job.tx, job.psbt));
    });
}

kl_buf kl_transaction_survey(kl_in request)
{
    return Answer([&](Writer& out) {
        const TransactionJob job{SpanReader{View(request)}};
        out.u32(job.inputs.size());
        for (size_t index{0}; index < job.inputs.size(); ++index) {
            SignatureData data;
            const auto slots{job.Satisfy(index, data)};
            WriteSurvey(out, slots, data);
        }
    });
}

//! The transaction with the signatures in place, and Core's message for each input that is not complete.
kl_buf kl_transaction_complete(kl_in request)
{
    return Answer([&](Writer& out) {
        TransactionJob job{SpanReader{View(request)}};
        FlatSigningProvider all;
        for (size_t index{0}; index < job.inputs.size(); ++index) {
            if (!job.inputs[index].signatures.empty()) {
                SignatureData data;
                job.Satisfy(index, data);
                UpdateInput(job.tx.vin[index], data);
            }
            all.Merge(std::move(job.inputs[index].provider));
        }
        std::map<int, bilingual_str> errors;
        SignTransaction(job.tx, &all, job.coins, {.sighash_type = job.sighash}, errors);
        WriteTransaction(out, job.tx);
        out.u32(errors.size());
        for (const auto& [index, error] : errors) {
            out.u32(index);
            out.text(error.original);
        }
    });
}
