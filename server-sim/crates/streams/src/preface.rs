//! Reads the start of an HTTP/2 connection: the client's preface and its first settings (RFC 9113, 3.4).

use bytes::Bytes;
use hstreamdb_proto::metadata::LARGE_WINDOW_FRAME_BYTES;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// What every HTTP/2 client sends first.
const MAGIC: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
const SETTINGS: u8 = 4;
const SETTING_BYTES: usize = 6;
const MAX_FRAME_SIZE: [u8; 2] = [0, 5];

/// The start of a connection.
#[derive(Debug, Default)]
pub(crate) struct Preface {
    /// The bytes that were read. The HTTP/2 library must get them too.
    pub bytes: Bytes,
    /// Whether the client asks for a large flow-control window.
    pub wants_large_window: bool,
}

impl Preface {
    /// Reads the preface, and fails at the first byte that differs. Invalid settings are left to the HTTP/2 library.
    pub async fn read(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Preface> {
        let mut bytes = Vec::new();
        read_to(socket, &mut bytes, MAGIC.len() + FRAME_HEADER_BYTES).await?;
        let start = bytes.len();
        if let Some(&[0, 0, length, SETTINGS, ..]) = bytes.get(MAGIC.len()..) {
            read_to(socket, &mut bytes, start + usize::from(length)).await?;
        }
        let wants_large_window =
            bytes.get(start..).unwrap_or_default().chunks(SETTING_BYTES).any(|setting| {
                setting.strip_prefix(&MAX_FRAME_SIZE) == Some(&LARGE_WINDOW_FRAME_BYTES.to_be_bytes()[..])
            });
        Ok(Preface { bytes: bytes.into(), wants_large_window })
    }
}

/// Reads until `bytes` has this length.
async fn read_to(
    socket: &mut (impl AsyncRead + Unpin),
    bytes: &mut Vec<u8>,
    length: usize,
) -> io::Result<()> {
    while bytes.len() < length {
        if (&mut *socket).take((length - bytes.len()) as u64).read_buf(bytes).await? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it ended before it spoke HTTP/2"));
        }
        if bytes.iter().zip(MAGIC).any(|(read, expected)| read != expected) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "it does not speak HTTP/2"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(frame_bytes: u32) -> Vec<u8> {
        let header = [0, 0, 12, SETTINGS, 0, 0, 0, 0, 0];
        [&MAGIC[..], &header, &[0, 2, 0, 0, 0, 0], &MAX_FRAME_SIZE, &frame_bytes.to_be_bytes()].concat()
    }

    #[tokio::test]
    async fn only_the_agreed_frame_size_asks_for_a_large_window() {
        for (frame_bytes, wanted) in [(LARGE_WINDOW_FRAME_BYTES, true), (128 * 1024, false)] {
            let sent = [&start(frame_bytes)[..], b"next frame"].concat();
            let mut socket = &sent[..];
            let preface = Preface::read(&mut socket).await.unwrap();
            assert_eq!((preface.bytes.to_vec(), preface.wants_large_window), (start(frame_bytes), wanted));
            assert_eq!(socket, b"next frame");
        }
    }

    #[tokio::test]
    async fn truncated_settings_are_an_error() {
        let sent = start(1);
        let error = Preface::read(&mut &sent[..sent.len() - 1]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}
