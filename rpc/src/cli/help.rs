//! -help and -version.

use super::names::names;

/// The version of Bitcoin Core that keylessd is built with.
const CORE_VERSION: &str = "31.99.0";

/// What is printed for either. As in keylessd, the first line has Core's form and version, for scripts that parse it.
pub fn text(version_only: bool) -> String {
    let (product, version) = (names().product, env!("CARGO_PKG_VERSION"));
    let mut text = format!("{product} RPC client version v{CORE_VERSION}\nKeyless {version}\n");
    if version_only {
        text.push_str(LICENCE);
    } else {
        text.push_str(USAGE);
        text.extend(OWN_OPTIONS.iter().map(|(name, help)| format!("  {name:<26}{help}\n")));
    }
    text.replace("keyless-cli", names().program)
}

/// The options that bitcoin-cli does not have, with their help. They end the list in [`USAGE`].
pub const OWN_OPTIONS: &[(&str, &str)] = &[
    (
        "-approve [id|code]",
        "answer the pending requests, or one of them; with a setup code, admit that machine as a member",
    ),
    ("-progress", "follow payments, changes of shares, rescans and the initial sync until they end"),
    ("-quorum", "show each wallet's members, their state and links, the sessions in progress, and what to do next"),
    (
        "-setup",
        "create, join or recover a wallet step by step, then set a policy and a passphrase, and turn on backups",
    ),
    ("-setup backups", "set or change the recovery key and the folder of automatic backups"),
    ("-setup console", "turn the web console on, now and at later starts"),
    ("-setup restore", "restore this member from its backup folder and the recovery key's words"),
    ("-setup restore force", "the same after the loss of every machine, when no member can confirm the backup"),
    ("-ui", "print a one-time link that logs you in to the node's web console"),
    ("-verifyauditlog=<file>", "check the hash chain in saved output of getauditlog; needs no running node"),
];

const LICENCE: &str = "\
Licensed under MIT or Apache-2.0, at your choice. There is no warranty.
";

const USAGE: &str = "
keyless-cli talks to keylessd: it queries the node, manages wallets, creates and broadcasts transactions.

Usage: keyless-cli [options] <command> [params]
or:    keyless-cli [options] -named <command> [name=value]...
or:    keyless-cli [options] help
or:    keyless-cli [options] help <command>

Options:

  -chain=<chain>            main (default), test, testnet4, signet or regtest
  -regtest -signet -testnet -testnet4
                            the same, short
  -color=<when>             colour in -getinfo: always, auto (default), never
  -conf=<file>              configuration file, relative to the data directory (default: bitcoin.conf)
  -datadir=<dir>            data directory (default: ~/.bitcoin)
  -named                    parameters as name=value words
  -rpcclienttimeout=<n>     seconds to wait for an answer, 0 for no limit (default: 900)
  -rpcconnect=<ip>          host, or host:port (default: 127.0.0.1)
  -rpccookiefile=<loc>      cookie file, relative to the chain's directory (default: .cookie)
  -rpcid=<id>               id of the JSON-RPC request (default: 1)
  -rpcpassword=<pw>         password, where not the cookie file
  -rpcport=<port>           port (default: 8332, testnet 18332, testnet4 48332, signet 38332, regtest 18443)
  -rpcuser=<user>           user name that goes with the password
  -rpcwait                  wait until the server is up
  -rpcwaittimeout=<n>       but no longer than this many seconds, 0 for no limit (default: 0)
  -rpcwallet=<name>         the wallet to ask, where several are loaded
  -stdin                    more parameters from standard input, one a line
  -stdinrpcpass             the RPC password from standard input's first line
  -stdinwalletpassphrase    the wallet's passphrase from standard input's next line
  -version                  print the version and exit
  -help                     print this

Commands of this program:

  -addrinfo                 how many addresses the node knows, by network
  -generate [n] [maxtries]  mine n blocks (default: 1) to a new address (regtest)
  -getinfo                  an overview of node, network and wallets
  -netinfo [0-4] [outonly]  an overview of peers; -netinfo help explains it
";
