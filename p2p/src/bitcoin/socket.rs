//! Socket tasks: listeners, and one reader and writer for each connection.
//!
//! They hold no protocol state. Each connection has its own two queues, bounded in bytes. A reader pauses while its queue
//! is full (permits count KiB), and has at most one [`SocketEvent::Ready`] in the queue that all sockets share.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bitcoin::p2p::Magic;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};

use super::connect::{DialError, Dialed};
use super::connection::PeerId;
use super::i2p;
use super::net_addr::NetAddr;
use super::stream::{Stream, WriteHalf};
use super::transport::{self, Counters, Input, Opened, Opening, Seal, TransportError, Unseal};
use super::wakeups;
use super::wire::{Frame, FrameError};

/// A peer is disconnected when this much waits beyond its send buffer. Its requests pause when the buffer is full, so the
/// excess is one answer and our announcements.
const MAX_SEND_EXCESS_BYTES: usize = 128 << 20;
/// Memory charged for a queued message besides its payload.
const MESSAGE_OVERHEAD_BYTES: usize = 128;
/// Accepted sockets of one listener that wait for the owner. Further callers wait in the OS and use no descriptor.
const MAX_WAITING_ACCEPTS: usize = 4;
/// What was queued before a disconnect has this long to leave.
const FLUSH_DEADLINE: Duration = Duration::from_secs(1);

/// What sockets tell the owner.
#[derive(Debug)]
pub(crate) enum SocketEvent {
    Accepted {
        stream: TcpStream,
        remote: SocketAddr,
        bind: usize,
        _slot: OwnedSemaphorePermit,
    },
    AcceptedI2p {
        stream: TcpStream,
        remote: NetAddr,
        /// Our own address there.
        me: NetAddr,
    },
    /// We are reached by an address, or no longer.
    Reachable {
        address: NetAddr,
        up: bool,
    },
    /// Tor says where its proxy is.
    OnionProxy(String),
    Dialed {
        ticket: u64,
        result: Result<Dialed, DialError>,
    },
    /// Messages have arrived, or the send buffer has room again.
    Ready {
        id: PeerId,
    },
    /// The transport is settled; v2 has a session id.
    Opened {
        id: PeerId,
        session: Option<[u8; 32]>,
    },
    Closed {
        id: PeerId,
        reason: TransportError,
    },
    Resolved {
        name: String,
        addresses: Vec<SocketAddr>,
    },
}

/// A message that was read. It counts against its peer's receive buffer until it is dropped.
#[derive(Debug)]
pub(crate) struct Incoming {
    /// The frame, or why it is discarded and its size on the wire.
    pub(crate) message: Result<Frame, (FrameError, usize)>,
    _room: OwnedSemaphorePermit,
}

impl Incoming {
    pub(crate) fn is_one_of(&self, commands: &[&str]) -> bool {
        self.message.as_ref().is_ok_and(|frame| commands.contains(&frame.command.as_str()))
    }
}

/// A message to write.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) command: String,
    pub(crate) payload: Vec<u8>,
}

impl Outgoing {
    /// What it counts for in the send buffer.
    fn counted(&self) -> usize {
        self.payload.len() + MESSAGE_OVERHEAD_BYTES
    }
}

/// The owner's end of a connection. Dropping it flushes shortly and closes the socket.
#[derive(Debug)]
pub(crate) struct Link {
    outgoing: Option<mpsc::UnboundedSender<Outgoing>>,
    incoming: mpsc::UnboundedReceiver<Incoming>,
    signalled: Arc<AtomicBool>,
    closing: Arc<Notify>,
    pub(crate) counters: Arc<Counters>,
    limit: usize,
}

impl Link {
    /// False if the peer reads so slowly that the queue is full.
    pub(crate) fn send(&self, message: Outgoing) -> bool {
        let bytes = message.counted();
        let Some(queue) = &self.outgoing else { return false };
        let queued = self.counters.queued.fetch_add(bytes, Ordering::AcqRel);
        // A writer that has ended is reported by `SocketEvent::Closed`.
        let _ = queue.send(message);
        queued <= self.limit.saturating_add(MAX_SEND_EXCESS_BYTES)
    }

    /// The messages that have arrived. A later one causes a new [`SocketEvent::Ready`].
    pub(crate) fn receive(&mut self) -> Vec<Incoming> {
        // A swap, unlike a store, also acquires the messages queued before the flag was set.
        self.signalled.swap(false, Ordering::AcqRel);
        std::iter::from_fn(|| self.incoming.try_recv().ok()).collect()
    }

