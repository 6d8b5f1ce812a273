//! Latency and bandwidth between members.
//!
//! A frame waits in its sender's uplink and then travels, in order, before the hub and its rule see it. By default both take no
//! time, and neither does computing: a whole ceremony then fits between two polls of a scenario.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keyless_cosigner::env::Spawner;
use keyless_p2p::cosigners::limits::MAX_FRAME_BYTES;
use keyless_p2p::cosigners::memory::Memory;
use keyless_p2p::cosigners::{Carrier, Multiaddr, PeerId, PeerStatus, SendError};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// The quality of one member's connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Link {
    /// One way.
    pub latency: Duration,
    /// The uplink. `None` is unlimited.
    pub bytes_per_second: Option<u64>,
}

impl Link {
    /// Slow enough that a scenario can act between the rounds of a ceremony, and fast enough for every deadline.
    pub const STEPWISE: Self = Self { latency: Duration::from_millis(50), bytes_per_second: None };

    fn time_to_send(&self, bytes: usize) -> Duration {
        self.bytes_per_second.map_or(Duration::ZERO, |rate| Duration::from_micros(bytes as u64 * 1_000_000 / rate))
    }
}

#[derive(Default)]
struct Settings {
    default: Link,
    of_member: BTreeMap<PeerId, Link>,
}

thread_local! {
    static SETTINGS: Arc<Mutex<Settings>> = Arc::default();
}

/// Sets the link of every member of this scenario that has no setting of its own.
pub fn set_all(link: Link) {
    SETTINGS.with(|settings| settings.lock().default = link);
}

/// Sets the link for the frames that one member sends.
pub fn set(member: PeerId, link: Link) {
    SETTINGS.with(|settings| settings.lock().of_member.insert(member, link));
}

struct Uplink {
    free_at: Instant,
    in_flight: usize,
}

/// A member's end of the hub, behind its link.
pub struct Shaped {
    hub: Memory,
    settings: Arc<Mutex<Settings>>,
    uplink: Arc<Mutex<Uplink>>,
    queue: mpsc::UnboundedSender<(Instant, PeerId, Vec<u8>)>,
}

impl Shaped {
    /// Frames in flight are lost if the tasks of `spawner` are aborted.
    pub fn new(hub: Memory, spawner: &dyn Spawner) -> Self {
        let (queue, mut frames) = mpsc::unbounded_channel::<(Instant, PeerId, Vec<u8>)>();
        let uplink = Arc::new(Mutex::new(Uplink { free_at: Instant::now(), in_flight: 0 }));
        let (far_end, counted) = (hub.clone(), Arc::clone(&uplink));
        spawner.spawn_nonblocking(Box::pin(async move {
            while let Some((arrival, to, frame)) = frames.recv().await {
                sleep_until(arrival).await;
                // The connection may have ended meanwhile, and the frame with it.
                let _ = far_end.send(&to, frame);
                counted.lock().in_flight -= 1;
            }
        }));
        Self { hub, settings: SETTINGS.with(Arc::clone), uplink, queue }
    }

    fn link(&self) -> Link {
        let settings = self.settings.lock();
        settings.of_member.get(&self.hub.me()).copied().unwrap_or(settings.default)
    }
}

impl Carrier for Shaped {
    fn me(&self) -> PeerId {
        self.hub.me()
    }

    fn send(&self, peer: &PeerId, frame: Vec<u8>) -> Result<(), SendError> {
        let link = self.link();
        let is_instant = link == Link::default() && self.uplink.lock().in_flight == 0;
        if is_instant || frame.len() > MAX_FRAME_BYTES || !self.hub.is_online(peer) {
            return self.hub.send(peer, frame);
        }
        let mut uplink = self.uplink.lock();
        uplink.free_at = uplink.free_at.max(Instant::now()) + link.time_to_send(frame.len());
        uplink.in_flight += 1;
        self.queue.send((uplink.free_at + link.latency, *peer, frame)).map_err(|_| SendError::NotConnected)
    }

    fn peers(&self) -> Vec<PeerStatus> {
        // The hub notes real time, which would differ between two runs of a seed. Error messages quote it.
        self.hub
            .peers()
            .into_iter()
            .map(|status| PeerStatus { last_seen: Some(std::time::SystemTime::now()), ..status })
            .collect()
    }

    fn is_online(&self, peer: &PeerId) -> bool {
        self.hub.is_online(peer)
    }

    fn set_height(&self, height: u32) {
        self.hub.set_height(height);
    }

    fn listen_addresses(&self) -> Vec<Multiaddr> {
        self.hub.listen_addresses()
    }
}
