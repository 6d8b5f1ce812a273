// Options: Core's ArgsManager with the wallet options Core's dummy wallet would hide, and Keyless's own.
//
// Defines what `dummywallet.cpp`, `bitcoind.cpp` and `init/bitcoind.cpp` define for bitcoind, so that none of those is
// linked.
#include "events.h"
#include "state.h"

#include <bitcoin-build-config.h> // IWYU pragma: keep

#include <chainparams.h>
#include <clientversion.h>
#include <common/args.h>
#include <common/init.h>
#include <common/license_info.h>
#include <common/system.h>
#include <init.h>
#include <interfaces/chain.h>
#include <interfaces/echo.h>
#include <interfaces/init.h>
#include <interfaces/mining.h>
#include <interfaces/wallet.h>
#include <logging.h>
#include <netbase.h>
#include <node/interface_ui.h>
#include <noui.h>
#include <util/fs.h>
#include <util/log.h>
#include <util/strencodings.h>
#include <util/string.h>
#include <util/threadnames.h>
#include <util/translation.h>
#include <walletinitinterface.h>

const TranslateFn G_TRANSLATION_FUN{nullptr};

namespace {

struct Option {
    const char* name;
    const char* help;
    unsigned flags;
};

constexpr unsigned ANY{ArgsManager::ALLOW_ANY};
//! The value is left out of the log.
constexpr unsigned SECRET{ANY | ArgsManager::SENSITIVE};

const Option WALLET_OPTIONS[]{
    {"-addresstype", "What type of addresses to use (\"legacy\", \"p2sh-segwit\", \"bech32\", or \"bech32m\", default: \"bech32\")", ANY},
    {"-allowunnamedwallet", "Let createwallet take the empty name, as older releases of Bitcoin Core do. Outside regtest, a quorum of nodes still needs a name (default: 1, or 0 with -strictrpc)", ANY},
    {"-avoidpartialspends", "Group outputs by address, selecting many (possibly all) or none (default: 0)", ANY},
    {"-changetype", "What type of change to use (default: matched to the outputs of the transaction)", ANY},
    {"-consolidatefeerate=<amt>", "The maximum feerate (in BTC/kvB) at which transaction building may use more inputs than strictly necessary", ANY},
    {"-disablewallet", "Do not load any wallet, disable wallet RPC calls and open no co-signer socket", ANY},
    {"-discardfee=<amt>", "The fee rate (in BTC/kvB) that indicates your tolerance for discarding change by adding it to the fee", ANY},
    {"-fallbackfee=<amt>", "A fee rate (in BTC/kvB) that will be used when fee estimation has insufficient data. 0 to disable (default: 0)", ANY},
    {"-keylesswallet=<path>", "Like -wallet, but bitcoind ignores it. Use it in a configuration file that bitcoind also reads: bitcoind does not start if -wallet names a Keyless wallet", ANY | ArgsManager::NETWORK_ONLY},
    {"-keypool=<n>", "Number of scripts watched ahead for each descriptor, up to 1000000 (default: 1000). If set, also the number of addresses leased ahead from the quorum, up to 10000 (default: 4, or 20 with embedded co-signers)", ANY},
    {"-maxapsfee=<n>", "Spend up to this amount in additional (absolute) fees (in BTC) if it allows the use of partial spend avoidance", ANY},
    {"-maxextraecdsainputs=<n>", "Number of ECDSA inputs that coin selection may add beyond those that a payment needs, to avoid change or to consolidate while fees are low. Each takes the quorum time and traffic. Taproot inputs and watch-only wallets have no such limit (default: 8)", ANY},
    {"-maxtxfee=<amt>", "Maximum total fees (in BTC) to use in a single wallet transaction (default: 0.10)", ANY | ArgsManager::DEBUG_ONLY},
    {"-mintxfee=<amt>", "Fee rates (in BTC/kvB) smaller than this are considered zero fee for transaction creation (default: 0.00001)", ANY},
    {"-paytxfee=<amt>", "The fee rate (in BTC/kvB) of payments that name neither a fee rate nor a confirmation target, as in Bitcoin Core 30. settxfee overrides it for one wallet. 0 to estimate fees (default: 0)", ANY},
    {"-restoregap=<n>", "Number of unpaid addresses in a row that a member looks past once it has been restored by force, up to 1000000. A larger value starts a rescan (default: the last value used, at first 20000 per member and at most 160000)", ANY},
    {"-signer=<cmd>", "Ignored, with a warning: external signers are not supported", ANY},
    {"-spendzeroconfchange", "Spend unconfirmed change when sending transactions (default: 1)", ANY},
    {"-txconfirmtarget=<n>", "If no fee is set, include enough fee so transactions begin confirmation on average within n blocks (default: 6)", ANY},
    {"-unsafesqlitesync", "Do not sync wallets to disk, so that a power cut may damage them. For tests only; ignored unless the quorum is embedded (default: 0)", ANY | ArgsManager::DEBUG_ONLY},
    {"-wallet=<path>", "Wallet to load at startup. Can be used multiple times to load multiple wallets", ANY | ArgsManager::NETWORK_ONLY},
    {"-walletautoload", "Add a wallet of a quorum of nodes to the startup list when createwallet or restorewallet is called here without load_on_startup. With 0, these calls leave the list alone, as in Bitcoin Core (default: 1)", ANY},
    {"-walletbroadcast", "Make the wallet broadcast transactions (default: 1)", ANY},
    {"-walletcrosschain", "Ignored, with a warning: a wallet loads only on its own chain", ANY | ArgsManager::DEBUG_ONLY},
    {"-walletdir=<dir>", "Specify directory to hold wallets (default: <datadir>/wallets)", ANY | ArgsManager::NETWORK_ONLY},
    {"-wallethistorycache=<n>", "Number of confirmed, fully spent transactions that each wallet keeps in memory. Older ones are archived in its database (default: 1000)", ANY},
    {"-walletnotify=<cmd>", "Execute command when a wallet transaction changes. %s in cmd is replaced by TxID, %w by wallet name, %b by the hash of the block including the transaction, %h by its height", ANY},
    {"-walletpassphrasefile=<file>", "Unlock wallets with the passphrase in this file when they load, until walletlock or shutdown. Can be used multiple times; each wallet tries every file, and a share that arrives from other members gets the passphrase of the first (default: the systemd credential keyless-passphrase, if there is one)", ANY},
    {"-walletpsbtversion=<n>", "The version of new PSBTs when a call does not choose one: 2, or 0 for software that cannot read BIP370 (default: 2)", ANY},
    {"-walletrbf", "Send transactions with full-RBF opt-in enabled (RPC only, default: 1)", ANY},
    {"-walletrejectlongchains", "Wallet will not create transactions that violate mempool chain limits (default: 1)", ANY | ArgsManager::DEBUG_ONLY},
};

//! Core has these only where it is built with libzmq; here the publishers are above this crate. The last two are ours.
const Option ZMQ_OPTIONS[]{
    {"-zmqpubhashblock=<address>", "Enable publish hash block in <address>", ANY},
    {"-zmqpubhashtx=<address>", "Enable publish hash transaction in <address>", ANY},
    {"-zmqpubrawblock=<address>", "Enable publish raw block in <address>", ANY},
    {"-zmqpubrawtx=<address>", "Enable publish raw transaction in <address>", ANY},
    {"-zmqpubsequence=<address>", "Enable publish hash block and tx sequence in <address>", ANY},
    {"-zmqpubhashblockhwm=<n>", "Set publish hash block outbound message high water mark (default: 1000)", ANY},
    {"-zmqpubhashtxhwm=<n>", "Set publish hash transaction outbound message high water mark (default: 1000)", ANY},
    {"-zmqpubrawblockhwm=<n>", "Set publish raw block outbound message high water mark (default: 1000)", ANY},
    {"-zmqpubrawtxhwm=<n>", "Set publish raw transaction outbound message high water mark (default: 1000)", ANY},
    {"-zmqpubsequencehwm=<n>", "Set publish hash sequence message high water mark (default: 1000)", ANY},
    {"-zmqpubpendingapproval=<address>", "Publish each request that starts waiting for this node's operator, as JSON, on the ZMQ topic pendingapproval at this address (default: off)", ANY},
    {"-zmqpubpendingapprovalhwm=<n>", "How many pendingapproval messages to queue for a subscriber before dropping new ones (default: 1000)", ANY},
};

const Option COSIGNER_OPTIONS[]{
    {"-allowkeyimport", "Take part in importing private keys into threshold wallets. Every member needs this option, and the other members' operators must approve each import. Every old copy of an imported key can still spend alone. Not needed on regtest (default: 0)", ANY},
    {"-approvalwebhook=<url>", "Like -webhook, but send only requests that start waiting for this node's operator, each as its row of listpendingapprovals (default: off)", SECRET},
    {"-backupdir=<dir>", "Write an encrypted backup of each wallet to this directory after every change of shares or passphrase, and keep the earlier ones", ANY},
    {"-backupkey=<key>", "Encrypt the backups in -backupdir to this public key from keyless-recover --new-key, so that only its 24 words open them", SECRET},
    {"-coredumps", "Allow core dumps, within the limit that the process was started with. A core dump contains this node's key shares (default: 0)", ANY},
    {"-cosigner=<peerid>[@<addr>]", "Add this co-signer to the allow-list, and connect to it at the address if one is given: host[:port] or a multiaddress. A setup code or the form <multiaddr>/p2p/<peerid> works too. Can be used multiple times. Unless createwallet names the members, a new wallet has all listed co-signers and this node (default: none)", ANY | ArgsManager::NETWORK_ONLY},
    {"-cosigneraddress=<host>[:<port>]", "The address at which other members reach this node, if it is behind NAT. It comes first in this node's setup code. An address given to setupcosigner overrides one in the configuration file (default: none)", ANY | ArgsManager::NETWORK_ONLY},
    {"-cosignerbind=<addr>", "Listen for co-signers on this address: ip[:port] or a multiaddress. Can be used multiple times (default when a co-signer is configured: /ip4/0.0.0.0/tcp/<the chain's default P2P port + 3>; if -proxy or -onlynet hides this node's address, only loopback and the private addresses that face co-signers)", ANY | ArgsManager::NETWORK_ONLY},
    {"-cosignerdiscovery=<list>", "How to find the addresses of co-signers: a comma-separated list of static, mdns and dht. Discovery never adds a peer to the allow-list (default: static and dht, and mdns only while a co-signer has no address or stays offline, unless a proxy is set or the node listens for co-signers only on loopback)", ANY},
    {"-cosignername=<name>", "The name that this node puts into its setup code. Other members show it with a fingerprint of this node's peer ID (default: the name given to setupcosigner, or none)", ANY},
    {"-devquorum=<t/n>", "Run n co-signers with threshold t inside this process, for development. Not allowed on mainnet or together with -cosigner or -cosignerbind (default: 2/3 on regtest without those options, otherwise off)", ANY | ArgsManager::NETWORK_ONLY},
    {"-experimental=<what>", "Enable a feature that has had no independent review. Can be used multiple times. Creating a threshold wallet on mainnet requires 'tss' (default: none)", ANY},
    {"-printcosignerid", "Print this node's co-signer peer ID and exit. Creates the node's identity if it has none", ANY},
    {"-refreshinterval=<secs>", "Refresh each wallet's shares once this many seconds have passed since they were last dealt; 0 disables this. Every refresh outdates all backups (default: 0)", ANY},
    {"-repairshares", "Ask the other members for a new share automatically when this node's share is stale, for example after it missed a refresh (default: 1)", ANY},
    {"-signingtimeout=<secs>", "How many seconds signing may take, from 1 to 890. Waiting for an operator's approval does not count. Large transactions and slow links get extra time. A higher value also lengthens the waits for each member (default: 10)", ANY},
    {"-standby", "For a member that is usually switched off. After each start, do not use a share until every other member that has one and is not suspended here confirms that it is current, and the operator has answered each suspension that they report, by suspendcosigner of either party or resumecosigner of the accused. This keeps a member that was removed or stolen meanwhile from signing with this one (default: 0)", ANY},
    {"-stocknonces", "Commit to taproot signing nonces ahead of requests, which saves one round trip for each payment. With 0, nonces are made on request and expire within seconds, so a memory snapshot of this machine holds fewer of them. Members may differ in this option (default: 0 on mainnet, otherwise 1)", ANY},
    {"-threshold=<n>", "How many members must take part in a signature of a new wallet; at least 2 (default: the smallest majority of the members)", ANY | ArgsManager::NETWORK_ONLY},
    {"-webhook=<url>", "Send requests, decisions, deposits and warnings to this https:// or http:// URL, as signed JSON POSTs. Failed deliveries are retried, also after a restart. Can be used multiple times (default: off)", SECRET},
    {"-webhookcafile=<file>", "Verify the certificates of webhook servers against the certificate authorities or self-signed certificates in this PEM file (default: those of the system)", ANY},
    {"-webhookevents=<list>", "The events that -webhook and -webhooktext send: a comma-separated list of request, decision, deposit and warning (default: all)", ANY},
    {"-webhooksecretfile=<file>", "Sign webhooks with the secret in this file, which is created if it does not exist (default: webhooks/secret in the network's data directory)", ANY},
    {"-webhooktext=<url>", "Like -webhook, but send one sentence of plain text without addresses or amounts, for a push service such as ntfy. Can be used multiple times (default: off)", SECRET},
};

//! Options of Core 32, for the peer layer above this crate.
const Option RELAY_OPTIONS[]{
    {"-inboundrelaypercent=<n>", "The percentage of inbound connection slots that peers which ask for transactions may take, from 0 to 100 (default: 100)", ANY},
    {"-txsendrate=<n>", "How many transactions to announce to an inbound peer per second, on average. Outbound peers get 2.5 times as many, and a long queue raises the rate (default: 14)", ANY},
};

//! Options of Core 27 to 29 that tune Berkeley DB.
const std::vector<std::string> LEGACY_WALLET_OPTIONS{"-dblogsize", "-flushwallet", "-privdb"};

const Option CONSOLE_OPTIONS[]{
    {"-rpcmaxconnections=<n>", "How many HTTP clients are served at once, up to 2048. Further clients wait (default: 2048)", ANY},
    {"-rpcrole=<user>:<roles>", "Limit an RPC user, also in the web console, to a comma-separated list of the roles viewer, payer, approver and administrator. -rpcwhitelist can narrow a role further. Can be used multiple times. Once it is used, every user of -rpcauth needs a role or a whitelist (default: none)", ANY},
    {"-strictrpc", "Answer RPC calls as Bitcoin Core 31.99 does, without the fields and methods that are kept for programs written for Core 27 to 32. Cannot be combined with -paytxfee (default: 0)", ANY},
    {"-ui", "Serve the web console, and JSON-RPC with subscriptions at /ws, on a second port. keyless-cli -ui prints a login link (default: 1 if -uibind is set or keyless-cli -setup has turned it on, otherwise 0)", ANY},
    {"-uibind=<addr>[:port]", "Serve the web console on this IP address. An address other than loopback needs -rpcallowip, and its traffic is not encrypted without -uitlscert (default: 127.0.0.1:8337, testnet3: 18337, testnet4: 48337, signet: 38337, regtest: 18448)", ANY | ArgsManager::NETWORK_ONLY},
    {"-uiorigin=<url>", "Also serve the web console under this name, such as https://treasury.example.com, directly or behind a reverse proxy that passes the Host header on. Login links and webhooks use the first one. Can be used multiple times (default: only localhost and IP addresses)", ANY | ArgsManager::NETWORK_ONLY},
    {"-uitlscert=<file>", "Serve the web console over TLS with the certificate chain in this PEM file. A renewed certificate is used without a restart (default: no TLS)", ANY},
    {"-uitlskey=<file>", "The PEM file with the private key of -uitlscert (default: the same file)", ANY},
};

const Option REGTEST_OPTIONS[]{
    {"-automine", "Mine a block whenever a transaction enters the mempool. Regtest only (default: 1 with -dev, otherwise 0)", ANY},
    {"-blockinterval=<seconds>", "Mine a block every this many seconds; 0 disables this. Regtest only (default: 0)", ANY},
    {"-dev", "Start with a loaded wallet named dev that holds at least 1,000 spendable BTC, and turn on -fallbackfee, -automine, -indexer, -ui and, without -prune, -txindex, and turn off -checkmempool, unless they are set. estimatesmartfee answers with the fallback fee until it has data. Regtest only (default: 0)", ANY},
    {"-electrumbind=<addr>[:port]", "Serve the Electrum protocol on this IP address, without a login or TLS. Port 0 is any free port. Regtest only, and not with -prune (default: see -indexer)", ANY | ArgsManager::NETWORK_ONLY},
    {"-esplorabind=<addr>[:port]", "Serve Esplora's HTTP API on this IP address, without a login or TLS. Port 0 is any free port. Regtest only, and not with -prune (default: see -indexer)", ANY | ArgsManager::NETWORK_ONLY},
    {"-indexer", "Serve Esplora's HTTP API on 127.0.0.1:18449 and the Electrum protocol on 127.0.0.1:18450, or on free ports if those are in use. getindexeraddresses shows the addresses. Has no effect with -prune, or on a server whose address is given. Regtest only (default: 1 with -dev and on a devnet)", ANY},
};

class KeylessWalletInit final : public WalletInitInterface
{
public:
    bool HasWalletSupport() const override { return true; }

