// Verification of BIP322 proofs (version 2.0.0) with Core's script interpreter.
#include "proofs.h"

#include "state.h"

#include <addresstype.h>
#include <common/signmessage.h>
#include <consensus/tx_check.h>
#include <consensus/tx_verify.h>
#include <consensus/validation.h>
#include <core_io.h>
#include <hash.h>
#include <key_io.h>
#include <policy/policy.h>
#include <psbt.h>
#include <rpc/protocol.h>
#include <rpc/request.h>
#include <script/interpreter.h>
#include <script/script_error.h>
#include <streams.h>
#include <tinyformat.h>
#include <util/strencodings.h>
#include <validation.h>

#include <map>
#include <optional>
#include <span>

namespace keyless {
namespace {

constexpr script_verify_flags REQUIRED_RULES{
    MANDATORY_SCRIPT_VERIFY_FLAGS | SCRIPT_VERIFY_CONST_SCRIPTCODE | SCRIPT_VERIFY_LOW_S | SCRIPT_VERIFY_STRICTENC |
    SCRIPT_VERIFY_NULLFAIL | SCRIPT_VERIFY_MINIMALDATA | SCRIPT_VERIFY_CLEANSTACK | SCRIPT_VERIFY_MINIMALIF};

constexpr script_verify_flags ALL_RULES{
    REQUIRED_RULES | SCRIPT_VERIFY_DISCOURAGE_UPGRADABLE_NOPS | SCRIPT_VERIFY_DISCOURAGE_UPGRADABLE_WITNESS_PROGRAM |
    SCRIPT_VERIFY_DISCOURAGE_UPGRADABLE_TAPROOT_VERSION | SCRIPT_VERIFY_DISCOURAGE_OP_SUCCESS |
    SCRIPT_VERIFY_DISCOURAGE_UPGRADABLE_PUBKEYTYPE};

/** Thrown by the check that ends the verification. */
struct NotValid {
    const char* result;
    std::string reason;
};

NotValid Invalid(std::string reason) { return {"invalid", std::move(reason)}; }
NotValid Inconclusive(std::string reason) { return {"inconclusive", std::move(reason)}; }

/** The BIP's to_sign, and the output that each of its inputs claims to spend. */
struct Proof {
    CMutableTransaction tx;
    std::vector<CTxOut> spent;
};

/** The only output of the BIP's to_spend. */
COutPoint ChallengeOutPoint(const CScript& challenge, const std::string& message)
{
    HashWriter hasher{TaggedHash("BIP0322-signed-message")};
    hasher.write(MakeByteSpan(message));
    CMutableTransaction to_spend;
    to_spend.version = 0;
    to_spend.vin.emplace_back(COutPoint{}, CScript{} << OP_0 << ToByteVector(hasher.GetSHA256()), 0);
    to_spend.vout.emplace_back(0, challenge);
    return {to_spend.GetHash(), 0};
}

CTxOut ProofOutput() { return {0, CScript{} << OP_RETURN}; }

template <typename T>
void ReadWhole(std::span<const unsigned char> bytes, T&& value, const char* what)
{
    try {
        SpanReader reader{bytes};
        reader >> value;
        if (reader.empty()) return;
    } catch (const std::ios_base::failure&) {
    }
    throw Invalid(strprintf("The signature does not encode %s.", what));
}

/** The output that an input of a PSBT claims. An earlier input may carry the parent transaction. */
CTxOut ClaimedOutput(const PSBTInput& input, size_t index, const std::map<Txid, CTransactionRef>& parents)
{
    if (const auto parent{parents.find(input.prev_txid)}; parent != parents.end()) {
        if (input.prev_out < parent->second->vout.size()) return parent->second->vout[input.prev_out];
        throw Invalid(strprintf("Input %u spends an output that its parent transaction does not have.", index));
    }
    int version;
    std::vector<unsigned char> program;
    const bool is_segwit{!input.final_script_witness.IsNull() ||
                         input.witness_utxo.scriptPubKey.IsWitnessProgram(version, program)};
    if (is_segwit && !input.witness_utxo.IsNull()) return input.witness_utxo;
    throw Invalid(strprintf("Input %u lacks its UTXO field.", index));
}

/** Appends to `proof.spent`, which holds the first input's output. */
void ReadFunds(std::span<const unsigned char> bytes, Proof& proof)
{
    const auto psbt{DecodeRawPSBT(std::as_bytes(bytes))};
    const auto tx{psbt ? psbt->GetUnsignedTx() : std::nullopt};
    if (!tx) throw Invalid("The signature does not encode a PSBT.");
    proof.tx = *tx;
    // The decoder has checked each parent's txid.
    std::map<Txid, CTransactionRef> parents;
    for (size_t index{0}; index < psbt->inputs.size(); ++index) {
        const PSBTInput& input{psbt->inputs[index]};
        proof.tx.vin[index].scriptSig = input.final_script_sig;
        proof.tx.vin[index].scriptWitness = input.final_script_witness;
        if (input.non_witness_utxo) parents.emplace(input.prev_txid, input.non_witness_utxo);
        if (index > 0) proof.spent.push_back(ClaimedOutput(input, index, parents));
    }
}

Proof Decode(const std::string& format, std::span<const unsigned char> bytes, const CScript& challenge,
             const COutPoint& first)
{
    Proof proof;
    proof.spent.emplace_back(0, challenge);
    if (format == "pof") {
        ReadFunds(bytes, proof);
    } else if (format == "ful") {
        ReadWhole(bytes, TX_WITH_WITNESS(proof.tx), "a transaction");
    } else {
        proof.tx.version = 0;
        proof.tx.vin.emplace_back(first, CScript{}, 0);
        proof.tx.vout.push_back(ProofOutput());
        ReadWhole(bytes, proof.tx.vin[0].scriptWitness.stack, "a witness");
    }
    return proof;
}

void CheckStructure(const CTransaction& tx, const std::vector<CTxOut>& spent, const COutPoint& first)
{
    if (tx.vin.empty() || tx.vin[0].prevout != first) throw Invalid("The proof is for another message or address.");
    if (tx.vin.size() != spent.size()) throw Invalid("A proof with several inputs must have the format pof.");
    if (tx.vout != std::vector{ProofOutput()}) throw Invalid("The only output must be a bare OP_RETURN of value 0.");
    // This also refuses a coin that is listed twice.
    if (TxValidationState state; !CheckTransaction(tx, state)) {
        throw Invalid(strprintf("The proof breaks a consensus rule: %s.", state.GetRejectReason()));
    }
    if (GetTransactionWeight(tx) > int64_t{MAX_BLOCK_WEIGHT}) throw Invalid("The proof is larger than a block.");
    CAmount total{0};
    for (const CTxOut& output : spent) {
        if (!MoneyRange(output.nValue) || !MoneyRange(total += output.nValue)) {
            throw Invalid("The amounts of the coins are out of range.");
        }
    }
}

/** Accepts only signatures that commit to all inputs and outputs. Any other could be copied from a payment. */
class ProofChecker final : public DeferringSignatureChecker
{
    int64_t& m_ecdsa_checks_left;

