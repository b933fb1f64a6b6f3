//! Sends commands on a replication connection, and splits the answers into messages.

use super::transport::Transport;
use bytes::{Buf as _, Bytes, BytesMut};
use hstream_airbyte::failure::{Failure, FailureKind, Result};
use postgres::fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::{
    backend::{self, ErrorResponseBody, Header, Message},
    frontend,
};
use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

const READ_BYTES: usize = 256 << 10;
/// Tag and length.
const HEADER_BYTES: usize = 5;
/// `postgres-protocol` does not parse this message.
const COPY_BOTH_RESPONSE_TAG: u8 = b'W';
/// A read below this size counts as small.
const SMALL_READ_BYTES: usize = 16 << 10;
/// The server sends each change in its own packet. Pausing between small reads saves both sides a wake-up per change.
const GATHER_PAUSE: Duration = Duration::from_millis(1);

/// A row of a result, as text.
pub type Row = Vec<Option<String>>;

#[derive(Debug)]
pub struct Connection {
    transport: Arc<Transport>,
    received: BytesMut,
    scratch: Vec<u8>,
    /// The time of the last read, if it was small.
    small_read: Option<Instant>,
    /// Whether the server has answered the last command with an error.
    is_refused: bool,
    /// Completes the phrase "cannot …" in errors.
    doing: String,
}

impl Connection {
    pub(super) fn new(transport: Transport, doing: String) -> Connection {
        let transport = Arc::new(transport);
        let scratch = vec![0; READ_BYTES];
        Connection {
            transport,
            received: BytesMut::new(),
            scratch,
            small_read: None,
            is_refused: false,
            doing,
        }
    }

    pub fn transport(&self) -> Arc<Transport> {
        self.transport.clone()
    }

    pub fn set_read_timeout(&self, timeout: Duration) -> Result<()> {
        self.transport.set_read_timeout(timeout).map_err(|error| self.lost(&error))
    }

    /// Runs statements, and returns their rows. `doing` completes the phrase "cannot …".
    pub fn query(&mut self, sql: &str, doing: &str) -> Result<Vec<Row>> {
        self.send_query(sql, doing)?;
        self.rows()
    }

    /// Runs `COPY … TO STDOUT`, and passes each row to `take`.
    pub fn copy(&mut self, sql: &str, doing: &str, mut take: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.send_query(sql, doing)?;
        loop {
            match self.header()? {
                Some((backend::COPY_DATA_TAG, size)) => {
                    take(&self.received[HEADER_BYTES..size])?;
                    self.received.advance(size);
                }
                Some(_) if matches!(self.message()?, Message::ReadyForQuery(_)) => return Ok(()),
                Some(_) => {}
                None => self.await_data()?,
            }
        }
    }

    /// Prepares for the next command after an error of the server. Returns false if the failure had another cause.
    pub fn recover(&mut self) -> Result<bool> {
        if std::mem::take(&mut self.is_refused) { self.rows().map(|_| true) } else { Ok(false) }
    }

    /// Sends `START_REPLICATION`, and waits until the server accepts it.
    pub fn start_stream(&mut self, sql: &str, doing: &str) -> Result<()> {
        self.send_query(sql, doing)?;
        loop {
            match self.header()? {
                Some((COPY_BOTH_RESPONSE_TAG, size)) => {
                    self.received.advance(size);
                    return Ok(());
                }
                Some(_) => drop(self.message()?),
                None => self.await_data()?,
            }
        }
    }

    /// Returns the next message of the stream, if it has been received completely.
    pub fn buffered(&mut self) -> Result<Option<Bytes>> {
        while let Some((tag, size)) = self.header()? {
            if tag == backend::COPY_DATA_TAG {
                self.received.advance(HEADER_BYTES);
                return Ok(Some(self.received.split_to(size - HEADER_BYTES).freeze()));
            }
            if matches!(self.message()?, Message::CopyDone | Message::CommandComplete(_)) {
                return Err(self.failure(FailureKind::Transient, "PostgreSQL is shutting down"));
            }
        }
        Ok(None)
    }

    /// Waits for more of the stream. Returns false after the read timeout.
    pub fn gather(&mut self) -> Result<bool> {
        if self.small_read.is_some_and(|time| time.elapsed() < GATHER_PAUSE) {
            std::thread::sleep(GATHER_PAUSE);
        }
        let size = self.receive()?;
        self.small_read = size.filter(|size| *size < SMALL_READ_BYTES).map(|_| Instant::now());
        Ok(size.is_some())
    }

