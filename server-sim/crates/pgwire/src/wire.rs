//! Reads and writes a connection's socket, and splits its input into messages of bounded size.

use crate::backend::{Acceptor, Backend, Memory, Socket};
use crate::error::{Error, Result, code};
use crate::output::Output;
use bytes::{Buf, BufMut, BytesMut};
use pgwire::messages::{DecodeContext, Message};
use std::time::Duration;
use std::{io, mem};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};

/// The size of reads and writes under load. A longer message needs a reservation.
pub(crate) const CHUNK_BYTES: usize = 64 * 1024;
/// The size of the pieces of CopyData. Short rows of a wide relation grow a lot when they are encoded.
pub(crate) const COPY_PIECE_BYTES: usize = 8 * 1024;
/// The size of each buffer of an idle connection.
const IDLE_BYTES: usize = 8 * 1024;
/// A tag and a length.
const HEADER_BYTES: usize = 5;
/// PostgreSQL's `MAX_STARTUP_PACKET_LENGTH`.
const MAX_STARTUP_BYTES: usize = 10_000;
/// The time to receive a message that holds a reservation. Others have no limit: libpq holds back the end of its
/// buffer.
const LONG_MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The first byte of each message from a client.
pub(crate) mod tag {
    pub const BIND: u8 = b'B';
    pub const CLOSE: u8 = b'C';
    pub const COPY_DATA: u8 = b'd';
    pub const COPY_DONE: u8 = b'c';
    pub const COPY_FAIL: u8 = b'f';
    pub const DESCRIBE: u8 = b'D';
    pub const EXECUTE: u8 = b'E';
    pub const FLUSH: u8 = b'H';
    pub const FUNCTION_CALL: u8 = b'F';
    pub const PARSE: u8 = b'P';
    pub const PASSWORD: u8 = b'p';
    pub const QUERY: u8 = b'Q';
    pub const SYNC: u8 = b'S';
    pub const TERMINATE: u8 = b'X';
}

/// A message, or a piece of CopyData.
pub(crate) struct Frame {
    pub tag: u8,
    /// An error if the message was skipped for its size.
    pub body: Result<BytesMut>,
    _memory: Option<Memory>,
}

/// The meaning of the next input.
enum Expected {
    Header,
    /// This many bytes of CopyData, which is passed on as it arrives.
    CopyData(usize),
    /// This many bytes of a refused message.
    Skipped(usize),
    /// The rest of a long message, by this time.
    Reserved(Memory, Instant),
}

pub(crate) struct Wire {
    socket: Box<dyn Socket>,
    input: BytesMut,
    expected: Expected,
    read_bytes: usize,
    pub output: Output,
    /// The length of the output that an interrupted flush has written.
    written: usize,
    pub max_message_bytes: usize,
}

impl Wire {
    pub(crate) fn new(socket: Box<dyn Socket>, max_message_bytes: usize) -> Wire {
        Wire {
            socket,
            input: BytesMut::new(),
            expected: Expected::Header,
            read_bytes: IDLE_BYTES,
            output: Output::default(),
            written: 0,
            max_message_bytes,
        }
    }

    pub(crate) async fn start_tls(&mut self, acceptor: &mut dyn Acceptor) -> Result<()> {
        // These bytes would otherwise count as encrypted.
        if !self.input.is_empty() {
            return Err(Error::protocol("received unencrypted data after SSL request"));
        }
        let plain = mem::replace(&mut self.socket, Box::new(tokio::io::empty()));
        self.socket = acceptor.start_tls(plain).await.map_err(lost)?;
        Ok(())
    }

    /// Returns the body of a message without a tag. It has at least 4 bytes.
    pub(crate) async fn receive_startup(&mut self) -> Result<BytesMut> {
        self.fill(4).await?;
        let length = self.input.get_u32() as usize;
        if !(8..=MAX_STARTUP_BYTES).contains(&length) {
            return Err(Error::protocol(
                "invalid length of startup packet: this port speaks PostgreSQL's protocol",
            ));
        }
        self.fill(length - 4).await?;
        Ok(self.input.split_to(length - 4))
    }

    /// Returns the next message, which must be short without a backend. Dropping the future loses no input. Errors are
    /// fatal.
    pub(crate) async fn receive(&mut self, backend: Option<&dyn Backend>) -> Result<Frame> {
        loop {
            match self.expected {
                Expected::CopyData(0) | Expected::Skipped(0) => self.expected = Expected::Header,
                Expected::CopyData(left) => {
                    let piece = self.piece(left).await?;
                    self.expected = Expected::CopyData(left - piece.len());
                    return Ok(Frame { tag: tag::COPY_DATA, body: Ok(piece), _memory: None });
                }
                Expected::Skipped(left) => {
                    self.expected = Expected::Skipped(left - self.piece(left).await?.len())
                }
                Expected::Reserved(_, deadline) => {
                    let (tag, length) = self.header()?;
                    timeout_at(deadline, self.fill(HEADER_BYTES + length)).await.map_err(|_| {
                        Error::protocol(format!("a message did not arrive within {LONG_MESSAGE_TIMEOUT:?}"))
                            .fatal()
                    })??;
                    return Ok(self.take_frame(tag, length));
                }
                Expected::Header => {
                    self.fill(HEADER_BYTES).await?;
                    let (tag, length) = self.header()?;
                    if tag == tag::COPY_DATA {
                        self.input.advance(HEADER_BYTES);
                        self.expected = Expected::CopyData(length);
                    } else if length <= CHUNK_BYTES.min(self.max_message_bytes) {
                        self.fill(HEADER_BYTES + length).await?;
                        return Ok(self.take_frame(tag, length));
                    } else if let Err(error) = self.reserve(length, backend).await {
                        self.expected = Expected::Skipped(HEADER_BYTES + length);
                        return Ok(Frame { tag, body: Err(error), _memory: None });
                    }
                }
            }
        }
    }

