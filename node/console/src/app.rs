//! The state that all requests share.

use std::sync::Arc;

use jsonrpsee::Methods;
use jsonrpsee::server::StopHandle;

use crate::config::Config;
use crate::node::Node;
use crate::passkeys::Challenges;
use crate::sessions::Sessions;

pub(crate) struct App {
    pub config: Config,
    pub node: Arc<dyn Node>,
    pub sessions: Arc<Sessions>,
    /// Those of logins and enrolments.
    pub challenges: Challenges<32>,
    pub methods: Methods,
    pub stop: StopHandle,
}
