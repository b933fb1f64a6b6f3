//! Reads the messages on stdin, with a timeout, so that a store can look at its target while no records arrive.

use crate::message::Message;
use hstream_airbyte::failure::{Failure, Result};
use std::{
    io::{self, BufRead, ErrorKind, Read},
    sync::mpsc::{Receiver, RecvTimeoutError, sync_channel},
    time::Duration,
};

/// The capacity of a pipe, which limits each read.
const CHUNK_BYTES: usize = 64 << 10;
const QUEUED_CHUNKS: usize = 16;
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// Maximum size of an input line. PostgreSQL limits a row to 1 GiB.
const MAX_LINE: u64 = 256 << 20;

pub enum Event<'a> {
    Message {
        message: Message<'a>,
        line: &'a str,
        number: u64,
    },
    /// A read has timed out.
    Idle,
}

/// Passes each message to `take`, until the end of input.
pub fn read_messages(mut input: impl BufRead, mut take: impl FnMut(Event<'_>) -> Result<()>) -> Result<()> {
    let mut line = Vec::new();
    for number in 1_u64.. {
        line.clear();
        while let Err(error) = input.by_ref().take(MAX_LINE - line.len() as u64).read_until(b'\n', &mut line)
        {
            if error.kind() != ErrorKind::TimedOut {
                return Err(Failure::system(format!("cannot read the records: {error}")));
            }
            take(Event::Idle)?;
        }
        if line.len() as u64 == MAX_LINE {
            let limit = MAX_LINE >> 20;
            return Err(Failure::config(format!(
                "line {number} of the input is longer than {limit} MiB; leave this record out"
            )));
        }
        let text = line.trim_ascii();
        if !text.is_empty() {
            take(parse(number, text)?)?;
        }
        if !line.ends_with(b"\n") {
            break;
        }
    }
    Ok(())
}

fn parse(number: u64, line: &[u8]) -> Result<Event<'_>> {
    // Do not quote the line, which may hold sensitive data.
    let broken = |why: String| {
        Failure::system(format!("line {number} of the input is not a message of the Airbyte protocol: {why}"))
    };
    let line = std::str::from_utf8(line).map_err(|error| broken(error.to_string()))?;
    let message = Message::parse(line).map_err(|error| {
        let why = if error.is_eof() { "it is cut off" } else { "it cannot be read" };
        broken(format!("{why} at column {}", error.column()))
    })?;
    Ok(Event::Message { message, line, number })
}

/// Stdin. A read fails with [`ErrorKind::TimedOut`] after [`IDLE_AFTER`] without input, and can be repeated.
pub struct TimedStdin {
    chunks: Receiver<io::Result<Vec<u8>>>,
    chunk: Vec<u8>,
    consumed: usize,
}

impl TimedStdin {
    pub fn start() -> TimedStdin {
        let (sender, chunks) = sync_channel(QUEUED_CHUNKS);
        std::thread::spawn(move || {
            let (mut stdin, mut buffer) = (io::stdin().lock(), vec![0; CHUNK_BYTES]);
            loop {
                let chunk = match stdin.read(&mut buffer) {
                    Ok(0) => return,
                    Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                    read => read.map(|length| buffer[..length].to_vec()),
                };
                if sender.send(chunk).is_err() {
                    return;
                }
            }
        });
        TimedStdin { chunks, chunk: Vec::new(), consumed: 0 }
    }
}

impl BufRead for TimedStdin {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.consumed == self.chunk.len() {
            self.chunk = match self.chunks.recv_timeout(IDLE_AFTER) {
                Ok(chunk) => chunk?,
                Err(RecvTimeoutError::Timeout) => return Err(ErrorKind::TimedOut.into()),
                Err(RecvTimeoutError::Disconnected) => Vec::new(),
            };
            self.consumed = 0;
        }
        Ok(&self.chunk[self.consumed..])
    }

    fn consume(&mut self, amount: usize) {
        self.consumed += amount;
    }
}

impl Read for TimedStdin {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}
