//! A client's TCP connection.

use std::net::{Shutdown, SocketAddr};

use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

/// Every request carries its connection as an extension.
pub(crate) struct Connection {
    pub peer: SocketAddr,
    socket: std::net::TcpStream,
    _slot: OwnedSemaphorePermit,
}

impl Connection {
    /// Takes an accepted stream, and returns it for serving. The slot is held until the connection is dropped.
    pub fn open(stream: TcpStream, peer: SocketAddr, slot: OwnedSemaphorePermit) -> std::io::Result<(TcpStream, Self)> {
        stream.set_nodelay(true)?;
        let stream = stream.into_std()?;
        let connection = Self { peer, socket: stream.try_clone()?, _slot: slot };
        Ok((TcpStream::from_std(stream)?, connection))
    }

    /// Closes the connection, even while a write to it is blocked.
    pub fn hang_up(&self) {
        // Fails only if the connection is closed already.
        let _ = self.socket.shutdown(Shutdown::Both);
    }
}
