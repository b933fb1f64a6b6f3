//! Buffers the beginning of a pipe, so that it can be read twice: once to infer types, and once for its records.

use std::io::{self, Cursor, ErrorKind, Read};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

/// Size of a full sample: twice the longest row.
const MAX_BYTES: usize = 16 << 20;
/// Maximum time for which rows from a slow pipe are delayed.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Size of the read buffer.
const READ_BYTES: usize = 64 << 10;

/// An input that is read on a thread, because reading a pipe has no timeout. As a [`Read`], it yields the sample and
/// then the rest.
pub(super) struct Sampled {
    blocks: Receiver<io::Result<Vec<u8>>>,
    buffer: Cursor<Vec<u8>>,
    /// The error that ended the sample.
    failure: Option<io::Error>,
    has_ended: bool,
}

impl Sampled {
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start(mut input: impl Read + Send + 'static) -> io::Result<Self> {
        let (sender, blocks) = sync_channel(4);
        std::thread::Builder::new().name("pipe".to_owned()).spawn(move || {
            let mut buffer = vec![0; READ_BYTES];
            loop {
                let block = match input.read(&mut buffer) {
                    Ok(0) => return,
                    Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                    read => read.map(|read| buffer.get(..read).unwrap_or_default().to_vec()),
                };
                let has_failed = block.is_err();
                if sender.send(block).is_err() || has_failed {
                    return;
                }
            }
        })?;
        Ok(Sampled { blocks, buffer: Cursor::default(), failure: None, has_ended: false })
    }

    /// Waits for more input, and adds whatever arrives within [`MAX_WAIT`] to the sample. Returns whether the sample
    /// can still grow.
    pub fn grow(&mut self) -> bool {
        let mut next = self.blocks.recv().map_err(RecvTimeoutError::from);
        let deadline = Instant::now() + MAX_WAIT;
        loop {
            match next {
                Ok(Ok(block)) => self.buffer.get_mut().extend(block),
                Ok(Err(error)) => self.failure = Some(error),
                Err(RecvTimeoutError::Disconnected) => self.has_ended = true,
                Err(RecvTimeoutError::Timeout) => return true,
            }
            if self.has_ended || self.failure.is_some() || self.buffer.get_ref().len() >= MAX_BYTES {
                return false;
            }
            let Some(left) = deadline.checked_duration_since(Instant::now()) else { return true };
            next = self.blocks.recv_timeout(left);
        }
    }

    /// Reads the sample. Unless it is the whole input, it ends with `WouldBlock`, so that a partial row is not mistaken
    /// for a complete one.
    pub fn sample(&self) -> impl Read {
        self.buffer.get_ref().as_slice().chain(SampleEnd { has_ended: self.has_ended })
    }
}

struct SampleEnd {
    has_ended: bool,
}

impl Read for SampleEnd {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        if self.has_ended { Ok(0) } else { Err(ErrorKind::WouldBlock.into()) }
    }
}

impl Read for Sampled {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.buffer.read(buffer)?;
        if read > 0 || buffer.is_empty() {
            return Ok(read);
        }
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        let Ok(block) = self.blocks.recv() else { return Ok(0) };
        self.buffer = Cursor::new(block?);
        self.buffer.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_is_bounded_and_no_byte_is_lost() {
        let size = 2 * MAX_BYTES as u64;
        let mut input = Sampled::start(io::repeat(b'x').take(size)).unwrap();
        while input.grow() {}
        let mut sample = Vec::new();
        assert_eq!(input.sample().read_to_end(&mut sample).unwrap_err().kind(), ErrorKind::WouldBlock);
        assert!((MAX_BYTES..MAX_BYTES + READ_BYTES).contains(&sample.len()));
        assert_eq!(io::copy(&mut input, &mut io::sink()).unwrap(), size);
    }
}