    /// The send buffer is full: answer nothing more until [`SocketEvent::Ready`].
    pub(crate) fn is_congested(&self) -> bool {
        self.counters.queued.load(Ordering::Acquire) > self.limit
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.outgoing = None;
        self.closing.notify_one();
    }
}

/// Limits and format of connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SocketConfig {
    pub(crate) magic: Magic,
    pub(crate) opening: Opening,
    pub(crate) max_receive_bytes: usize,
    pub(crate) max_send_bytes: usize,
}

/// What every task of a connection has.
struct Connection {
    id: PeerId,
    config: SocketConfig,
    events: mpsc::Sender<SocketEvent>,
    counters: Arc<Counters>,
    incoming: mpsc::UnboundedSender<Incoming>,
    /// A [`SocketEvent::Ready`] is on its way to the owner.
    signalled: Arc<AtomicBool>,
    /// Ends when the connection does.
    _session: Option<Box<i2p::Session>>,
}

impl Connection {
    /// Asks the owner for a turn. False if the owner has stopped.
    async fn signal(&self) -> bool {
        self.signalled.swap(true, Ordering::AcqRel)
            || self.events.send(SocketEvent::Ready { id: self.id }).await.is_ok()
    }
}

/// Starts the tasks of a connection.
pub(crate) fn open(
    runtime: &tokio::runtime::Handle,
    stream: Stream,
    id: PeerId,
    config: SocketConfig,
    events: mpsc::Sender<SocketEvent>,
    session: Option<Box<i2p::Session>>,
) -> Link {
    let (outgoing, queue) = mpsc::unbounded_channel();
    let (incoming, received) = mpsc::unbounded_channel();
    let signalled = Arc::new(AtomicBool::new(false));
    let closing = Arc::new(Notify::new());
    let counters = Arc::new(Counters::default());
    let link = Link {
        outgoing: Some(outgoing),
        incoming: received,
        signalled: Arc::clone(&signalled),
        closing: Arc::clone(&closing),
        counters: Arc::clone(&counters),
        limit: config.max_send_bytes,
    };
    let connection = Connection { id, config, events, counters, incoming, signalled, _session: session };
    wakeups::spawn(runtime, run(stream, connection, queue, closing));
    link
}

async fn run(stream: Stream, connection: Connection, queue: mpsc::UnboundedReceiver<Outgoing>, closing: Arc<Notify>) {
    let (input, mut output) = stream.into_split();
    let mut input = Input::new(connection.id, input, Arc::clone(&connection.counters));
    let Connection { id, config, ref events, .. } = connection;
    let opened = tokio::select! {
        opened = transport::open(config.opening, config.magic, &mut input, &mut output) => opened,
        () = closing.notified() => return,
    };
    let Opened { unseal, seal, session } = match opened {
        Ok(opened) => opened,
        Err(reason) => {
            let _ = events.send(SocketEvent::Closed { id, reason }).await;
            return;
        }
    };
    if events.send(SocketEvent::Opened { id, session }).await.is_err() {
        return;
    }
    let mut reader = Box::pin(read_loop(input, unseal, &connection));
    let mut writer = Box::pin(write_loop(output, seal, queue, &connection));
    let reason = tokio::select! {
        reason = &mut reader => reason,
        result = &mut writer => match result {
            Ok(()) => return,
            Err(error) => error,
        },
        () = closing.notified() => {
            let _ = tokio::time::timeout(FLUSH_DEADLINE, writer).await;
            return;
        }
    };
    let _ = events.send(SocketEvent::Closed { id, reason }).await;
}

