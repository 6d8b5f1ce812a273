//! Co-signers, the quorum of a wallet, its signing sessions: methods of ours.

use std::collections::BTreeMap;

use crate::args::Args;
use crate::backend::Ctx;
use crate::error::{Reason, RpcError, code};
use crate::json::Value;
use crate::table::RpcResult;

use super::backend::{
    Cosigner, CosignerLink, Health, MemberLabel, MemberState, QuorumInfo, QuorumMember, QuorumStatus, Result,
    SetupRequest, ShareChange, SigningSession, Warning,
};
use super::manage::with_warnings;
use super::oversight::obstacle_value;
use super::{fallback, prefix, select};

pub(super) async fn getcosignerinfo(ctx: Ctx, _args: Args) -> RpcResult {
    let wallets = ctx.wallets()?;
    let (info, setup) = (wallets.cosigner_info()?, wallets.setup_state());
    let name = wallets.member_label(&info.peerid).name;
    Ok(Value::obj()
        .with("peerid", info.peerid)
        .with("fingerprint", info.fingerprint)
        .with("addresses", Value::arr(info.addresses))
        .with("protocolversion", info.protocol_version)
        .with("network", info.network)
        .with("name", or_null(name))
        .with("setupcode", setup.code)
        .with("listening", setup.listening))
}

pub(super) async fn setupcosigner(ctx: Ctx, args: Args) -> RpcResult {
    let given = |index| {
        let text = args.opt_str(index)?.map(str::trim);
        Ok::<_, RpcError>(text.filter(|text| !text.is_empty()).map(str::to_owned))
    };
    let request = SetupRequest { name: given(0)?, bind: given(1)?, address: given(2)? };
    ctx.wallets()?.set_up_cosigner(request).await?;
    getcosignerinfo(ctx, args).await
}

pub(super) async fn decodesetupcode(ctx: Ctx, args: Args) -> RpcResult {
    let code = ctx.wallets()?.decode_setup_code(args.str(0)?)?;
    Ok(Value::obj()
        .with("name", or_null(code.label.name))
        .with("peerid", code.peerid)
        .with("fingerprint", code.label.fingerprint)
        .with("network", code.network)
        .with("addresses", Value::arr(code.addresses)))
}

pub(super) async fn enumeratecosigners(ctx: Ctx, _args: Args) -> RpcResult {
    let wallets = ctx.wallets()?;
    let (known, links) = (wallets.cosigners().await?, wallets.cosigner_links().await?);
    let mut departures = wallets.departures();
    Ok(Value::arr(known.into_iter().map(|cosigner| {
        let name = wallets.member_label(&cosigner.peerid).name;
        let left = departures.remove(&cosigner.peerid);
        cosigner_value(cosigner, name, &links).with_opt("left", left)
    })))
}

pub(super) async fn addcosigner(ctx: Ctx, args: Args) -> RpcResult {
    let (wallets, cosigner) = (ctx.wallets()?, args.str(0)?);
    let (peerid, warnings) = if args.opt_bool(1)?.unwrap_or(false) {
        wallets.replace_cosigner(cosigner).await?
    } else {
        wallets.add_cosigner(cosigner).await?
    };
    let label = wallets.member_label(&peerid);
    Ok(with_warnings(labelled(peerid, label), &warnings))
}

pub(super) async fn removecosigner(ctx: Ctx, args: Args) -> RpcResult {
    let (peerid, warnings) = ctx.wallets()?.remove_cosigner(&select::member(&ctx, args.str(0)?)?).await?;
    Ok(with_warnings(Value::obj().with("peerid", peerid), &warnings))
}

fn labelled(peerid: String, label: MemberLabel) -> Value {
    Value::obj().with("peerid", peerid).with("name", or_null(label.name)).with("fingerprint", label.fingerprint)
}

