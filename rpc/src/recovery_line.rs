//! The recovery line, which a healthy member makes (`replacemember`, `-approve <setup code>`) and the new machine reads
//! (`recovershare`, `-setup`).
//!
//! Members tell a new identity nothing about their wallets, so the line carries what `repairshare` needs:
//! `<the helper's setup code>/<wallet fingerprint>/<peer ID of the lost member>/<wallet name>`.

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    pub wallet: String,
    /// In groups of four digits, as `getquoruminfo` shows it.
    pub fingerprint: String,
    /// The member to replace. Empty if the recovering node still has its identity.
    pub lost: String,
}

impl Recovery {
    pub fn line(&self, setup_code: &str) -> String {
        format!("{setup_code}/{}/{}/{}", self.fingerprint.replace(' ', "-"), self.lost, self.wallet)
    }

    /// Splits a pasted line into its setup code and, if it has one, the recovery.
    pub fn split(line: &str) -> (&str, Option<Self>) {
        let mut parts = line.splitn(4, '/');
        let code = parts.next().unwrap_or_default();
        let mut rest = || {
            let (fingerprint, lost, wallet) = (parts.next()?, parts.next()?, parts.next()?);
            // A mail program may have wrapped the line.
            let joined = |part: &str| part.split_whitespace().collect::<String>();
            let (fingerprint, lost) = (joined(fingerprint).replace('-', " "), joined(lost));
            (!wallet.is_empty()).then(|| Self { wallet: wallet.to_owned(), fingerprint, lost })
        };
        (code, rest())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_keeps_any_wallet_name_and_a_bare_code_has_no_recovery() {
        let recovery = Recovery { wallet: "a/b c-d".into(), fingerprint: "0a1b 2c3d".into(), lost: "12D3".into() };
        assert_eq!(Recovery::split(&recovery.line("keyless1q")), ("keyless1q", Some(recovery.clone())));
        assert_eq!(Recovery::split("keyless1q/0a 1b-2c3d/12 D3/a/b c-d").1, Some(recovery));
        assert_eq!(Recovery::split("keyless1q"), ("keyless1q", None));
        assert_eq!(Recovery::split("keyless1q/0a1b-2c"), ("keyless1q", None));
    }
}
