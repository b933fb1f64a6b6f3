//! A socket with optional TLS, on which one thread can write while another waits for data.

use bytes::BytesMut;
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::Server,
    tls::{self, Encryption},
};
use postgres_protocol::message::frontend;
use socket2::{Socket, TcpKeepalive};
use std::{
    io::{self, Read as _, Write as _},
    net::{Shutdown, TcpStream, ToSocketAddrs as _},
    os::{fd::OwnedFd, unix::net::UnixStream},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio_rustls::rustls::{ClientConnection, pki_types::ServerName};

/// Timeout for connecting, for each step of the login, and for a write.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The kernel probes a connection that has been idle for this long.
const PROBE_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Transport {
    socket: Socket,
    /// The lock also keeps the messages of two writers apart.
    tls: Mutex<Option<ClientConnection>>,
}

impl Transport {
    pub fn open(server: &Server) -> Result<Transport> {
        let Server { host, port, .. } = server;
        let unreachable =
            |error| Failure::transient(format!("cannot reach PostgreSQL at {host}:{port}: {error}"));
        let socket = connect(server).map_err(unreachable)?;
        let is_plain = server.encryption == Encryption::Disable || host.starts_with('/');
        let tls = if !is_plain && offers_tls(&socket).map_err(unreachable)? {
            Some(handshake(&socket, server)?)
        } else if is_plain || server.encryption == Encryption::Prefer {
            None
        } else {
            return Err(unencrypted(server, "the server does not offer TLS"));
        };
        Ok(Transport { socket, tls: Mutex::new(tls) })
    }

    pub fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket.set_read_timeout(Some(timeout))
    }

    pub fn send(&self, mut bytes: &[u8]) -> io::Result<()> {
        let mut tls = self.lock();
        let Some(tls) = tls.as_mut() else { return (&self.socket).write_all(bytes) };
        while !bytes.is_empty() {
            bytes = &bytes[tls.writer().write(bytes)?..];
            while tls.wants_write() {
                tls.write_tls(&mut &self.socket)?;
            }
        }
        Ok(())
    }

    /// Reads from the socket once, through `scratch`, and appends the plain text. Returns the size of the read.
    pub fn receive(&self, scratch: &mut [u8], plain: &mut BytesMut) -> io::Result<usize> {
        let size = (&self.socket).read(scratch)?;
        if size == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server has closed it"));
        }
        let mut received = &scratch[..size];
        let mut tls = self.lock();
        let Some(tls) = tls.as_mut() else {
            plain.extend_from_slice(received);
            return Ok(size);
        };
        while tls.read_tls(&mut received)? > 0 {
            let available = tls.process_new_packets().map_err(io::Error::other)?.plaintext_bytes_to_read();
            let start = plain.len();
            plain.resize(start + available, 0);
            tls.reader().read_exact(&mut plain[start..])?;
            // rustls takes a read from an empty slice for the end of the connection.
            if received.is_empty() {
                break;
            }
        }
        Ok(size)
    }

    /// Ends the connection for all threads.
    pub fn close(&self) {
        let _ = self.socket.shutdown(Shutdown::Both);
    }

    fn lock(&self) -> MutexGuard<'_, Option<ClientConnection>> {
        self.tls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn connect(Server { host, port, .. }: &Server) -> io::Result<Socket> {
    let socket = if host.starts_with('/') {
        Socket::from(OwnedFd::from(UnixStream::connect(format!("{host}/.s.PGSQL.{port}"))?))
    } else {
        let mut stream = Err(io::Error::other("the name has no address"));
        for address in (host.as_str(), *port).to_socket_addrs()? {
            stream = stream.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
        }
        let stream = stream?;
        stream.set_nodelay(true)?;
        let socket = Socket::from(stream);
        socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(PROBE_AFTER))?;
        socket
    };
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

fn offers_tls(mut socket: &Socket) -> io::Result<bool> {
    let mut request = BytesMut::new();
    let mut answer = [0];
    frontend::ssl_request(&mut request);
    socket.write_all(&request)?;
    socket.read_exact(&mut answer)?;
    Ok(answer == *b"S")
}

fn handshake(mut socket: &Socket, server: &Server) -> Result<ClientConnection> {
    let config = Arc::new(tls::client_config(server.encryption, server.certificates.as_deref())?);
    let name = ServerName::try_from(server.host.clone()).map_err(|error| unencrypted(server, error))?;
    let mut tls = ClientConnection::new(config, name).map_err(|error| unencrypted(server, error))?;
    while tls.is_handshaking() {
        tls.complete_io(&mut socket).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => unencrypted(server, error),
            _ => Failure::transient(format!("the TLS handshake with PostgreSQL was interrupted: {error}")),
        })?;
    }
    Ok(tls)
}

fn unencrypted(Server { host, port, .. }: &Server, cause: impl std::fmt::Display) -> Failure {
    Failure::config(format!(
        "no encrypted connection to PostgreSQL at {host}:{port}: {cause}; correct the server's certificate, \
         \"ca_certificate\" or \"sslmode\""
    ))
}