    void AddWalletOptions(ArgsManager& args) const override
    {
        for (const Option& option : WALLET_OPTIONS) {
            const bool debug{(option.flags & ArgsManager::DEBUG_ONLY) != 0};
            args.AddArg(option.name, option.help, option.flags, debug ? OptionsCategory::WALLET_DEBUG_TEST : OptionsCategory::WALLET);
        }
        for (const Option& option : COSIGNER_OPTIONS) args.AddArg(option.name, option.help, option.flags, OptionsCategory::WALLET);
    }

    bool ParameterInteraction() const override
    {
        if (gArgs.GetBoolArg("-disablewallet", false)) {
            for (const std::string& wallet : gArgs.GetArgs("-wallet")) LogInfo("parameter interaction: -disablewallet -> ignoring -wallet=%s", wallet);
            for (const std::string& wallet : gArgs.GetArgs("-keylesswallet")) LogInfo("parameter interaction: -disablewallet -> ignoring -wallet=%s", wallet);
            return true;
        }
        if (gArgs.GetBoolArg("-blocksonly", false) && gArgs.SoftSetBoolArg("-walletbroadcast", false)) {
            LogInfo("parameter interaction: -blocksonly=1 -> setting -walletbroadcast=0");
        }
        return true;
    }

    //! Wallets are made above this crate.
    void Construct(node::NodeContext&) const override {}
};

} // namespace

