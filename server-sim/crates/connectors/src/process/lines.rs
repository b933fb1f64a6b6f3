//! What a program writes, line by line.

use super::group::{Stage, ended};
use bytes::{Buf as _, Bytes, BytesMut};
use memchr::memchr;
use rustix::io::Errno;
use std::io;
use std::os::fd::OwnedFd;
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe::Receiver;
use tokio::sync::watch;

/// Longest line in bytes, without its end.
pub const MAX_LINE: usize = 32 << 20;
/// How much is kept of a longer one. Enough to find out what it was about.
const TRUNCATED_LINE_BYTES: usize = 64 << 10;
/// Size of the pipes to and from a program.
pub(super) const PIPE_BYTES: usize = 1 << 20;
/// Memory for lines is taken in pieces of this size, and lines are parts of them. Larger ones are slower, because they leave the
/// cache of the processor.
const READ_BUFFER_BYTES: usize = 64 << 10;
/// The memory of lines above this size is given back at once.
const LARGE_LINE_BYTES: usize = 1 << 20;
/// A piece with less room than this is left to the lines in it.
const MIN_READ_BYTES: usize = 16 << 10;

/// A line, without its end. `Bytes` are a part of what was read at once, mostly 64 KiB, and keep all of it in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Line {
    /// All of it.
    Whole(Bytes),
    /// It was longer than [`MAX_LINE`] and has been skipped.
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

/// The stdout of a program. What is not read stays with the program, which waits then.
#[derive(Debug)]
pub struct Lines {
    pipe: Receiver,
    program: watch::Receiver<Stage>,
    /// Whether what children write behind the end of the program does not count.
    ends_with_program: bool,
    /// Bytes that may still come, once the program has ended.
    last_bytes: Option<usize>,
    is_at_end: bool,
    buffer: BytesMut,
    /// Beginning of the buffer without a line end in it.
    searched: usize,
    longest: usize,
    skipped: Option<Skipped>,
}

/// A line that is too long, as far as it was read.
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

    /// With another limit than [`MAX_LINE`].
    pub(super) fn cut_at(self, longest: usize) -> Lines {
        Lines { longest, ..self }
    }

    /// Goes on behind the end of the program, with what its children write, until all have closed the pipe.
    pub(super) fn follow_children(&mut self) {
        (self.ends_with_program, self.last_bytes, self.is_at_end) = (false, None, false);
    }

    /// The next line. A last one without an end counts. `None` when all have closed the program's stdout, or when the program has
    /// ended and everything that it wrote was read: a child of it may go on holding its stdout. Cancel safe.
    ///
    /// # Errors
    /// Whatever the system says; none is known for a pipe.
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

    /// The next line that is in the buffer as a whole.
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

    /// Forgets what is in the buffer, if it belongs to a line that is too long.
    fn skip(&mut self) {
        self.searched = self.buffer.len();
        // The last byte may be half of the line's end.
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
                // What it wrote is in the pipe now. What its children write behind that may have no end.
                _ = ended(&mut self.program), if self.ends_with_program => self.last_bytes = Some(PIPE_BYTES),
                read = self.pipe.read_buf(&mut self.buffer) => return Ok(read? > 0),
            }
        }
        let left = self.last_bytes.unwrap_or_default();
        let mut rest = vec![0; left.min(READ_BUFFER_BYTES)];
        // The runtime may not know yet that there is something to read, so the system is asked.
        let read = match rustix::io::retry_on_intr(|| rustix::io::read(&self.pipe, &mut rest)) {
            Err(Errno::AGAIN) => 0,
            read => read?,
        };
        self.buffer.extend_from_slice(rest.get(..read).unwrap_or_default());
        self.last_bytes = Some(left - read);
        Ok(read > 0)
    }
}
