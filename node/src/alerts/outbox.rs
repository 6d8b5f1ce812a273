//! The undelivered events of one webhook, and the task that posts them until they are accepted.
//!
//! Each event is a file `<number>-<time>-<id>` that holds the body, in a directory for the webhook. Events are also kept
//! in memory, so the warning that the disk is full is still sent.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io};

use bitcoin::hashes::{Hash as _, sha256};
use hyper::body::Bytes;
use keyless_durable as durable;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{info, warn};

use super::options::Destination;
use super::unix_time;
use super::webhook::Client;

/// Beyond either limit the oldest event is dropped.
const MAX_EVENTS: usize = 10_000;
const MAX_BYTES: usize = 64 << 20;
/// An event of this age is dropped after its next failure.
const MAX_AGE_SECS: u64 = 3 * 86_400;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

#[derive(Clone)]
struct Delivery {
    id: String,
    /// When the event was queued.
    time: u64,
    body: Bytes,
    failures: u32,
    due: Instant,
}

impl Delivery {
    fn new(id: &str, time: u64, body: Vec<u8>) -> Self {
        Self { id: id.to_owned(), time, body: body.into(), failures: 0, due: Instant::now() }
    }
}

#[derive(Default)]
struct Queue {
    /// By number, so the oldest comes first.
    deliveries: BTreeMap<u64, Delivery>,
    next_number: u64,
    bytes: usize,
}

impl Queue {
    fn insert(&mut self, number: u64, delivery: Delivery) {
        self.next_number = self.next_number.max(number.saturating_add(1));
        self.bytes += delivery.body.len();
        self.deliveries.insert(number, delivery);
    }
}

pub struct Outbox {
    pub destination: Destination,
    directory: PathBuf,
    queue: Mutex<Queue>,
    added: Notify,
}

impl Outbox {
    /// Reads what an earlier run has left for this destination.
    pub fn open(parent: &Path, destination: Destination) -> io::Result<Self> {
        let Destination { target, format, .. } = &destination;
        let name = sha256::Hash::hash(format!("{}{}", target.authority(), target.path()).as_bytes());
        let directory = parent.join(format!("{}-{}", format.name(), &name.to_string()[..16]));
        durable::directory(&directory)?;
        let mut queue = Queue::default();
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            // Any other name is a write that a crash has cut short.
            if let Some((number, time, id)) = path.file_name().and_then(|name| parse_name(name.to_str()?)) {
                queue.insert(number, Delivery::new(id, time, fs::read(&path)?));
            }
        }
        Ok(Self { destination, directory, queue: Mutex::new(queue), added: Notify::new() })
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn server(&self) -> &str {
        self.destination.target.authority()
    }

    fn file(&self, number: u64, delivery: &Delivery) -> PathBuf {
        self.directory.join(format!("{number}-{}-{}", delivery.time, delivery.id))
    }

    /// Stores an event and queues it. Waits for the disk, and has one caller at a time.
    pub fn push(&self, id: &str, body: Vec<u8>) {
        let (number, delivery) = (self.queue().next_number, Delivery::new(id, unix_time(), body));
        if let Err(error) = durable::replace(&self.file(number, &delivery), &[&delivery.body]) {
            warn!(webhook = self.server(), event = id, %error, "an event could not be stored: a restart would lose it");
        }
        self.queue().insert(number, delivery);
        while let Some(oldest) = self.excess() {
            warn!(webhook = self.server(), "too many events wait for the webhook: the oldest is dropped");
            self.remove(oldest);
        }
        self.added.notify_one();
    }

    pub fn is_half_full(&self) -> bool {
        let queue = self.queue();
        queue.deliveries.len() > MAX_EVENTS / 2 || queue.bytes > MAX_BYTES / 2
    }

    /// The oldest event, if the queue is over a limit.
    fn excess(&self) -> Option<u64> {
        let queue = self.queue();
        let is_full = queue.deliveries.len() > MAX_EVENTS || queue.bytes > MAX_BYTES;
        queue.deliveries.keys().next().copied().filter(|_| is_full)
    }