const WalletInitInterface& g_wallet_init_interface = KeylessWalletInit();

namespace interfaces {
std::unique_ptr<WalletLoader> MakeWalletLoader(Chain&, ArgsManager&)
{
    throw std::logic_error("Core's wallet is not part of this node");
}
} // namespace interfaces

namespace keyless {
namespace {

void Collect(const std::string& message)
{
    State& state{TheState()};
    const std::lock_guard lock{state.messages_mutex};
    state.errors.push_back(message);
}

//! Core prints what it has to say (noui), and Rust gets the same text.
void CollectMessages()
{
    uiInterface.ThreadSafeMessageBox.connect([](const bilingual_str& message, unsigned int style) {
        if (style & CClientUIInterface::ICON_ERROR) Collect(message.original);
    });
    uiInterface.ThreadSafeQuestion.connect([](const bilingual_str&, const std::string& message, unsigned int) {
        Collect(message);
        return false;
    });
}

//! Removes the logging categories that only other releases of Core have, because the linked Core would refuse to start.
void DropForeignLogCategories()
{
    std::set<std::string> dropped;
    const auto drop_from{[&](std::map<std::string, std::vector<common::SettingsValue>>& options) {
        for (const std::string name : {"debug", "debugexclude", "loglevel"}) {
            const auto values{options.find(name)};
            if (values == options.end()) continue;
            std::erase_if(values->second, [&](const common::SettingsValue& value) {
                const std::string& text{value.getValStr()};
                const std::string category{text.substr(0, text.find(':'))};
                if (category != "mining" && category != "util") return false;
                dropped.insert("-" + name + "=" + text);
                return true;
            });
            if (values->second.empty()) options.erase(values);
        }
    }};
    gArgs.LockSettings([&](common::Settings& settings) {
        drop_from(settings.command_line_options);
        for (auto& [section, options] : settings.ro_config) drop_from(options);
    });

    for (const std::string& option : dropped) {
        InitWarning(Untranslated(strprintf("Ignoring %s: this node has no such logging category.", option)));
    }
}

//! Core's crate lacks the built-in map. Only the command line keeps Core's error, as for an unknown option.
void IgnoreEmbeddedAsmap()
{
    if (!gArgs.GetBoolArg("-asmap", false)) return;
    bool ignored{false};
    gArgs.LockSettings([&](common::Settings& settings) {
        ignored = !settings.command_line_options.contains("asmap");
        if (ignored) settings.forced_settings["asmap"] = false;
    });
    if (ignored) InitWarning(Untranslated("Ignoring asmap=1: this node has no built-in map. To use a map, set asmap=<file>."));
}

bool ParseAll(std::vector<const char*>& argv)
{
    SetupServerArgs(gArgs);
    for (const Option& option : ZMQ_OPTIONS) gArgs.AddArg(option.name, option.help, option.flags, OptionsCategory::ZMQ);
    for (const Option& option : CONSOLE_OPTIONS) gArgs.AddArg(option.name, option.help, option.flags, OptionsCategory::RPC);
    for (const Option& option : REGTEST_OPTIONS) gArgs.AddArg(option.name, option.help, option.flags, OptionsCategory::BLOCK_CREATION);
    for (const Option& option : RELAY_OPTIONS) gArgs.AddArg(option.name, option.help, option.flags, OptionsCategory::NODE_RELAY);
    gArgs.AddHiddenArgs(LEGACY_WALLET_OPTIONS);
    std::string error;
    if (!gArgs.ParseParameters(static_cast<int>(argv.size()), argv.data(), error)) {
        return InitError(Untranslated(strprintf("Error parsing command line arguments: %s", error)));
    }
    // -nowallet on the command line also cancels Keyless's own list of wallets in settings.json.
    gArgs.LockSettings([](common::Settings& settings) {
        auto& options{settings.command_line_options};
        if (const auto wallets{options.find("wallet")}; wallets != options.end() && common::SettingsSpan{wallets->second}.negated() > 0) {
            auto& own{options["keylesswallet"]};
            own.insert(own.begin(), common::SettingsValue{false});
        }
    });
    if (auto failure{common::InitConfig(gArgs)}) return InitError(failure->message, failure->details);
    DropForeignLogCategories();
    IgnoreEmbeddedAsmap();
    for (const std::string& option : LEGACY_WALLET_OPTIONS) {
        if (gArgs.IsArgSet(option)) InitWarning(Untranslated(strprintf("Ignoring %s: this node has no legacy wallets.", option)));
    }
    // The part of rpc/src/compat.rs that Core's handlers can still answer themselves.
    if (!gArgs.GetBoolArg("-strictrpc", false)) {
        gArgs.LockSettings([](common::Settings& settings) {
            for (const char* field : {"bip125", "fullrbf"}) settings.command_line_options["deprecatedrpc"].emplace_back(field);
        });
    }
    for (size_t i{1}; i < argv.size(); ++i) {
        if (!IsSwitchChar(argv[i][0])) {
            return InitError(Untranslated(strprintf("Command line contains unexpected token '%s', see bitcoind -h for a list of options.", argv[i])));
        }
    }
    return true;
}

std::string PathOf(int which)
{
    switch (which) {
    case 0: return fs::PathToString(gArgs.GetDataDirNet());
    case 1: return fs::PathToString(gArgs.GetDataDirBase());
    case 3: return fs::PathToString(gArgs.GetConfigFilePath());
    case 4: return fs::PathToString(LogInstance().m_file_path);
    }
    throw Refused{"no such path"};
}

} // namespace

State& TheState()
{
    static State* const state{new State};
    return *state;
}

void ThrowErrors(const std::string& fallback)
{
    State& state{TheState()};
    const std::lock_guard lock{state.messages_mutex};
    std::string all{util::Join(state.errors, "\n")};
    state.errors.clear();
    throw Refused{all.empty() ? fallback : all};
}

} // namespace keyless

