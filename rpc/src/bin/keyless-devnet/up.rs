//! Starts members, and creates and funds their wallet. An interrupted `up` resumes when it is run again.

use crate::configure::configure;
use crate::devnet::{Devnet, WALLET};
use crate::member::{Member, wait_for};
use crate::{Result, say};

const FUNDS_BTC: u32 = 1_000;
/// The wallet gets several coins, so that members can pay at the same time.
const COIN_BTC: u32 = 200;

pub fn up(devnet: &mut Devnet) -> Result<()> {
    configure(devnet)?;
    let members = devnet.members();
    start(devnet, &members)?;
    if let (false, Some(first)) = (devnet.state.funded, members.first()) {
        exchange_setup_codes(&members)?;
        create_wallet(first, &members)?;
        fund(first)?;
        wait_for(|| same_height(&members))?;
        devnet.state.funded = true;
        devnet.save()?;
    }
    Ok(())
}

/// Starts these members, and waits until all running members are connected and at one height.
pub fn start(devnet: &Devnet, members: &[Member]) -> Result<()> {
    let mut started = false;
    // One after another: each then finds the earlier ones at its first dial, and waits for no retry.
    for member in members {
        if !member.is_running() {
            member.start()?;
            started = true;
        }
        say(&format!("{} is running", member.name));
    }
    // The user may have disconnected running members on purpose.
    if !started && devnet.state.funded {
        return Ok(());
    }
    let running: Vec<Member> = devnet.members().into_iter().filter(Member::is_running).collect();
    running.iter().try_for_each(|member| wait_for(|| connected(member, running.len().saturating_sub(1))))?;
    wait_for(|| same_height(&running))
}

fn connected(member: &Member, others: usize) -> Result<()> {
    let cosigners = member.call(&["enumeratecosigners"])?;
    let rows = cosigners.as_array().into_iter().flatten();
    let online = rows.filter(|cosigner| cosigner["online"] == true).count();
    let peers = member.call(&["getconnectioncount"])?.as_u64().unwrap_or_default();
    if online >= others && peers >= others as u64 {
        return Ok(());
    }
    Err(format!(
        "{} has {online} co-signers and {peers} Bitcoin peers, and needs {others} of each. See {}",
        member.name,
        member.log_file().display()
    ))
}

fn same_height(members: &[Member]) -> Result<()> {
    let heights = members.iter().map(Member::height).collect::<Result<Vec<u64>>>()?;
    if heights.iter().min() == heights.iter().max() {
        return Ok(());
    }
    Err(format!("the running members are still at different heights: {heights:?}"))
}

/// The members are connected already. With each other's codes they also accept names as RPC arguments.
fn exchange_setup_codes(members: &[Member]) -> Result<()> {
    for member in members {
        let info = member.call(&["getcosignerinfo"])?;
        let Some(code) = info["setupcode"].as_str() else { continue };
        for other in members.iter().filter(|other| other.number != member.number) {
            other.call(&["addcosigner", code])?;
        }
    }
    Ok(())
}

fn has_wallet(member: &Member) -> Result<()> {
    let loaded = member.call(&["listwallets"])?.as_array().is_some_and(|names| names.iter().any(|name| name == WALLET));
    loaded
        .then_some(())
        .ok_or_else(|| format!("{} has no wallet {WALLET}. See {}", member.name, member.log_file().display()))
}

fn create_wallet(first: &Member, members: &[Member]) -> Result<()> {
    if has_wallet(first).is_err() {
        say(&format!("Generating the keys of the wallet {WALLET}"));
        first.call(&["createwallet", WALLET])?;
    }
    members.iter().try_for_each(|member| wait_for(|| has_wallet(member)))
}

/// The wallet's balance in BTC, for display and comparison only.
pub fn balance(member: &Member) -> Result<f64> {
    Ok(member.call(&[&format!("-rpcwallet={WALLET}"), "getbalance"])?.as_f64().unwrap_or_default())
}

fn fund(member: &Member) -> Result<()> {
    say(&format!("Funding it with {FUNDS_BTC} BTC"));
    let balance = balance(member)?;
    for _ in (0..FUNDS_BTC).step_by(COIN_BTC as usize).filter(|paid| f64::from(paid + COIN_BTC) > balance) {
        let address = member.call(&[&format!("-rpcwallet={WALLET}"), "getnewaddress"])?;
        member.call(&["faucet", address.as_str().unwrap_or_default(), &COIN_BTC.to_string()])?;
    }
    Ok(())
}
