//! Writes to the stdin of a program.

use super::group::{Stage, ended};
use super::lines::PIPE_BYTES;
use super::linux::resize_pipe;
use std::io;
use std::os::fd::OwnedFd;
use tokio::io::AsyncWriteExt as _;
use tokio::net::unix::pipe::Sender;
use tokio::sync::watch;

/// The stdin of a program. It is unbuffered, so a slow program applies backpressure.
///
/// Read the program's output concurrently: a program that cannot write may stop reading.
#[derive(Debug)]
pub struct Input {
    pipe: Option<Sender>,
    program: watch::Receiver<Stage>,
}

impl Input {
    pub(super) fn new(pipe: OwnedFd, program: watch::Receiver<Stage>) -> io::Result<Input> {
        Ok(Input { pipe: Some(Sender::from_owned_fd(pipe)?), program })
    }

    /// Writes all bytes. Not cancel safe: some bytes may have been written.
    ///
    /// # Errors
    /// `BrokenPipe` after [`Input::close`], or if the program has closed its stdin or exited, even
    /// if a child still holds the pipe.
    pub async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let written = self.write_some(bytes).await?;
            bytes = bytes.get(written..).unwrap_or_default();
        }
        Ok(())
    }

    /// Writes as many bytes as the pipe accepts, at least one, and returns their number.
    ///
    /// Cancel safe: if the future is dropped early, nothing was written.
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

    /// Enlarges the pipe from 64 KiB to 1 MiB, for a fast program. The program must drain the pipe
    /// before it can stop gracefully.
    pub fn enlarge(&self) {
        if let Some(pipe) = &self.pipe {
            resize_pipe(pipe, PIPE_BYTES);
        }
    }

    /// Closes the pipe. The program reads the remaining data and then the end of input.
    pub async fn close(&mut self) {
        self.pipe = None;
    }
}