using namespace keyless;

void kl_free(kl_buf buffer) { delete static_cast<std::vector<uint8_t>*>(buffer.owner); }

kl_buf kl_args_parse(kl_in argv)
{
    return Answer([&](Writer&) {
        SetupEnvironment();
        noui_connect();
        CollectMessages();
        util::ThreadSetInternalName("init");
        const std::string joined{Text(argv)};
        std::vector<const char*> pointers;
        for (size_t at{0}; at < joined.size(); at += std::strlen(joined.c_str() + at) + 1) pointers.push_back(joined.c_str() + at);
        if (!ParseAll(pointers)) ThrowErrors("options were refused");
        // Only now: the context looks at nothing before, and a second parse would find it there.
        InitContext(TheState().node);
    });
}

kl_buf kl_args_help(kl_in program)
{
    return Answer([&](Writer& out) {
        const std::string name{Text(program)};
        std::string text{"Keyless daemon version " + FormatFullVersion() + " " + name + "\n"};
        if (gArgs.GetBoolArg("-version", false)) {
            text += FormatParagraph(LicenseInfo());
        } else {
            text += "\nA Bitcoin full node whose wallet holds no private key: a quorum of co-signers signs.\n"
                    "It validates, relays and serves JSON-RPC as Bitcoin Core does, with Bitcoin Core's own code.\n\n"
                    "Usage: " + name + " [options]\n\n";
            text += gArgs.GetHelpMessage();
        }
        out.text(text);
    });
}

