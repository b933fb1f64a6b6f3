//! Encrypts a connection in place of the client library, which accepts no other verifier of certificates.
//!
//! The library connects to a Unix socket of this process. The tunnel adds the request for TLS to the login, and then
//! copies bytes.

use mysql_async::{Conn, OptsBuilder};
use std::{io, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy_bidirectional_with_sizes},
    net::{TcpStream, UnixListener, UnixStream},
};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, pki_types::ServerName},
};

/// The request for TLS is the start of the login packet, with this flag in its second byte.
const REQUEST_BYTES: usize = 32;
const CLIENT_SSL: u8 = 0x08;
const BUFFER_BYTES: usize = 128 << 10;

pub async fn connect(
    options: OptsBuilder,
    host: &str,
    port: u16,
    tls: ClientConfig,
) -> mysql_async::Result<Conn> {
    let server = TcpStream::connect((host, port)).await?;
    server.set_nodelay(true)?;
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let socket = Socket::bind()?;
    let relay =
        async { Ok::<_, mysql_async::Error>(relay(socket.accept().await?, server, name, tls).await?) };
    let (connection, ()) = tokio::try_join!(Conn::new(options.socket(Some(&socket.path))), relay)?;
    Ok(connection)
}

struct Socket {
    listener: UnixListener,
    path: String,
}

impl Socket {
    /// Linux needs no file. Elsewhere the path is relative, because it may have only about 100 bytes.
    fn bind() -> io::Result<Socket> {
        let prefix = if cfg!(target_os = "linux") { '\0' } else { '.' };
        let path = format!("{prefix}hstream-source-{:032x}", rand::random::<u128>());
        Ok(Socket { listener: UnixListener::bind(&path)?, path })
    }

    /// Returns the first connection from this process.
    async fn accept(&self) -> io::Result<UnixStream> {
        loop {
            let (client, _) = self.listener.accept().await?;
            if client.peer_cred()?.pid().is_some_and(|pid| u32::try_from(pid) == Ok(std::process::id())) {
                return Ok(client);
            }
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Relays the login, and leaves the rest to a task. The server counts one packet more than the library.
async fn relay(
    mut client: UnixStream,
    mut server: TcpStream,
    name: ServerName<'static>,
    tls: ClientConfig,
) -> io::Result<()> {
    let (number, greeting) = read(&mut server).await?;
    write(&mut client, number, &greeting).await?;
    let (number, mut login) = read(&mut client).await?;
    let request = login.first_chunk_mut::<REQUEST_BYTES>().ok_or(io::ErrorKind::InvalidData)?;
    request[1] |= CLIENT_SSL;
    write(&mut server, number, request).await?;
    let mut server = TlsConnector::from(Arc::new(tls)).connect(name, server).await?;
    write(&mut server, number.wrapping_add(1), &login).await?;
    loop {
        let (number, packet) = read(&mut server).await?;
        write(&mut client, number.wrapping_sub(1), &packet).await?;
        match packet[..] {
            // Success or an error.
            [0x00 | 0xff, ..] => break,
            // The server has found the password in its cache, and expects no answer.
            [0x01, 0x03] => {}
            _ => {
                let (number, answer) = read(&mut client).await?;
                write(&mut server, number.wrapping_add(1), &answer).await?;
            }
        }
    }
    // The library sees an error of this task as a closed connection.
    tokio::spawn(async move {
        copy_bidirectional_with_sizes(&mut client, &mut server, BUFFER_BYTES, BUFFER_BYTES).await
    });
    Ok(())
}

/// Returns the sequence number and the content of a packet.
async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let header = stream.read_u32_le().await?;
    let mut content = vec![0; header as usize & 0xff_ffff];
    stream.read_exact(&mut content).await?;
    Ok(((header >> 24) as u8, content))
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), number: u8, content: &[u8]) -> io::Result<()> {
    let header = u32::from(number) << 24 | content.len() as u32;
    stream.write_all(&[&header.to_le_bytes(), content].concat()).await?;
    stream.flush().await
}