    fn remove(&self, number: u64) {
        let mut queue = self.queue();
        let Some(delivery) = queue.deliveries.remove(&number) else { return };
        queue.bytes -= delivery.body.len();
        drop(queue);
        // At worst the event is sent again after a restart, with the same ID.
        let _ = fs::remove_file(self.file(number, &delivery));
    }

    /// Waits for the oldest event that is due.
    async fn next(&self) -> (u64, Delivery) {
        loop {
            let now = Instant::now();
            let earliest = {
                let queue = self.queue();
                if let Some((number, delivery)) = queue.deliveries.iter().find(|(_, delivery)| delivery.due <= now) {
                    return (*number, delivery.clone());
                }
                queue.deliveries.values().map(|delivery| delivery.due).min()
            };
            let _ = tokio::time::timeout_at(earliest.unwrap_or(now + LONGEST_PAUSE), self.added.notified()).await;
        }
    }

    /// Posts one event at a time. An outage pauses all of them, which keeps their order. An event that the server
    /// refuses waits alone, so that it cannot block the others. Returns when the server answers 410.
    pub async fn deliver(self: Arc<Self>, client: Arc<Client>) {
        let Destination { target, format, .. } = &self.destination;
        let mut outages = 0_u32;
        loop {
            let (number, Delivery { id, time, body, failures, .. }) = self.next().await;
            let Err(error) = client.post(target, &id, format.content_type(), body).await else {
                info!(webhook = self.server(), event = id, "an event was delivered");
                self.remove(number);
                outages = 0;
                continue;
            };
            if error.is_gone() {
                warn!(webhook = self.server(), %error, "the webhook is disabled until a restart: correct or remove its URL");
                return;
            }
            let backoff = pause(if error.is_outage() { outages } else { failures });
            let pause = backoff.max(error.retry_after().unwrap_or_default());
            if unix_time().saturating_sub(time) >= MAX_AGE_SECS {
                warn!(webhook = self.server(), event = id, %error, "an event was not delivered, and is now too old to retry");
                self.remove(number);
            } else {
                warn!(webhook = self.server(), event = id, %error, retry_secs = pause.as_secs(), "an event was not delivered");
            }
            if error.is_outage() {
                outages = outages.saturating_add(1);
                tokio::time::sleep(pause).await;
            } else if let Some(delivery) = self.queue().deliveries.get_mut(&number) {
                (delivery.failures, delivery.due) = (failures.saturating_add(1), Instant::now() + pause);
            }
        }
    }
}

fn pause(earlier_failures: u32) -> Duration {
    FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(earlier_failures)).min(LONGEST_PAUSE)
}

