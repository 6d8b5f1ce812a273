//! The RPC user on whose behalf the current task runs.
//!
//! The server sets it for each call. A backend reads it to name the user in its records, without an argument in every method of
//! its traits. A task that a call spawns does not inherit it.

tokio::task_local! {
    static USER: String;
}

/// Runs a call on behalf of a user.
pub fn scope<F: Future>(user: &str, call: F) -> impl Future<Output = F::Output> + use<F> {
    USER.scope(user.to_owned(), call)
}

/// The user of the current call. `None` outside a call.
pub fn user() -> Option<String> {
    USER.try_with(String::clone).ok()
}
