//! Reads the output of a program line by line.

use super::group::{Stage, ended};
use bytes::{Buf as _, Bytes, BytesMut};
use memchr::memchr;
use rustix::io::Errno;
use std::io;
use std::os::fd::OwnedFd;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe::Receiver;
use tokio::sync::watch;

/// Maximum line length in bytes, excluding the line terminator.
pub const MAX_LINE: usize = 32 << 20;
/// Bytes kept of an oversized line, enough to identify the message.
const TRUNCATED_LINE_BYTES: usize = 64 << 10;
/// Size of the pipes to and from a program.
pub(super) const PIPE_BYTES: usize = 1 << 20;
/// Size of the read buffers, which lines share. Larger buffers are slower, because they do not fit
/// the CPU cache.
const READ_BUFFER_BYTES: usize = 64 << 10;
/// After a longer line, the reader replaces its buffer so that the memory is freed with the line.
const LARGE_LINE_BYTES: usize = 1 << 20;
/// A buffer with less free space is not read into again.
const MIN_READ_BYTES: usize = 16 << 10;

/// A line without its terminator. It shares a read buffer, usually of 64 KiB, and keeps all of it
/// in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Line {
    /// A complete line.
    Whole(Bytes),
    /// A line that was longer than [`MAX_LINE`] and was skipped.
    TooLong {
        /// Its first 64 KiB.
        start: Bytes,
        /// Its size.
        bytes: u64,
    },
}

impl Line {
    /// The line, or the beginning of one that was too long.
    pub fn into_start(self) -> Bytes {
        match self {
            Line::Whole(line) | Line::TooLong { start: line, .. } => line,
        }
    }
}

/// A line reader for the stdout of a program. The program blocks while its output is not read.
#[derive(Debug)]
pub struct Lines {
    pipe: Receiver,
    program: watch::Receiver<Stage>,
    /// Whether to ignore what children write after the program has exited.
    ends_with_program: bool,
    /// Upper bound of the bytes left to read after the program has exited.
    last_bytes: Option<usize>,
    is_at_end: bool,
    buffer: BytesMut,
    /// Length of the buffer's prefix that is known to contain no newline.
    searched: usize,
    longest: usize,
    skipped: Option<Skipped>,
}

/// An oversized line that is being skipped.
#[derive(Debug)]
struct Skipped {
    start: Bytes,
    bytes: u64,
    ends_with_return: bool,
}

impl Skipped {
    fn add(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        if let Some(last) = bytes.last() {
            self.ends_with_return = *last == b'\r';
        }
    }

    fn into_line(self) -> Line {
        Line::TooLong { start: self.start, bytes: self.bytes - u64::from(self.ends_with_return) }
    }
}

impl Lines {
    pub(super) fn new(pipe: OwnedFd, program: watch::Receiver<Stage>) -> io::Result<Lines> {
        Ok(Lines {
            pipe: Receiver::from_owned_fd(pipe)?,
            program,
            ends_with_program: true,
            last_bytes: None,
            is_at_end: false,
            buffer: BytesMut::new(),
            searched: 0,
            longest: MAX_LINE,
            skipped: None,
        })
    }

    /// Replaces the line limit [`MAX_LINE`].
    pub(super) fn cut_at(self, longest: usize) -> Lines {
        Lines { longest, ..self }
    }

    /// Continues reading after the program has exited, until its children have closed the pipe.
    pub(super) fn follow_children(&mut self) {
        (self.ends_with_program, self.last_bytes, self.is_at_end) = (false, None, false);
    }

    /// Returns the next line, including an unterminated last line. Cancel safe.
    ///
    /// Returns `None` once the pipe is closed, or once the program has exited and its output is
    /// read. A child may still hold the pipe then.
    ///
    /// # Errors
    /// An I/O error, which is not expected for a pipe.
    pub async fn next(&mut self) -> io::Result<Option<Line>> {
        loop {
            if let Some(line) = self.take() {
                return Ok(Some(line));
            }
            if self.is_at_end {
                return Ok(self.take_last());
            }
            self.is_at_end = !self.read().await?;
        }
    }

    /// Returns whether the output has ended. Until then, every line had a terminator.
    pub(crate) fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    /// Takes the next complete line from the buffer.
    fn take(&mut self) -> Option<Line> {
        let Some(found) = self.buffer.get(self.searched..).and_then(|rest| memchr(b'\n', rest)) else {
            self.skip();
            return None;
        };
        let end = std::mem::take(&mut self.searched) + found;
        if let Some(mut skipped) = self.skipped.take() {
            skipped.add(self.buffer.get(..end).unwrap_or_default());
            self.buffer.advance(end + 1);
            return Some(skipped.into_line());
        }
        let mut line = self.buffer.split_to(end + 1);
        line.truncate(end);
        Some(self.finish(line))
    }

    fn take_last(&mut self) -> Option<Line> {
        let rest = std::mem::take(&mut self.buffer);
        if let Some(mut skipped) = self.skipped.take() {
            skipped.add(&rest);
            return Some(skipped.into_line());
        }
        (!rest.is_empty()).then(|| self.finish(rest))
    }

    fn finish(&mut self, mut line: BytesMut) -> Line {
        if line.last() == Some(&b'\r') {
            line.truncate(line.len() - 1);
        }
        if line.len() > LARGE_LINE_BYTES {
            self.buffer = BytesMut::from(self.buffer.as_ref());
        }
        if line.len() > self.longest {
            let start = Bytes::copy_from_slice(line.get(..TRUNCATED_LINE_BYTES).unwrap_or(&line));
            return Line::TooLong { start, bytes: line.len() as u64 };
        }
        Line::Whole(line.freeze())
    }

    /// Discards the buffer if it belongs to an oversized line.
    fn skip(&mut self) {
        self.searched = self.buffer.len();
        // The last byte may be the `\r` of a line terminator.
        if self.skipped.is_none() && self.buffer.len() > self.longest + 1 {
            let start =
                Bytes::copy_from_slice(self.buffer.get(..TRUNCATED_LINE_BYTES).unwrap_or(&self.buffer));
            self.skipped = Some(Skipped { start, bytes: 0, ends_with_return: false });
            let buffer = std::mem::take(&mut self.buffer);
            self.skipped.iter_mut().for_each(|skipped| skipped.add(&buffer));
            self.searched = 0;
        } else if let Some(skipped) = &mut self.skipped {
            skipped.add(&self.buffer);
            self.buffer.clear();
            self.searched = 0;
        }
    }

    /// Reads once; `false` at the end.
    async fn read(&mut self) -> io::Result<bool> {
        if self.buffer.capacity() - self.buffer.len() < MIN_READ_BYTES {
            self.buffer.reserve(READ_BUFFER_BYTES);
        }
        if self.last_bytes.is_none() {
            tokio::select! {
                biased;
                // All output of the program is in the pipe now. Its children could write
                // indefinitely.
                _ = ended(&mut self.program), if self.ends_with_program => self.last_bytes = Some(PIPE_BYTES),
                read = self.pipe.read_buf(&mut self.buffer) => return Ok(read? > 0),
            }
        }
        let left = self.last_bytes.unwrap_or_default();
        let mut rest = vec![0; left.min(READ_BUFFER_BYTES)];
        // Read directly, because the runtime may not have seen the readiness event yet.
        let read = match rustix::io::retry_on_intr(|| rustix::io::read(&self.pipe, &mut rest)) {
            Err(Errno::AGAIN) => 0,
            read => read?,
        };
        self.buffer.extend_from_slice(rest.get(..read).unwrap_or_default());
        self.last_bytes = Some(left - read);
        Ok(read > 0)
    }
}