fn cosigner_value(cosigner: Cosigner, name: Option<String>, links: &BTreeMap<String, CosignerLink>) -> Value {
    let link = links.get(&cosigner.peerid).filter(|_| cosigner.online);
    let missing = link.map(|_| Value::arr(missing_links(&cosigner.peerid, links)));
    labelled(cosigner.peerid, MemberLabel { name, fingerprint: cosigner.fingerprint })
        .with("addresses", Value::arr(cosigner.addresses))
        .with("online", cosigner.online)
        .with("latency_ms", cosigner.latency_us.map_or(Value::Null, milliseconds))
        .with("version", or_null(cosigner.version))
        .with("blocks", or_null(cosigner.blocks))
        .with("suspended", cosigner.suspended)
        .with("banned", cosigner.banned)
        .with("wallets", Value::arr(cosigner.wallets))
        .with_opt("software_version", link.and_then(|link| link.software_version.clone()))
        .with_opt("link", link.map(link_value))
        .with_opt("peer_links", link.and_then(|link| link.peer_links.as_ref()).map(peer_links_value))
        .with_opt("missing_links", missing)
}

fn link_value(link: &CosignerLink) -> Value {
    Value::obj()
        .with("type", link.route)
        .with_opt("via", link.relay.clone())
        .with("round_trip_ms", milliseconds(link.round_trip_us))
        .with("send_rate", or_null(link.send_rate))
        .with("receive_rate", or_null(link.receive_rate))
}

fn peer_links_value(links: &BTreeMap<String, u64>) -> Value {
    Value::arr(links.iter().map(|(peerid, round_trip_us)| {
        Value::obj().with("peerid", peerid.clone()).with("round_trip_ms", milliseconds(*round_trip_us))
    }))
}

/// The other connected co-signers to which this one has no link, by the report of either end.
fn missing_links(peerid: &str, links: &BTreeMap<String, CosignerLink>) -> Vec<String> {
    let lacks = |reporter: &str, other: &str| {
        let reported = links.get(reporter).and_then(|link| link.peer_links.as_ref());
        reported.is_some_and(|reported| !reported.contains_key(other))
    };
    links.keys().filter(|other| *other != peerid && (lacks(peerid, other) || lacks(other, peerid))).cloned().collect()
}

fn or_null(value: Option<impl Into<Value>>) -> Value {
    value.map_or(Value::Null, Into::into)
}

/// `0.412` from 412 microseconds.
fn milliseconds(microseconds: u64) -> Value {
    Value::Num(format!("{}.{:03}", microseconds / 1_000, microseconds % 1_000))
}

pub(super) async fn getquoruminfo(ctx: Ctx, _args: Args) -> RpcResult {
    let wallet = select::wallet(&ctx)?;
    match wallet.quorum().await? {
        Some(quorum) => {
            let status = wallet.quorum_status().await?;
            let health = wallet.health().await?;
            let wallets = ctx.wallets()?;
            let info =
                quorum_value(wallet.name(), quorum, &status, health.as_ref(), |peerid| wallets.member_label(peerid));
            let info = info.with_opt("refuses", wallet.refuses().await?);
            let info = info.with_opt("allows_old_ecdsa", wallet.allows_old_ecdsa().await?);
            let imported = select::query(wallet.as_ref(), |ledger| ledger.imported_key_descriptors())?;
            let info = info.with_opt("imported_keys", (!imported.is_empty()).then(|| Value::arr(imported)));
            let info = info
                .with_opt("fallback", fallback::describe(wallet.as_ref()))
                .with_opt("successor", wallet.successor());
            let backup = wallet.backup_status().await?;
            let info = info
                .with_opt("last_backup_epoch", backup.as_ref().map(|backup| or_null(backup.last_epoch)))
                .with_opt("backup_outdated", backup.map(|backup| backup.warning.is_some()));
            let paper = wallet.paper_status().await?;
            let info = info
                .with_opt("paper_epoch", paper.map(|paper| paper.epoch))
                .with_opt("paper_outdated", paper.map(|paper| paper.is_outdated));
            let warnings = wallet.warnings().await?;
            let messages: Vec<String> = warnings.iter().map(|warning| warning.message.clone()).collect();
            let details = Value::arr(warnings.into_iter().map(warning_value));
            Ok(with_warnings(info.with("warning_details", details), &messages))
        }
        None => Err(RpcError::wallet("Error: this wallet has no quorum")),
    }
}

