//! The local RPC user for whom the current task works. Requests, answers and audit entries are attributed to this user.
//!
//! Spawned work does not inherit it, so nothing that another member or a timer starts is attributed to a local user.

use crate::wire::approval::user_name;

tokio::task_local! {
    static USER: Option<String>;
}

/// Runs work for a user, or for nobody.
pub async fn scope<T>(user: Option<String>, work: impl Future<Output = T>) -> T {
    USER.scope(user.as_deref().map(user_name), work).await
}

/// The user of the current task, if it works for one.
pub fn user() -> Option<String> {
    USER.try_with(Option::clone).ok().flatten()
}