kl_buf kl_args_get(kl_in name)
{
    return Answer([&](Writer& out) {
        const auto value{gArgs.GetArg(Text(name))};
        out.boolean(value.has_value());
        if (value) out.text(*value);
    });
}

kl_buf kl_args_get_all(kl_in name)
{
    return Answer([&](Writer& out) {
        const auto values{gArgs.GetArgs(Text(name))};
        out.u32(static_cast<uint32_t>(values.size()));
        for (const std::string& value : values) out.text(value);
    });
}

kl_buf kl_args_get_bool(kl_in name, int fallback)
{
    return Answer([&](Writer& out) { out.boolean(gArgs.GetBoolArg(Text(name), fallback != 0)); });
}

kl_buf kl_args_get_int(kl_in name)
{
    return Answer([&](Writer& out) {
        const auto value{gArgs.GetIntArg(Text(name))};
        out.boolean(value.has_value());
        if (value) out.i64(*value);
    });
}

kl_buf kl_args_is_set(kl_in name)
{
    return Answer([&](Writer& out) { out.boolean(gArgs.IsArgSet(Text(name))); });
}

kl_buf kl_args_is_negated(kl_in name)
{
    return Answer([&](Writer& out) { out.boolean(gArgs.IsArgNegated(Text(name))); });
}

