//! What a program reads.

use super::group::{Stage, ended};
use super::lines::PIPE_BYTES;
use super::linux::resize_pipe;
use std::io;
use std::os::fd::OwnedFd;
use tokio::io::AsyncWriteExt as _;
use tokio::net::unix::pipe::Sender;
use tokio::sync::watch;

/// The stdin of a program. A program that reads slowly holds the writer up, nothing is kept here. Its output must be read at the
/// same time: a program that cannot write may stop reading.
#[derive(Debug)]
pub struct Input {
    pipe: Option<Sender>,
    program: watch::Receiver<Stage>,
}

impl Input {
    pub(super) fn new(pipe: OwnedFd, program: watch::Receiver<Stage>) -> io::Result<Input> {
        Ok(Input { pipe: Some(Sender::from_owned_fd(pipe)?), program })
    }

    /// Writes all bytes. Not cancel safe: a part of them may have been written.
    ///
    /// # Errors
    /// `BrokenPipe` if the program has ended or closed its stdin, also while a child of it holds the other end, and after
    /// [`Input::close`].
    pub async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let written = self.write_some(bytes).await?;
            bytes = bytes.get(written..).unwrap_or_default();
        }
        Ok(())
    }

    /// Writes as many of these bytes as the program's pipe takes at once, at least one, and says how many. Cancel safe: dropped
    /// before it returns, it has written nothing.
    ///
    /// # Errors
    /// As [`Input::write`].
    pub async fn write_some(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(pipe) = &mut self.pipe else { return Err(io::ErrorKind::BrokenPipe.into()) };
        tokio::select! {
            biased;
            _ = ended(&mut self.program) => Err(io::ErrorKind::BrokenPipe.into()),
            written = pipe.write(bytes) => written,
        }
    }

    /// Gives the program a pipe of 1 MiB instead of 64 KiB, for one that reads fast. What is in the pipe has to be read before the
    /// program can end in order.
    pub fn enlarge(&self) {
        if let Some(pipe) = &self.pipe {
            resize_pipe(pipe, PIPE_BYTES);
        }
    }

    /// The program reads to the end of what was written, and then that this was all.
    pub async fn close(&mut self) {
        self.pipe = None;
    }
}
