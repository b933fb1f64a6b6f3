//! A TCP listener with fault injection.

use super::address::canonical;
use super::descriptors;
use super::socket::Socket;
use super::switch::{Switch, WaitSlot};
use hstream_store::LogThrottle;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;

/// Connections that may wait to be accepted.
const BACKLOG: i32 = 1024;

/// Delay after a failed accept, which usually means that file descriptors ran out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A listening TCP socket of a node.
#[derive(Debug)]
pub struct Listener {
    /// Taken only by `drop`.
    socket: Option<TcpListener>,
    switch: Arc<Switch>,
    failed: LogThrottle,
}

impl Listener {
    pub(super) fn open(address: SocketAddr, switch: &Arc<Switch>) -> io::Result<Listener> {
        let domain = socket2::Domain::for_address(address);
        let socket = socket2::Socket::new(domain, socket2::Type::STREAM, Some(socket2::Protocol::TCP))?;
        // A restarted server must not wait for connections of its predecessor to leave TIME_WAIT.
        #[cfg(unix)]
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        Ok(Listener {
            socket: Some(TcpListener::from_std(socket.into())?),
            switch: switch.clone(),
            failed: LogThrottle::default(),
        })
    }

    /// Returns the local address.
    ///
    /// # Errors
    /// Returns any I/O error from the operating system.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket()?.local_addr()
    }

    fn socket(&self) -> io::Result<&TcpListener> {
        self.socket.as_ref().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Duplicates the socket, as a child process does between fork and exec.
    #[cfg(test)]
    pub(super) fn inherited(&self) -> socket2::Socket {
        socket2::SockRef::from(self.socket().unwrap()).try_clone().unwrap()
    }

    /// Accepts the next connection. Failures are retried and logged at most once every ten seconds.
    pub async fn accept(&self) -> (Socket, SocketAddr) {
        loop {
            match self.accept_once().await {
                Ok(accepted) => return accepted,
                Err(error) => {
                    if let Some(times) = self.failed.due() {
                        tracing::warn!(
                            "cannot accept a connection: {error}{}{times}",
                            descriptors::advice(&error)
                        );
                    }
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    async fn accept_once(&self) -> io::Result<(Socket, SocketAddr)> {
        loop {
            if self.switch.is_dead() {
                pending::<()>().await;
            }
            let (stream, peer) = self.socket()?.accept().await?;
            let peer = canonical(peer);
            // If the network was killed meanwhile, dropping this socket keeps it open and silent.
            let socket = Socket::new(stream, peer, WaitSlot::new(self.switch.clone()));
            if self.switch.is_dead() {
                continue;
            }
            // Nagle's algorithm would delay small responses.
            match socket.set_nodelay() {
                Ok(()) => return Ok((socket, peer)),
                Err(error) => tracing::debug!(%error, "a connection ended before it was used"),
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Some(socket) = self.socket.take() {
            self.switch.end_listener(socket);
        }
    }
}