fn warning_value(warning: Warning) -> Value {
    Value::obj()
        .with("type", warning.kind.as_str())
        .with("message", warning.message)
        .with("members", Value::arr(warning.members))
        .with_opt("reported_by", warning.reported_by)
        .with_opt("reason", warning.reason)
        .with_opt("id", warning.id)
}

fn quorum_value(
    name: &str,
    quorum: QuorumInfo,
    status: &QuorumStatus,
    health: Option<&Health>,
    label: impl Fn(&str) -> MemberLabel,
) -> Value {
    let member = |member: QuorumMember| {
        let refuses = status.unready.get(&member.peerid).cloned();
        let epoch = if member.is_self { Some(quorum.epoch) } else { status.epochs.get(&member.peerid).copied() };
        let label = label(&member.peerid);
        let unready = health.and_then(|health| health.unready.get(&member.peerid));
        let state = health.map(|_| unready.map_or(MemberState::Ready, |(state, _)| *state).as_str());
        member_value(member, label)
            .with("epoch", or_null(epoch))
            .with_opt("refuses", refuses)
            .with_opt("state", state)
            .with_opt("cause", unready.map(|(_, cause)| cause))
    };
    Value::obj()
        .with("wallet", name)
        .with("epoch", quorum.epoch)
        .with("threshold", quorum.threshold)
        .with("fingerprint", quorum.fingerprint)
        .with_opt("health", health.map(Health::to_value))
        .with("members", Value::arr(quorum.members.into_iter().map(member)))
        .with("ecdsa", Value::obj().with("xpub", quorum.ecdsa_xpub))
        .with("schnorr", Value::obj().with("xpub", quorum.schnorr_xpub))
        .with("devquorum", quorum.devquorum)
        .with("behind", status.behind)
        .with("removed", status.removed)
        .with("backup_verified", status.backup_verified)
}

fn member_value(member: QuorumMember, label: MemberLabel) -> Value {
    labelled(member.peerid, label)
        .with("index", member.index)
        .with("self", member.is_self)
        .with("share", member.has_share)
        .with("online", member.online)
        .with("blocks", or_null(member.blocks))
        .with("suspended", member.suspended)
        .with("suspended_by", Value::arr(member.suspended_by))
        .with("lastseen", or_null(member.last_seen))
}

/// The sessions and the changes of shares that a request's path covers.
fn sessions(ctx: &Ctx) -> Result<(Vec<SigningSession>, Vec<ShareChange>)> {
    let wallets = ctx.wallets()?;
    let mut sessions = if ctx.wallet.is_none() { wallets.ceremonies() } else { Vec::new() };
    let mut changes = wallets.share_changes();
    changes.retain(|change| ctx.wallet.as_ref().is_none_or(|name| *name == change.wallet));
    match select::wallet(ctx) {
        Ok(wallet) => sessions.extend(wallet.signing_sessions()),
        // The wallet is not loaded yet, or none of several is named.
        Err(error)
            if matches!(error.code, code::RPC_WALLET_NOT_FOUND | code::RPC_WALLET_NOT_SPECIFIED)
                && !(sessions.is_empty() && changes.is_empty()) => {}
        Err(error) => return Err(error),
    }
    Ok((sessions, changes))
}