/// Permits of the receive buffer for this many bytes: one per KiB, and at least one.
fn permits(bytes: usize) -> u32 {
    u32::try_from((bytes / 1_024 + 1).min(Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX)
}

async fn read_loop(mut input: Input, mut unseal: Unseal, connection: &Connection) -> TransportError {
    let room = Arc::new(Semaphore::new(permits(connection.config.max_receive_bytes) as usize));
    loop {
        if let Err(reason) = read_message(&mut input, &mut unseal, connection, &room).await {
            return reason;
        }
    }
}

async fn read_message(
    input: &mut Input,
    unseal: &mut Unseal,
    connection: &Connection,
    room: &Arc<Semaphore>,
) -> Result<(), TransportError> {
    // Buffered messages need no I/O, which would otherwise be the only point where this task yields.
    tokio::task::coop::consume_budget().await;
    let next = unseal.next(input).await?;
    let needed = permits(next.bytes().min(connection.config.max_receive_bytes));
    let Some(message) = unseal.message(next, input).await? else { return Ok(()) };
    // As in Core, the buffer may be exceeded by one message, so that a message of any valid size gets through.
    let permit = Arc::clone(room).acquire_many_owned(needed).await.map_err(|_| TransportError::ByPeer)?;
    // If the owner has dropped the link, `run` still flushes the writer before it ends.
    let _ = connection.incoming.send(Incoming { message, _room: permit });
    if connection.signal().await { Ok(()) } else { Err(TransportError::ByPeer) }
}

async fn write_loop(
    mut output: WriteHalf,
    mut seal: Seal,
    mut queue: mpsc::UnboundedReceiver<Outgoing>,
    connection: &Connection,
) -> Result<(), TransportError> {
    let limit = connection.config.max_send_bytes;
    while let Some(message) = queue.recv().await {
        let bytes = seal.message(&message.command, &message.payload);
        let counted = message.counted();
        drop(message);
        transport::write_all(&mut output, &bytes, &connection.counters).await?;
        let before = connection.counters.queued.fetch_sub(counted, Ordering::AcqRel);
        let crossed = before > limit && before.saturating_sub(counted) <= limit;
        if crossed && !connection.signal().await {
            break;
        }
    }
    output.shutdown().await?;
    Ok(())
}

/// Accepts until the owner is gone.
pub(crate) async fn listen(listener: TcpListener, bind: usize, events: mpsc::Sender<SocketEvent>) {
    let slots = Arc::new(Semaphore::new(MAX_WAITING_ACCEPTS));
    loop {
        let Ok(slot) = Arc::clone(&slots).acquire_owned().await else { return };
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, remote)) => {
                    let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
                    let event = SocketEvent::Accepted { stream, remote, bind, _slot: slot };
                    if events.send(event).await.is_err() {
                        return;
                    }
                }
                // Out of descriptors or a connection that died in the queue: both pass.
                Err(error) => {
                    tracing::debug!(target: "net", "socket error accept failed: {error}");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            },
            () = events.closed() => return,
        }
    }
}

/// `host`, `host:port`, `[v6]:port` to a form that has a port.
pub(crate) fn with_port(node: &str, default_port: u16) -> String {
    if let Ok(ip) = node.trim_start_matches('[').trim_end_matches(']').parse() {
        return SocketAddr::new(ip, default_port).to_string();
    }
    let (host, port) = match node.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => (host, Some(port)),
        _ => (node, None),
    };
    if let Some(ip) = short_ipv4(host) {
        return format!("{ip}:{}", port.map_or(default_port.to_string(), str::to_owned));
    }
    match node.rsplit_once(':') {
        Some((_, port)) if port.parse::<u16>().is_ok() => node.to_owned(),
        _ => format!("{node}:{default_port}"),
    }
}

/// `127.1` for `127.0.0.1`, as the C library reads numbers.
pub(crate) fn short_ipv4(text: &str) -> Option<Ipv4Addr> {
    let parts: Vec<u32> = text.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let (last, first) = parts.split_last()?;
    if first.is_empty() || first.len() > 3 || first.iter().any(|part| *part > 255) {
        return None;
    }
    let shift = |at: usize| 24 - 8 * u32::try_from(at).unwrap_or(0);
    let high: u32 = first.iter().enumerate().map(|(at, part)| part << shift(at)).sum();
    let room = 8 * (4 - u32::try_from(first.len()).ok()?);
    (u64::from(*last) < 1 << room).then(|| Ipv4Addr::from_bits(high | last))
}

#[cfg(test)]
mod tests {
    use super::with_port;

    #[test]
    fn a_missing_port_is_the_default_one() {
        assert_eq!(with_port("1.2.3.4", 8333), "1.2.3.4:8333");
        assert_eq!(with_port("1.2.3.4:1", 8333), "1.2.3.4:1");
        assert_eq!(with_port("127.1:5", 8333), "127.0.0.1:5");
        assert_eq!(with_port("::1", 8333), "[::1]:8333");
        assert_eq!(with_port("[::1]:5", 8333), "[::1]:5");
        assert_eq!(with_port("seed.example", 8333), "seed.example:8333");
    }
}
