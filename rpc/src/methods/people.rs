//! Inviting, listing and removing the people who log in with passkeys. The node's [`Directory`] keeps the list.

use std::sync::Arc;

use keyless_api::people::{Directory, Invitation, PeopleError, PeopleList, Removal, Rights, Role, WithdrawApprovals};
use tokio::sync::{RwLock, RwLockReadGuard};

use crate::access_log;
use crate::args::Args;
use crate::backend::Ctx;
use crate::declaration::prelude::*;
use crate::error::{Explained, FORBIDDEN, Reason, RpcError};
use crate::wallet::backend::ask_node;

const NAME: Param = req("name", Kind::Str, "The person's name.").text();
const ROLES: Param = req("roles", Kind::Str, "Any of viewer, payer, approver and administrator, separated by commas.");

pub(super) const METHODS: &[Declaration] = &[
    own("inviteperson", Administrator, Quick, answer!(invite))
        .category(Category::Control)
        .granting_access()
        .about(&[
            "Returns a link with which a person creates a passkey for this member's console.",
            "The link works once, within a day, and replaces any earlier one. Only the cookie's user, or -rpcuser, may invite.",
        ])
        .params(params![NAME, ROLES, opt("replace", Kind::Bool, "Delete the person's passkeys and end their logins.").default("false")])
        .examples(&[r#"["ann","payer,approver"]"#]),
    own("listpeople", Administrator, Quick, answer!(list_people))
        .category(Category::Control)
        .without_touch()
        .about(&["Lists this member's people."]),
    own("setpersonroles", Administrator, Quick, answer!(set_roles))
        .category(Category::Control)
        .granting_access()
        .about(&["Replaces a person's roles at once.", "Only the cookie's user, or -rpcuser, may widen them."])
        .params(params![NAME, ROLES])
        .examples(&[r#"["ann","viewer"]"#]),
    own("removeperson", Administrator, Quick, answer!(remove))
        .category(Category::Control)
        .about(&["Ends a person's logins, passkeys, invitation and unused approvals on this member."])
        .params(params![NAME])
        .examples(&[r#"["ann"]"#]),
];

/// A removal holds this exclusively, so that no approval slips in between its two writes or after them.
static APPROVING: RwLock<()> = RwLock::const_new(());

/// Holds off removals while a call approves. Fails if the caller was removed while the call was queued.
pub(crate) async fn admit_approver(ctx: &Ctx) -> Result<RwLockReadGuard<'static, ()>, Explained> {
    let admitted = APPROVING.read().await;
    // The node's own calls have no user.
    if !ctx.user.is_empty() && ctx.services.control.people().is_some_and(|people| !people.knows(&ctx.user)) {
        return Err(explained(&PeopleError::Unknown(ctx.user.clone())));
    }
    Ok(admitted)
}

fn explained(error: &PeopleError) -> Explained {
    let message = error.to_string();
    match error {
        PeopleError::NeedsMachine => Explained::new(RpcError::new(FORBIDDEN, message), Reason::Forbidden),
        PeopleError::Storage(_) => Explained::new(RpcError::misc(message), Reason::StorageFailed),
        PeopleError::Damaged(_) | PeopleError::ConsoleOff | PeopleError::UnusableOrigin(_) => {
            Explained::new(RpcError::misc(message), Reason::Failed)
        }
        PeopleError::InvalidName
        | PeopleError::NameOfRpcUser(_)
        | PeopleError::Enrolled(_)
        | PeopleError::Unknown(_)
        | PeopleError::TooManyPeople(_) => RpcError::invalid_parameter(message).into(),
    }
}

/// Runs work on the list where blocking is allowed.
async fn on_list<T: Send + 'static>(
    ctx: &Ctx,
    work: impl FnOnce(Arc<dyn Directory>) -> Result<T, PeopleError> + Send + 'static,
) -> Result<T, Explained> {
    let people = ctx.services.control.people().ok_or_else(|| RpcError::misc("This node has no web console"))?;
    let done = tokio::task::spawn_blocking(|| work(people)).await;
    done.map_err(|_| RpcError::internal("the call was interrupted"))?.map_err(|error| explained(&error))
}

fn read_rights(args: &Args) -> Result<Rights, RpcError> {
    let role = |name: &str| {
        Role::named(name.trim()).ok_or_else(|| {
            RpcError::invalid_parameter(format!(
                "\"{name}\" is not a role. Use viewer, payer, approver or administrator, separated by commas."
            ))
        })
    };
    Ok(Rights { name: args.str(0)?.to_owned(), roles: args.str(1)?.split(',').map(role).collect::<Result<_, _>>()? })
}

async fn invite(ctx: Ctx, args: Args) -> Result<Invitation, Explained> {
    let rights = read_rights(&args)?;
    let roles = Role::describe(&rights.roles);
    let replace = args.opt_bool(2)?.unwrap_or(false);
    let by = ctx.user.clone();
    let invitation = on_list(&ctx, move |people| people.invite(&by, rights, replace)).await?;

    let lost = if replace { ", and has lost any earlier passkeys" } else { "" };
    access_log::note(&ctx, None, "invite", &format!("\"{}\" was invited as {roles}{lost}", invitation.name)).await;
    Ok(invitation)
}

async fn list_people(ctx: Ctx, _args: Args) -> Result<PeopleList, Explained> {
    on_list(&ctx, |people| people.list()).await
}

async fn set_roles(ctx: Ctx, args: Args) -> Result<(), Explained> {
    let rights = read_rights(&args)?;
    let roles = Role::describe(&rights.roles);
    let by = ctx.user.clone();
    let person = on_list(&ctx, move |people| people.set_roles(&by, rights)).await?;

    access_log::note(&ctx, None, "roles", &format!("\"{}\" is now {roles}", person.name)).await;
    Ok(())
}

async fn remove(ctx: Ctx, args: Args) -> Result<Removal, Explained> {
    let _no_approvals = APPROVING.write().await;
    let typed = args.str(0)?.to_owned();
    let name = on_list(&ctx, move |people| people.find(&typed)).await?.name;

    // The approvals go first, so that a crash leaves no approval of a person who is off the list.
    let removal = match &ctx.services.wallets {
        Some(wallets) => ask_node(wallets.as_ref(), WithdrawApprovals(name.clone())).await?,
        None => Removal::default(),
    };
    let detail = format!("\"{name}\" was removed");
    on_list(&ctx, move |people| people.remove(&name)).await?;

    access_log::write(&ctx, None, "remove", &detail).await;
    Ok(removal)
}
