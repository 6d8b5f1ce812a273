//! `-walletnotify`: runs an operator's command for each new or changed wallet transaction.
//!
//! The placeholders are Core's: `%s` is the txid, `%w` the shell-quoted wallet name, `%b` the block hash or
//! `unconfirmed`, and `%h` the block height or `-1`. The commands for one event run sequentially in the background.

use std::process::Command;

use tss_wallet::wallet::Wallet;
use tss_wallet::wallet::feed::Touched;

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "'\"'\"'"))
}

/// Runs the command `template` for each changed transaction.
pub(crate) fn run(template: &str, name: &str, wallet: &Wallet, touched: &Touched) {
    let commands: Vec<String> = touched
        .iter()
        .filter_map(|txid| wallet.ledger().get(txid))
        .map(|record| {
            let (block, height) = match record.confirmed() {
                Some(position) => (position.hash.to_string(), position.height.to_string()),
                None => ("unconfirmed".to_owned(), "-1".to_owned()),
            };
            let command = template.replace("%s", &record.txid.to_string());
            let command = command.replace("%b", &block).replace("%h", &height);
            // Substituted last, because the wallet name may itself contain placeholders.
            command.replace("%w", &quoted(name))
        })
        .collect();
    let owned_name = name.to_owned();
    let run = move || {
        for command in commands {
            match Command::new("/bin/sh").arg("-c").arg(&command).status() {
                Ok(status) if status.success() => {}
                Ok(status) => tracing::warn!(wallet = owned_name, %status, "runCommand error: -walletnotify"),
                Err(error) => tracing::warn!(wallet = owned_name, %error, "runCommand error: -walletnotify"),
            }
        }
    };
    // Detached: runs until the operator's commands finish.
    #[allow(clippy::disallowed_methods, reason = "an operator's command must not delay shutdown, as pooled work would")]
    if let Err(error) = std::thread::Builder::new().name("walletnotify".to_owned()).spawn(run) {
        tracing::warn!(wallet = name, %error, "-walletnotify could not be run");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_word_for_the_shell() {
        assert_eq!(quoted("a'b $c"), "'a'\"'\"'b $c'");
    }
}
