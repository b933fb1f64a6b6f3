//! Writes to stdout and handles a closed pipe.

use anyhow::{Error, Result};
use std::fmt::{self, Display};
use std::future::pending;
use std::io::{self, ErrorKind, Write as _};

/// The reader of stdout, such as `head`, has closed it. The command ends successfully.
#[derive(Debug)]
pub(crate) struct ReaderGone;

impl Display for ReaderGone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the reader of stdout has closed it")
    }
}

impl std::error::Error for ReaderGone {}

/// Converts the result of a write to stdout.
///
/// # Errors
/// [`ReaderGone`], or the I/O error.
pub(crate) fn written<T>(result: io::Result<T>) -> Result<T> {
    result.map_err(|error| match error.kind() {
        ErrorKind::BrokenPipe => Error::new(ReaderGone),
        _ => Error::new(error).context("cannot write to stdout"),
    })
}

/// Writes a line.
///
/// # Errors
/// See [`written`].
pub(crate) fn print_line(text: impl Display) -> Result<()> {
    let mut out = io::stdout().lock();
    written(writeln!(out, "{text}").and_then(|()| out.flush()))
}

/// Resolves when the reader closes stdout, even while nothing is being written.
pub(crate) async fn reader_gone() {
    #[cfg(unix)]
    {
        use std::os::fd::AsFd as _;
        use tokio::{io::Interest, net::unix::pipe::Sender};
        // The duplicate is only polled, so the blocking mode stays unchanged. A regular file cannot be polled, and has
        // no reader to lose.
        let copy = io::stdout().as_fd().try_clone_to_owned();
        if let Ok(pipe) = copy.and_then(Sender::from_owned_fd_unchecked)
            && pipe.ready(Interest::ERROR).await.is_ok()
        {
            return;
        }
    }
    pending().await
}
