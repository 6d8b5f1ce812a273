//! The subscriptions of `/ws`.
//!
//! Blocks and transactions are events from the [`Feed`]. Approvals, members and progress are states: they are read by
//! RPC as the subscriber's user, and sent at once and after every change. Each subscription is a task of its own, so
//! only that task ever waits for a subscriber.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use jsonrpsee::core::RegisterMethodError;
use jsonrpsee::core::server::SendTimeoutError;
use jsonrpsee::{Extensions, PendingSubscriptionSink, RpcModule, SubscriptionSink};
use keyless_api::quorum::Session;
use serde::Deserialize as _;
use serde_json::{Value, json};
use tokio::sync::broadcast;
use tracing::warn;

use crate::Feed;
use crate::connection::Connection;
use crate::node::{CallError, Client};

/// How often a state is read.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a connection's queue may stay full.
const SEND_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
enum Topic {
    Blocks,
    Transactions,
    Approvals,
    Members,
    Progress,
}

/// The topic; its subscribe, notification and unsubscribe methods; and the RPC method that the user must be allowed.
const TOPICS: [(Topic, [&str; 3], &str); 5] = [
    (Topic::Blocks, ["subscribeblocks", "block", "unsubscribeblocks"], "getblockchaininfo"),
    (Topic::Transactions, ["subscribetransactions", "transaction", "unsubscribetransactions"], "listtransactions"),
    (Topic::Approvals, ["subscribeapprovals", "approvals", "unsubscribeapprovals"], "listpendingapprovals"),
    (Topic::Members, ["subscribemembers", "members", "unsubscribemembers"], "enumeratecosigners"),
    (Topic::Progress, ["subscribeprogress", "progress", "unsubscribeprogress"], "getblockchaininfo"),
];

/// Why a subscription ended.
enum End {
    Closed,
    TooSlow,
}

pub fn register(module: &mut RpcModule<Feed>) -> Result<(), RegisterMethodError> {
    for (topic, [subscribe, notification, unsubscribe], needs) in TOPICS {
        module.register_subscription(subscribe, notification, unsubscribe, move |_, pending, feed, extensions| {
            serve(topic, needs, pending, feed, extensions)
        })?;
    }
    Ok(())
}

async fn serve(topic: Topic, needs: &str, pending: PendingSubscriptionSink, feed: Arc<Feed>, extensions: Extensions) {
    let (Some(client), Some(connection)) = (extensions.get::<Client>(), extensions.get::<Arc<Connection>>()) else {
        return pending.reject(CallError::internal("The call has no user")).await;
    };
    if !client.may_call(needs) {
        return pending.reject(CallError::forbidden(&client.user, needs)).await;
    }
    // Before the acknowledgement, so that no later event is missed.
    let events = match topic {
        Topic::Blocks => Some(feed.blocks.subscribe()),
        Topic::Transactions => Some(feed.transactions.subscribe()),
        Topic::Approvals | Topic::Members | Topic::Progress => None,
    };
    let Ok(sink) = pending.accept().await else { return };
    let sending = async {
        match events {
            Some(events) => send_events(events, client, &sink).await,
            None => send_states(topic, &feed, client, &sink).await,
        }
    };
    tokio::select! {
        () = sink.closed() => {}
        result = sending => if let Err(End::TooSlow) = result {
            warn!(target: "rpc", "Disconnected the WebSocket subscriber {}: it reads too slowly", connection.peer);
            connection.hang_up();
        }
    }
}

async fn send(sink: &SubscriptionSink, value: &Value) -> Result<(), End> {
    let message = serde_json::value::to_raw_value(value).map_err(|_| End::Closed)?;
    sink.send_timeout(message, SEND_PATIENCE).await.map_err(|error| match error {
        SendTimeoutError::Timeout(_) => End::TooSlow,
        SendTimeoutError::Closed(_) => End::Closed,
    })
}

async fn send_events(
    mut events: broadcast::Receiver<Value>,
    client: &Client,
    sink: &SubscriptionSink,
) -> Result<(), End> {
    loop {
        // The feed outlives its receivers, so the only error is an overrun.
        let event = events.recv().await.map_err(|_| End::TooSlow)?;
        let of_another_wallet = event["wallet"].as_str().zip(client.wallet.as_deref()).is_some_and(|(a, b)| a != b);
        if !of_another_wallet {
            send(sink, &event).await?;
        }
    }
}

async fn send_states(topic: Topic, feed: &Feed, client: &Client, sink: &SubscriptionSink) -> Result<(), End> {
    let mut requested = feed.approvals.subscribe();
    let mut last = None;
    loop {
        let wallets = match &client.wallet {
            Some(wallet) => vec![wallet.clone()],
            // Each refusal would add a line to the log.
            None if !client.may_call("listwallets") => Vec::new(),
            None => client.loaded_wallets().await.unwrap_or_default(),
        };
        let state = match topic {
            Topic::Approvals => {
                let rows = client.pending_rows(&wallets, client.wallet.is_none(), false).await;
                rows.ok().map(|rows| rows.into_iter().map(|(_, row)| row).collect())
            }
            Topic::Members => members(client, &wallets).await,
            _ => progress(client, &wallets).await,
        };
        // A state that cannot be read, as during start-up, is not reported as empty.
        if let Some(state) = state.filter(|state| last.as_ref() != Some(state)) {
            send(sink, &state).await?;
            last = Some(state);
        }
        let _ = tokio::time::timeout(POLL_INTERVAL, requested.changed()).await;
    }
}

async fn members(client: &Client, wallets: &[String]) -> Option<Value> {
    let cosigners = client.get::<Value>("enumeratecosigners").await.ok()?;
    let mut quorums = Vec::new();
    for wallet in wallets {
        let Ok(mut quorum) = client.for_wallet(Some(wallet)).get::<Value>("getquoruminfo").await else { continue };
        // This field changes every second.
        for member in quorum["members"].as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
            member.shift_remove("lastseen");
        }
        quorums.push(quorum);
    }
    Some(json!({"cosigners": cosigners, "quorums": quorums}))
}

async fn progress(client: &Client, wallets: &[String]) -> Option<Value> {
    let chain = client.get::<Value>("getblockchaininfo").await.ok()?;
    let (mut rescans, mut sessions, mut listed) = (Vec::new(), Vec::new(), HashSet::new());
    // Without a wallet, `listsigningsessions` adds the sessions that create one.
    for wallet in wallets.iter().map(|name| Some(name.as_str())).chain(client.wallet.is_none().then_some(None)) {
        let client = client.for_wallet(wallet);
        if let Ok(Value::Array(rows)) = client.get::<Value>("listsigningsessions").await {
            for mut row in rows {
                if Session::deserialize(&row).is_ok_and(|session| listed.insert(session.id)) {
                    row["wallet"] = json!(wallet);
                    sessions.push(row);
                }
            }
        }
        if wallet.is_some()
            && let Ok(info) = client.get::<Value>("getwalletinfo").await
            && info["scanning"].is_object()
        {
            rescans.push(json!({"wallet": wallet, "progress": info["scanning"]["progress"]}));
        }
    }
    // The estimate drifts with the clock.
    let verified = chain["verificationprogress"].as_f64().map(|fraction| (fraction * 1e4).round() / 1e4);
    Some(json!({
        "blocks": chain["blocks"],
        "headers": chain["headers"],
        "verificationprogress": verified,
        "initialblockdownload": chain["initialblockdownload"],
        "rescans": rescans,
        "sessions": sessions,
    }))
}