    bool Stop(NotValid failure) const
    {
        stopped = std::move(failure);
        return false;
    }

    bool OtherSighash() const { return Stop(Invalid("A signature uses neither SIGHASH_ALL nor SIGHASH_DEFAULT.")); }

public:
    //! Kept for the caller, because the interpreter swallows exceptions.
    mutable std::optional<NotValid> stopped;

    ProofChecker(const BaseSignatureChecker& checker, int64_t& ecdsa_checks_left)
        : DeferringSignatureChecker{checker}, m_ecdsa_checks_left{ecdsa_checks_left} {}

    bool CheckECDSASignature(const std::vector<unsigned char>& signature, const std::vector<unsigned char>& key,
                             const CScript& code, SigVersion version) const override
    {
        if (signature.empty() || stopped) return false;
        if (signature.back() != SIGHASH_ALL) return OtherSighash();
        // The proof supplies the scripts of spent coins, so its size does not bound this work.
        if (--m_ecdsa_checks_left < 0) return Stop(Inconclusive("The proof has more signature checks than a block."));
        return m_checker.CheckECDSASignature(signature, key, code, version);
    }

    bool CheckSchnorrSignature(std::span<const unsigned char> signature, std::span<const unsigned char> key,
                               SigVersion version, ScriptExecutionData& data, ScriptError* error) const override
    {
        if (signature.size() == 65 && signature.back() != SIGHASH_ALL) return OtherSighash();
        return m_checker.CheckSchnorrSignature(signature, key, version, data, error);
    }
};

/** The P2WSH script or tapscript that a verified input runs, or an empty script. */
CScript WitnessScript(const CTxIn& input, const CScript& spent)
{
    CScript outer{spent};
    if (spent.IsPayToScriptHash()) {
        opcodetype opcode;
        std::vector<unsigned char> pushed;
        for (auto at{input.scriptSig.begin()}; input.scriptSig.GetOp(at, opcode, pushed);) {
            outer = CScript(pushed.begin(), pushed.end());
        }
    }
    std::span stack{input.scriptWitness.stack};
    if (outer.IsPayToWitnessScriptHash() && !stack.empty()) return CScript(stack.back().begin(), stack.back().end());
    if (!spent.IsPayToTaproot() || stack.size() < 2) return {};
    if (!stack.back().empty() && stack.back()[0] == ANNEX_TAG) stack = stack.first(stack.size() - 1);
    if (stack.size() < 2 || stack.back().empty()) return {};
    if ((stack.back()[0] & TAPROOT_LEAF_MASK) != TAPROOT_LEAF_TAPSCRIPT) return {};
    const auto& leaf{stack[stack.size() - 2]};
    return CScript(leaf.begin(), leaf.end());
}

bool HasCodeSeparator(const CScript& script)
{
    opcodetype opcode;
    for (auto at{script.begin()}; script.GetOp(at, opcode);) {
        if (opcode == OP_CODESEPARATOR) return true;
    }
    return false;
}

/** The required rules of all inputs come first: a proof that breaks both kinds of rule is invalid. */
void CheckScripts(const CTransaction& tx, const std::vector<CTxOut>& spent)
{
    PrecomputedTransactionData data;
    data.Init(tx, std::vector{spent}, /*force=*/true);
    int64_t ecdsa_checks_left{MAX_BLOCK_SIGOPS_COST};
    std::optional<std::string> upgradeable;
    for (unsigned index{0}; index < tx.vin.size(); ++index) {
        const CTxIn& input{tx.vin[index]};
        const CScript& script{spent[index].scriptPubKey};
        const TransactionSignatureChecker plain{&tx, index, spent[index].nValue, data, MissingDataBehavior::FAIL};
        const ProofChecker checker{plain, ecdsa_checks_left};
        ScriptError error;
        const auto passes{[&](script_verify_flags rules) {
            const bool passed{VerifyScript(input.scriptSig, script, &input.scriptWitness, rules, checker, &error)};
            if (checker.stopped) throw *checker.stopped;
            return passed;
        }};
        if (!passes(ALL_RULES)) {
            upgradeable = strprintf("Input %u relies on a future soft fork: %s.", index, ScriptErrorString(error));
            if (!passes(REQUIRED_RULES)) {
                const char* what{index == 0 ? "this message and address" : "its coin"};
                throw Invalid(strprintf("Input %u is not signed for %s: %s.", index, what, ScriptErrorString(error)));
            }
        }
        // SCRIPT_VERIFY_CONST_SCRIPTCODE covers only scripts outside the witness.
        if (HasCodeSeparator(WitnessScript(input, script))) {
            throw Invalid(strprintf("Input %u uses OP_CODESEPARATOR.", index));
        }
    }
    if (upgradeable) throw Inconclusive(*upgradeable);
    if (tx.version != 0 && tx.version != 2) throw Inconclusive("The transaction version is neither 0 nor 2.");
}

/** Whether the next block could not spend the coin under the lock time and this input's sequence. */
bool IsLocked(const CTransaction& tx, size_t index, const Coin& coin, const CBlockIndex& tip)
{
    if (!IsFinalTx(tx, tip.nHeight + 1, tip.GetMedianTimePast())) return true;
    CMutableTransaction alone;
    alone.version = tx.version;
    alone.vin.emplace_back(tx.vin[index].prevout, CScript{}, tx.vin[index].nSequence);
    std::vector<int> heights{static_cast<int>(coin.nHeight)};
    CBlockIndex next;
    next.pprev = const_cast<CBlockIndex*>(&tip);
    next.nHeight = tip.nHeight + 1;
    return !SequenceLocks(CTransaction{alone}, LOCKTIME_VERIFY_SEQUENCE, heights, next);
}

/** Compares the claimed coins with the UTXO set at one block. Only that set's amounts are reported. */
UniValue LookUpCoins(const CTransaction& tx, const std::vector<CTxOut>& spent)
{
    const Call call;
    LOCK(cs_main);
    Chainstate& chainstate{call.chainman().ActiveChainstate()};
    UniValue coins{UniValue::VARR};
    CAmount total{0};
    CAmount locked{0};
    for (size_t index{1}; index < tx.vin.size(); ++index) {
        const COutPoint& outpoint{tx.vin[index].prevout};
        const std::optional<Coin> coin{chainstate.CoinsTip().GetCoin(outpoint)};
        if (coin && coin->out != spent[index]) {
            throw Invalid(strprintf("Input %u claims another amount or script than its coin has.", index));
        }
        UniValue row{UniValue::VOBJ};
        row.pushKV("txid", outpoint.hash.GetHex());
        row.pushKV("vout", outpoint.n);
        row.pushKV("unspent", coin.has_value());
        if (coin) {
            row.pushKV("amount", ValueFromAmount(coin->out.nValue));
            const bool is_locked{IsLocked(tx, index, *coin, *chainstate.m_chain.Tip())};
            if (is_locked) row.pushKV("locked", true);
            (is_locked ? locked : total) += coin->out.nValue;
        }
        if (tx.vin[index].nSequence != 0) row.pushKV("sequence", tx.vin[index].nSequence);
        coins.push_back(std::move(row));
    }
    UniValue funds{UniValue::VOBJ};
    funds.pushKV("amount", ValueFromAmount(total));
    if (locked > 0) funds.pushKV("locked_amount", ValueFromAmount(locked));
    funds.pushKV("height", chainstate.m_chain.Height());
    funds.pushKV("coins", std::move(coins));
    return funds;
}

/** A recoverable signature of signmessage, or of BIP137, by its length and header byte. */
bool IsCompactSignature(std::span<const unsigned char> bytes)
{
    return bytes.size() == CPubKey::COMPACT_SIGNATURE_SIZE && bytes[0] >= 27 && bytes[0] <= 42;
}

void CheckLegacy(const std::string& address, const std::string& signature, const std::string& message)
{
    const MessageVerificationResult result{MessageVerify(address, signature, message)};
    if (result == MessageVerificationResult::ERR_ADDRESS_NO_KEY) {
        throw Invalid("A legacy signature can prove only a P2PKH address.");
    }
    if (result != MessageVerificationResult::OK) throw Invalid("The signature is for another message or address.");
}

} // namespace

UniValue CheckProof(const std::string& address, const std::string& signature, const std::string& message)
{
    std::string address_error;
    const CTxDestination destination{DecodeDestination(address, address_error)};
    if (!IsValidDestination(destination)) {
        throw JSONRPCError(RPC_INVALID_ADDRESS_OR_KEY, "Invalid address: " + address_error);
    }
    UniValue out{UniValue::VOBJ};
    try {
        const std::string prefix{signature.substr(0, 3)};
        const bool has_prefix{prefix == "smp" || prefix == "ful" || prefix == "pof"};
        const auto bytes{DecodeBase64(std::string_view{signature}.substr(has_prefix ? 3 : 0))};
        if (!bytes || bytes->empty()) throw Invalid("The signature is empty or not base64.");
        const std::string format{has_prefix ? prefix : IsCompactSignature(*bytes) ? "legacy" : "smp"};
        out.pushKV("format", format);
        if (format == "legacy") {
            CheckLegacy(address, signature, message);
        } else {
            const CScript challenge{GetScriptForDestination(destination)};
            const COutPoint first{ChallengeOutPoint(challenge, message)};
            const Proof proof{Decode(format, *bytes, challenge, first)};
            const CTransaction tx{proof.tx};
            CheckStructure(tx, proof.spent, first);
            const UniValue funds{format == "pof" ? LookUpCoins(tx, proof.spent) : UniValue{UniValue::VOBJ}};
            CheckScripts(tx, proof.spent);
            if (tx.nLockTime != 0) out.pushKV("locktime", tx.nLockTime);
            if (tx.vin[0].nSequence != 0) out.pushKV("sequence", tx.vin[0].nSequence);
            out.pushKVs(funds);
        }
        out.pushKV("result", "valid");
    } catch (const NotValid& failure) {
        out.pushKV("result", failure.result);
        out.pushKV("reason", failure.reason);
    }
    return out;
}

} // namespace keyless