fn parse_name(name: &str) -> Option<(u64, u64, &str)> {
    let (number, rest) = name.split_once('-')?;
    let (time, id) = rest.split_once('-').filter(|(_, id)| id.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    Some((number.parse().ok()?, time.parse().ok()?, id))
}

#[cfg(test)]
mod tests {
    use keyless_p2p::bitcoin::config::{Proxies, Proxy};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::alerts::event::Format;
    use crate::alerts::signature::Secret;
    use crate::alerts::trust::Authorities;

    fn client(folder: &Path, proxies: Proxies) -> Arc<Client> {
        let secret = Secret::open(&folder.join("secret")).unwrap();
        Arc::new(Client::new(Authorities::new(Vec::new()), proxies, secret).unwrap())
    }

    fn open(parent: &Path, url: &str) -> Arc<Outbox> {
        let destination = Destination { target: url.parse().unwrap(), format: Format::Json, topics: Vec::new() };
        Arc::new(Outbox::open(parent, destination).unwrap())
    }

    fn ids(outbox: &Outbox) -> Vec<String> {
        outbox.queue().deliveries.values().map(|delivery| delivery.id.clone()).collect()
    }

    /// Answers one request whose body ends with a brace, and returns its ID.
    async fn answer(listener: &TcpListener, status: u16) -> String {
        answer_on(listener.accept().await.unwrap().0, status, "").await
    }

    async fn answer_on(mut stream: TcpStream, status: u16, headers: &str) -> String {
        let mut request = Vec::new();
        while !request.ends_with(b"}") {
            assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
        }
        stream
            .write_all(format!("HTTP/1.1 {status} X\r\n{headers}Content-Length: 0\r\n\r\n").as_bytes())
            .await
            .unwrap();
        let request = String::from_utf8(request).unwrap();
        request.lines().find_map(|line| line.strip_prefix("webhook-id: ")).unwrap().to_owned()
    }

    #[tokio::test]
    async fn an_outage_keeps_the_order_and_a_refused_event_blocks_nothing() {
        let (folder, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let url = format!("http://{}/hook", listener.local_addr().unwrap());
        let directory = open(folder.path(), &url).directory.clone();
        fs::write(directory.join("0-1000-dead"), "{}").unwrap();
        let outbox = open(folder.path(), &url);
        ["0a", "0b"].into_iter().for_each(|id| outbox.push(id, b"{}".to_vec()));
        tokio::spawn(outbox.clone().deliver(client(folder.path(), Proxies::default())));
        // The first is too old for a second attempt.
        for (status, id) in [(400, "dead"), (503, "0a"), (400, "0a"), (200, "0b"), (204, "0a")] {
            assert_eq!(answer(&listener, status).await, id);
        }
        while fs::read_dir(&directory).unwrap().count() > 0 {
            tokio::task::yield_now().await;
        }
        assert!(ids(&outbox).is_empty());
    }

    #[tokio::test]
    async fn retry_after_pauses_the_webhook_and_gone_stops_it_without_losing_events() {
        let (folder, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let url = format!("http://{}/hook", listener.local_addr().unwrap());
        let (outbox, start) = (open(folder.path(), &url), Instant::now());
        ["0a", "0b"].into_iter().for_each(|id| outbox.push(id, b"{}".to_vec()));
        let task = tokio::spawn(outbox.deliver(client(folder.path(), Proxies::default())));
        assert_eq!(answer_on(listener.accept().await.unwrap().0, 429, "Retry-After: 2\r\n").await, "0a");
        assert_eq!(answer(&listener, 410).await, "0a");
        assert!(start.elapsed() >= Duration::from_secs(2));
        tokio::time::timeout(Duration::from_secs(30), task).await.unwrap().unwrap();
        assert_eq!(ids(&open(folder.path(), &url)), ["0a", "0b"]);
    }

    #[tokio::test]
    async fn the_proxy_gets_the_name_and_is_asked_again_after_it_fails() {
        let (folder, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let onion = Some(Proxy { address: listener.local_addr().unwrap().to_string(), randomize: false });
        let outbox = open(folder.path(), "http://mock.onion/hook");
        outbox.push("0a", b"{}".to_vec());
        tokio::spawn(outbox.deliver(client(folder.path(), Proxies { onion, ..Proxies::default() })));
        drop(listener.accept().await.unwrap());
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(&[5, 0, 5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await.unwrap();
        let mut socks = [0_u8; 20];
        stream.read_exact(&mut socks).await.unwrap();
        assert_eq!(socks, *b"\x05\x01\x00\x05\x01\x00\x03\x0amock.onion\x00\x50");
        assert_eq!(answer_on(stream, 204, "").await, "0a");
    }

    /// Also pins the stored layout.
    #[test]
    fn stored_events_are_read_in_order_and_a_broken_disk_loses_no_new_one() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("json-f17bb081318205fb");
        fs::create_dir(&directory).unwrap();
        for name in ["10-1700000000-0b", "9-1700000001-0a", "11-1700000002-0c.unfinished"] {
            fs::write(directory.join(name), "{}").unwrap();
        }
        let outbox = open(folder.path(), "https://hooks.example/path");
        fs::remove_dir_all(&directory).unwrap();
        outbox.push("0d", b"{}".to_vec());
        assert_eq!(ids(&outbox), ["0a", "0b", "0d"]);
        outbox.push("0e", vec![0; MAX_BYTES - 2]);
        assert_eq!(ids(&outbox), ["0d", "0e"]);
    }
}
