//! Co-signer streams, each tied to a known connection.
//!
//! `libp2p-stream` opens a stream on a random connection to the peer, and does not say on which one a stream arrived. A
//! member can have a relayed and a direct connection at once, so each connection gets an instance of its own.

use std::collections::HashMap;
use std::task::{Context, Poll};

use futures::StreamExt as _;
use libp2p::core::transport::PortUse;
use libp2p::core::{Endpoint, Multiaddr};
use libp2p::swarm::{
    ConnectionClosed, ConnectionDenied, ConnectionId, DialFailure, FromSwarm, ListenFailure, NetworkBehaviour,
    THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{PeerId, Stream, StreamProtocol};
use libp2p_stream::{Control, IncomingStreams};

/// The stream that carries frames.
pub(crate) const PROTOCOL: StreamProtocol = StreamProtocol::new("/keyless/cosigner");

/// A stream that the remote side opened.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) peer: PeerId,
    pub(crate) connection: ConnectionId,
    pub(crate) stream: Stream,
}

#[derive(Default)]
pub(crate) struct Streams {
    connections: HashMap<ConnectionId, (libp2p_stream::Behaviour, IncomingStreams)>,
}

impl Streams {
    /// Opens streams on this connection and no other.
    pub(crate) fn control(&self, connection: ConnectionId) -> Option<Control> {
        self.connections.get(&connection).map(|(behaviour, _)| behaviour.new_control())
    }

    fn add(&mut self, connection: ConnectionId) -> Result<&mut libp2p_stream::Behaviour, ConnectionDenied> {
        let behaviour = libp2p_stream::Behaviour::new();
        let incoming = behaviour.new_control().accept(PROTOCOL).map_err(ConnectionDenied::new)?;
        Ok(&mut self.connections.entry(connection).or_insert((behaviour, incoming)).0)
    }
}

impl NetworkBehaviour for Streams {
    type ConnectionHandler = THandler<libp2p_stream::Behaviour>;
    type ToSwarm = Accepted;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.add(connection)?.handle_established_inbound_connection(connection, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.add(connection)?.handle_established_outbound_connection(connection, peer, address, role, port_use)
    }

    fn on_swarm_event(&mut self, event: FromSwarm) {
        match event {
            FromSwarm::ConnectionEstablished(established) => {
                if let Some((behaviour, _)) = self.connections.get_mut(&established.connection_id) {
                    behaviour.on_swarm_event(event);
                }
            }
            // The instance is not told: a `Control` that outlives its connection must fail, and not wait for a dial.
            FromSwarm::ConnectionClosed(ConnectionClosed { connection_id, .. })
            | FromSwarm::DialFailure(DialFailure { connection_id, .. })
            | FromSwarm::ListenFailure(ListenFailure { connection_id, .. }) => {
                self.connections.remove(&connection_id);
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: THandlerOutEvent<Self>) {
        match event {}
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Accepted, THandlerInEvent<Self>>> {
        for (&connection, (_, incoming)) in &mut self.connections {
            if let Poll::Ready(Some((peer, stream))) = incoming.poll_next_unpin(cx) {
                return Poll::Ready(ToSwarm::GenerateEvent(Accepted { peer, connection, stream }));
            }
        }
        Poll::Pending
    }
}