    /// Says goodbye, and waits until the server has read all earlier messages and closed the connection.
    pub fn close(mut self) {
        let deadline = Instant::now() + Duration::from_secs(10);
        let _ = self.set_read_timeout(Duration::from_secs(1));
        let _ = self.send(|buffer| {
            frontend::terminate(buffer);
            Ok(())
        });
        while Instant::now() < deadline && self.receive().is_ok() {
            self.received.clear();
        }
    }

    pub(super) fn send(&self, encode: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> Result<()> {
        let mut buffer = BytesMut::new();
        encode(&mut buffer).map_err(|error| self.failure(FailureKind::Config, error))?;
        self.transport.send(&buffer).map_err(|error| self.lost(&error))
    }

    /// Waits for the next message. An error of the server becomes a failure.
    pub(super) fn message(&mut self) -> Result<Message> {
        loop {
            match Message::parse(&mut self.received).map_err(|error| self.lost(&error))? {
                Some(Message::ErrorResponse(body)) => {
                    self.is_refused = true;
                    return Err(self.refusal(&body));
                }
                Some(message) => return Ok(message),
                None => self.await_data()?,
            }
        }
    }

    /// Reads until the server is ready for the next command.
    pub(super) fn rows(&mut self) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        loop {
            match self.message()? {
                Message::DataRow(row) => {
                    let text = |range| String::from_utf8_lossy(row.buffer().get(range).unwrap_or_default());
                    let cells = row.ranges().map(|range| Ok(range.map(|range| text(range).into_owned())));
                    rows.push(cells.collect().map_err(|error| self.lost(&error))?);
                }
                Message::ReadyForQuery(_) => return Ok(rows),
                _ => {}
            }
        }
    }

    pub(super) fn failure(&self, kind: FailureKind, cause: impl std::fmt::Display) -> Failure {
        Failure { message: format!("cannot {}: {cause}", self.doing), kind }
    }

    fn send_query(&mut self, sql: &str, doing: &str) -> Result<()> {
        doing.clone_into(&mut self.doing);
        self.send(|buffer| frontend::query(sql, buffer))
    }

    /// Returns the tag and the total size of the next message, if it has been received completely.
    fn header(&self) -> Result<Option<(u8, usize)>> {
        let header = Header::parse(&self.received).map_err(|error| self.lost(&error))?;
        let header = header.map(|header| (header.tag(), header.len() as usize + 1));
        Ok(header.filter(|(_, size)| *size <= self.received.len()))
    }

    fn await_data(&mut self) -> Result<()> {
        match self.receive()? {
            Some(_) => Ok(()),
            None => Err(self.failure(FailureKind::Transient, "PostgreSQL does not answer")),
        }
    }

    /// Returns the size of the read, or `None` after the read timeout.
    fn receive(&mut self) -> Result<Option<usize>> {
        loop {
            return match self.transport.receive(&mut self.scratch, &mut self.received) {
                Ok(size) => Ok(Some(size)),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
                Err(error) => Err(self.lost(&error)),
            };
        }
    }

    fn lost(&self, error: &io::Error) -> Failure {
        self.failure(FailureKind::Transient, format!("the connection to PostgreSQL was lost ({error})"))
    }

    fn refusal(&self, body: &ErrorResponseBody) -> Failure {
        let field = |tag: u8| {
            let found = body.fields().find(|field| Ok(field.type_() == tag)).ok().flatten();
            found.map_or(String::new(), |field| String::from_utf8_lossy(field.value_bytes()).into_owned())
        };
        // The codes are those of appendix A of the PostgreSQL manual. The next start explains the other errors.
        let (kind, advice) = match field(b'C').as_str() {
            "22021" | "22P05" => (
                FailureKind::Config,
                "; a value has no UTF-8 form: correct it in the database, then reset the stream",
            ),
            "28000" | "28P01" | "3D000" | "42501" | "0A000" => (FailureKind::Config, ""),
            "53400" => (FailureKind::Transient, "; drop an unused slot, or raise max_replication_slots"),
            "55P03" => (FailureKind::Transient, "; end the long transactions that pg_stat_activity shows"),
            _ => (FailureKind::Transient, ""),
        };
        self.failure(kind, format!("{}{advice}", field(b'M')))
    }
}