kl_buf kl_args_soft_set(kl_in name, kl_in value)
{
    return Answer([&](Writer& out) { out.boolean(gArgs.SoftSetArg(Text(name), Text(value))); });
}

//! An IPv4 or IPv6 address with a port, in every form Core reads without asking a resolver (`127.1`, `[::1]:8333`).
kl_buf kl_args_numeric_address(kl_in text, uint16_t default_port)
{
    return Answer([&](Writer& out) {
        const auto found{Lookup(Text(text), default_port, /*fAllowLookup=*/false)};
        const bool numeric{found && (found->IsIPv4() || found->IsIPv6())};
        out.boolean(numeric);
        if (numeric) out.text(found->ToStringAddrPort());
    });
}

//! Whether browsers and others never connect to a port, so that hardly any peer will.
kl_buf kl_args_bad_port(uint16_t port)
{
    return Answer([&](Writer& out) { out.boolean(IsBadPort(port)); });
}

kl_buf kl_args_path(int which)
{
    return Answer([&](Writer& out) { out.text(PathOf(which)); });
}

kl_buf kl_args_chain()
{
    return Answer([&](Writer& out) { out.text(gArgs.GetChainTypeString()); });
}

kl_buf kl_settings_read(kl_in name)
{
    return Answer([&](Writer& out) {
        // Not GetPersistentSetting: it falls back to bitcoin.conf, whose values would be written back to settings.json.
        common::SettingsValue value;
        gArgs.LockSettings([&](const common::Settings& settings) {
            if (const auto found{settings.rw_settings.find(Text(name))}; found != settings.rw_settings.end()) value = found->second;
        });
        out.boolean(!value.isNull());
        if (!value.isNull()) out.text(value.write());
    });
}

kl_buf kl_settings_write(kl_in name, kl_in json)
{
    return Answer([&](Writer&) {
        common::SettingsValue value;
        if (!value.read(Text(json))) throw Refused{"settings.json: not JSON"};
        gArgs.LockSettings([&](common::Settings& settings) {
            if (value.isNull()) {
                settings.rw_settings.erase(Text(name));
            } else {
                settings.rw_settings[Text(name)] = value;
            }
        });
        std::vector<std::string> errors;
        // -nosettings: there is no file to write to, and the change lasts as long as the process.
        if (gArgs.GetSettingsPath() && !gArgs.WriteSettingsFile(&errors)) throw Refused{util::Join(errors, "\n")};
    });
}

kl_buf kl_init_error(kl_in text)
{
    return Answer([&](Writer&) {
        InitError(Untranslated(Text(text)));
        State& state{TheState()};
        const std::lock_guard lock{state.messages_mutex};
        state.errors.clear(); // the caller knows this one
    });
}

kl_buf kl_init_warning(kl_in text)
{
    return Answer([&](Writer&) { InitWarning(Untranslated(Text(text))); });
}
