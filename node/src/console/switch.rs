//! Starts and stops the web console: at the node's start, or later through `enableconsole`.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use keyless_console::{Console, Feed, Links, People};
use keyless_durable as durable;
use keyless_kernel::Args;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

use super::{Backend, config, is_wanted, start};

/// An empty file, which turns the console on unless `-ui` is set. An entry in `settings.json` would override `ui=0`.
const MARKER: &str = "console_enabled";
const NEEDS_SERVER: &str = "-ui needs the RPC server. Remove -server=0.";

/// The RPC server, on whose threads the console runs.
struct Server {
    backend: Arc<Backend>,
    threads: Handle,
}

enum State {
    /// Before the RPC server's start, and after the console's end.
    Unavailable,
    Off(Server),
    On(Console),
}

pub struct Switch {
    args: Args,
    feed: Arc<Feed>,
    state: Mutex<State>,
    links: OnceLock<Links>,
    /// People can be listed and removed while the console is off.
    people: OnceLock<Arc<People>>,
}

impl Switch {
    pub fn new(args: Args, feed: Arc<Feed>) -> Self {
        Self { args, feed, state: Mutex::new(State::Unavailable), links: OnceLock::new(), people: OnceLock::new() }
    }

    fn marker(&self) -> PathBuf {
        self.args.datadir_net().join(MARKER)
    }

    /// Starts the console if it is wanted. `is_implied` says that only `-dev` has set `-ui`.
    pub async fn open(&self, server: Option<(Backend, Handle)>, is_implied: bool) -> Result<(), String> {
        let mut state = self.state.lock().await;
        if let Some((backend, threads)) = server {
            self.people.get_or_init(|| backend.people.clone());
            *state = State::Off(Server { backend: Arc::new(backend), threads });
        }
        match is_wanted(&self.args) {
            Some(true) => self.turn_on(&mut state, is_implied).await,
            None if matches!(*state, State::Off(_)) && self.marker().exists() => self.turn_on(&mut state, true).await,
            Some(false) | None => Ok(()),
        }
    }

    /// Starts the console now, and at every later start.
    pub async fn enable(&self) -> Result<(), String> {
        match is_wanted(&self.args) {
            Some(true) => return Ok(()),
            Some(false) => {
                return Err("The option ui=0 keeps the web console off. Remove it, and restart the node.".to_owned());
            }
            None => {}
        }
        let mut state = self.state.lock().await;
        self.turn_on(&mut state, true).await?;
        let marker = self.marker();
        durable::replace(&marker, &[]).map_err(|error| {
            format!(
                "The web console runs only until a restart, because {} cannot be written: {error}",
                marker.display()
            )
        })
    }

    async fn turn_on(&self, state: &mut State, any_port: bool) -> Result<(), String> {
        let config = config(&self.args).map_err(|error| error.0)?;
        let Server { backend, threads } = match state {
            State::Unavailable => return Err(NEEDS_SERVER.to_owned()),
            State::On(_) => return Ok(()),
            State::Off(server) => server,
        };
        let started = threads.spawn(start(config, backend.clone(), self.feed.clone(), any_port)).await;
        let console = started.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        self.links.get_or_init(|| console.links());
        *state = State::On(console);
        Ok(())
    }

    /// A one-time login link. `None` if the console is off.
    pub fn link(&self, user: &str) -> Option<String> {
        Some(self.links.get()?.create(user))
    }

    pub fn people(&self) -> Option<Arc<People>> {
        self.people.get().cloned()
    }

    pub async fn stop(&self) {
        let state = std::mem::replace(&mut *self.state.lock().await, State::Unavailable);
        if let State::On(console) = state {
            console.stop().await;
        }
    }
}