pub(super) async fn listsigningsessions(ctx: Ctx, _args: Args) -> RpcResult {
    let (sessions, changes) = sessions(&ctx)?;
    let wallet = select::wallet(&ctx).ok();
    let value_with_code = |session: SigningSession| {
        let failed_in = wallet.as_ref().filter(|_| session.error.is_some());
        let code = failed_in.and_then(|wallet| wallet.payment_error_code(&session.id));
        let reason = failed_in.and_then(|wallet| wallet.payment_error_reason(&session.id));
        let obstacle = wallet.as_ref().and_then(|wallet| wallet.session_obstacle(&session.id));
        let out = session_value(session).with_opt("obstacle", obstacle.map(obstacle_value));
        out.with_opt("error_code", code).with_opt("error_reason", reason.map(Reason::name))
    };
    let wallets = ctx.wallets()?;
    let change_value = |change: ShareChange| {
        let reason = wallets.share_change_error_reason(&change.session.id).map(Reason::name);
        let row = session_value(change.session).with_opt("error_reason", reason);
        with_warnings(row.with("wallet", change.wallet), &change.warnings)
    };
    Ok(Value::arr(sessions.into_iter().map(value_with_code).chain(changes.into_iter().map(change_value))))
}

pub(super) async fn abortsigningsession(ctx: Ctx, args: Args) -> RpcResult {
    let (given, wallets) = (args.str(0)?, ctx.wallets()?);
    let (sessions, changes) = sessions(&ctx).unwrap_or_default();
    let listed = sessions.iter().chain(changes.iter().map(|change| &change.session));
    let id = prefix::resolve(given, listed.map(|session| (session.id.clone(), None)))?;
    let id = id.map_or_else(|| given.to_owned(), |(id, _)| id);
    let is_ended = if changes.iter().any(|change| change.session.id == id) {
        wallets.abort_share_change(&id)
    } else {
        (ctx.wallet.is_none() && wallets.abort_ceremony(&id)) || select::wallet(&ctx)?.abort_session(&id).await?
    };
    if !is_ended {
        return Err(RpcError::invalid_parameter(format!(
            "No signing session {id} is under way (listsigningsessions). To stop another member's payment, call that member, or reject the request"
        )));
    }
    Ok(Value::obj().with("id", id).with("aborted", true))
}

fn session_value(session: SigningSession) -> Value {
    Value::obj()
        .with("id", session.id)
        .with("kind", session.kind)
        .with("state", session.state)
        .with("coordinator", session.coordinator)
        .with("signers", Value::arr(session.signers))
        .with("txid", or_null(session.txid))
        .with("started", session.started)
        .with("expires", session.expires)
        .with("waiting_for", Value::arr(session.waiting_for))
        .with_opt("error", session.error)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reporting(peers: &[&str]) -> CosignerLink {
        let peer_links = Some(peers.iter().map(|peer| ((*peer).to_owned(), 1_500)).collect());
        CosignerLink { route: "direct", peer_links, ..CosignerLink::default() }
    }

    #[test]
    fn a_link_is_missing_if_either_end_reports_so() {
        let links = [
            ("a", reporting(&["b", "old"])),
            ("b", reporting(&["a"])),
            ("old", CosignerLink::default()),
            ("older", CosignerLink::default()),
        ];
        let links = BTreeMap::from(links.map(|(peer, link)| (peer.to_owned(), link)));
        assert_eq!(missing_links("a", &links), ["older"]);
        assert_eq!(missing_links("b", &links), ["old", "older"]);
        assert_eq!(missing_links("old", &links), ["b"]);
    }

    #[test]
    fn a_connected_cosigner_shows_its_link() {
        let link = CosignerLink {
            software_version: Some("0.2.0".to_owned()),
            route: "relayed",
            relay: Some("b".to_owned()),
            round_trip_us: 80_250,
            send_rate: Some(125_000),
            ..reporting(&["b"])
        };
        let cosigner = Cosigner { peerid: "a".to_owned(), online: true, ..Cosigner::default() };
        let text = cosigner_value(cosigner, None, &BTreeMap::from([("a".to_owned(), link)])).compact();
        let expected = concat!(
            r#""software_version":"0.2.0","link":{"type":"relayed","via":"b","round_trip_ms":80.250,"#,
            r#""send_rate":125000,"receive_rate":null},"peer_links":[{"peerid":"b","round_trip_ms":1.500}],"#,
            r#""missing_links":[]}"#,
        );
        assert!(text.ends_with(expected), "{text}");
    }
}