    /// The tag and the body's length of the message with which the input starts.
    fn header(&self) -> Result<(u8, usize)> {
        let mut header = &self.input[..HEADER_BYTES];
        match (header.get_u8(), header.get_i32()) {
            (tag, length @ 4..) => Ok((tag, length as usize - 4)),
            _ => Err(Error::protocol("invalid message length").fatal()),
        }
    }

    async fn reserve(&mut self, length: usize, backend: Option<&dyn Backend>) -> Result<()> {
        let limit = self.max_message_bytes;
        let backend = backend.ok_or_else(|| Error::protocol("invalid message length"))?;
        if length > limit {
            let message = format!("the message has {length} bytes, and the server accepts at most {limit}");
            return Err(Error::new(code::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Send fewer rows per statement, or use COPY."));
        }
        self.expected =
            Expected::Reserved(backend.reserve(length).await?, Instant::now() + LONG_MESSAGE_TIMEOUT);
        self.input.reserve(length + CHUNK_BYTES);
        Ok(())
    }

    fn take_frame(&mut self, tag: u8, length: usize) -> Frame {
        self.input.advance(HEADER_BYTES);
        let mut frame = Frame { tag, body: Ok(self.input.split_to(length)), _memory: None };
        if let Expected::Reserved(memory, _) = mem::replace(&mut self.expected, Expected::Header) {
            // The large buffer must not outlive its reservation.
            self.input = BytesMut::from(&self.input[..]);
            frame._memory = Some(memory);
        }
        frame
    }

    async fn piece(&mut self, limit: usize) -> Result<BytesMut> {
        self.fill(1).await?;
        Ok(self.input.split_to(self.input.len().min(limit).min(COPY_PIECE_BYTES)))
    }

    /// Reads until the input has this length.
    async fn fill(&mut self, length: usize) -> Result<()> {
        while self.input.len() < length {
            if self.input.capacity() - self.input.len() < self.read_bytes / 2 {
                self.input.reserve(self.read_bytes);
            }
            match self.socket.read_buf(&mut (&mut self.input).limit(CHUNK_BYTES)).await.map_err(lost)? {
                0 => return Err(lost(io::ErrorKind::UnexpectedEof.into())),
                count if count >= IDLE_BYTES / 2 => self.read_bytes = CHUNK_BYTES,
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether [`Wire::receive`] has its next message already.
    pub(crate) fn has_message(&self) -> bool {
        let Some(buffered) = self.input.len().checked_sub(HEADER_BYTES) else { return false };
        matches!(self.expected, Expected::Header)
            && self.header().is_ok_and(|header| header != (tag::COPY_DATA, 0) && header.1 <= buffered)
    }

    /// Completes when the client has closed the connection. It reads ahead by a bounded amount.
    pub(crate) async fn closed(&mut self) -> Error {
        match self.fill(CHUNK_BYTES).await {
            Ok(()) => std::future::pending().await,
            Err(error) => error,
        }
    }

    /// Writes the output. Dropping the future loses none of it.
    pub(crate) async fn flush(&mut self) -> Result<()> {
        while self.written < self.output.bytes.len() {
            match self.socket.write(&self.output.bytes[self.written..]).await.map_err(lost)? {
                0 => return Err(lost(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        self.written = 0;
        self.output.bytes.clear();
        self.socket.flush().await.map_err(lost)
    }

    /// Frees the buffers that a large exchange has left.
    pub(crate) fn shrink(&mut self) {
        if self.input.is_empty() && self.read_bytes > IDLE_BYTES {
            (self.input, self.read_bytes) = (BytesMut::new(), IDLE_BYTES);
        }
        if self.output.bytes.is_empty() && self.output.bytes.capacity() > IDLE_BYTES {
            self.output = Output::default();
        }
    }

    /// Sends the remaining output if the client takes it soon.
    pub(crate) async fn close(mut self) {
        let closing = async {
            self.flush().await?;
            self.socket.shutdown().await.map_err(lost)
        };
        let _ = timeout(CLOSE_TIMEOUT, closing).await;
    }
}

/// Decodes a message that begins with so many strings. They are checked first, because pgwire replaces invalid
/// characters.
pub(crate) fn decode<M: Message>(mut body: BytesMut, strings: usize) -> Result<M> {
    (0..strings).try_fold(&body[..], |rest, _| string(rest).map(|text| &rest[text.len() + 1..]))?;
    let length = body.len() + 4;
    let message = M::decode_body(&mut body, length, &DecodeContext::default());
    message.ok().filter(|_| body.is_empty()).ok_or_else(|| Error::protocol("invalid message format"))
}

/// Returns the string with which a body begins.
fn string(body: &[u8]) -> Result<&str> {
    let end = memchr::memchr(0, body).ok_or_else(|| Error::protocol("invalid string in message"))?;
    str::from_utf8(&body[..end]).map_err(|_| {
        Error::new(code::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\"")
    })
}

fn lost(error: io::Error) -> Error {
    Error::new(code::CONNECTION_FAILURE, format!("connection to client lost: {error}")).fatal()
}
