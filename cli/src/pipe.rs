//! Detects when the reader of a pipe has consumed everything written to it.

#[cfg(target_os = "linux")]
pub(crate) use linux::Pipe;
#[cfg(not(target_os = "linux"))]
pub(crate) use other::Pipe;

/// Whether another program reads stdout.
#[cfg(unix)]
pub(crate) fn is_stdout_piped() -> bool {
    use std::os::{fd::AsFd as _, unix::fs::FileTypeExt as _};
    let metadata =
        std::io::stdout().as_fd().try_clone_to_owned().and_then(|end| std::fs::File::from(end).metadata());
    metadata.is_ok_and(|metadata| metadata.file_type().is_fifo() || metadata.file_type().is_socket())
}

/// Whether another program may read stdout.
#[cfg(not(unix))]
pub(crate) fn is_stdout_piped() -> bool {
    !std::io::IsTerminal::is_terminal(&std::io::stdout())
}

#[cfg(target_os = "linux")]
mod linux {
    use rustix::io::ioctl_fionread;
    use rustix::pipe::{fcntl_getpipe_size, fcntl_setpipe_size};
    use std::io::{self, ErrorKind};
    use std::os::fd::AsFd as _;
    use std::time::Duration;
    use tokio::io::Interest;
    use tokio::net::unix::pipe::Sender;
    use tokio::time::sleep;

    /// Bounds of the polling delay, for systems that do not signal a drained pipe. Linux does signal it.
    const POLL_DELAYS: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(100)];

    /// Number of polls before sleeping. A waiting reader takes a record within microseconds, which is faster than a
    /// wake-up.
    const SPIN_POLLS: u32 = 20;

    /// The pipe connected to stdout.
    #[derive(Debug)]
    pub(crate) struct Pipe {
        /// Only polled for readiness, so that its blocking mode stays unchanged.
        end: Sender,
        /// The original capacity in bytes.
        size: usize,
    }

    impl Pipe {
        /// `None` if stdout is not a pipe.
        pub(crate) fn of_stdout() -> Option<Self> {
            let end = io::stdout().as_fd().try_clone_to_owned().ok()?;
            let size = fcntl_getpipe_size(&end).ok()?;
            // A one-page pipe becomes writable only when it is empty, so readiness means that everything was read.
            // Shrinking fails if other programs have left more data in it, and polling is then the fallback.
            let _ = fcntl_setpipe_size(&end, 1);
            Some(Pipe { end: Sender::from_owned_fd_unchecked(end).ok()?, size })
        }

        /// Spins briefly and returns whether the pipe was drained.
        ///
        /// # Errors
        /// The pipe cannot be queried.
        pub(crate) fn is_emptied_soon(&self) -> io::Result<bool> {
            for _ in 0..SPIN_POLLS {
                if self.is_empty()? {
                    return Ok(true);
                }
                std::thread::yield_now();
            }
            Ok(false)
        }

        /// Resolves when everything written has been read. Cancel-safe.
        ///
        /// # Errors
        /// `BrokenPipe` if the last reader closed the pipe before that.
        pub(crate) async fn emptied(&self) -> io::Result<()> {
            let [mut delay, longest] = POLL_DELAYS;
            let mut is_closed = false;
            loop {
                if self.is_empty()? {
                    return Ok(());
                }
                if is_closed {
                    return Err(ErrorKind::BrokenPipe.into());
                }
                tokio::select! {
                    ready = self.end.ready(Interest::WRITABLE) => {
                        is_closed = ready?.is_write_closed();
                        // Clear the readiness, so that the next wait ends on the next change.
                        let forget = || Err::<(), _>(ErrorKind::WouldBlock.into());
                        let _ = self.end.try_io(forget);
                    }
                    () = sleep(delay) => delay = longest.min(delay * 2),
                }
            }
        }

        fn is_empty(&self) -> io::Result<bool> {
            Ok(ioctl_fionread(&self.end)? == 0)
        }
    }

    impl Drop for Pipe {
        fn drop(&mut self) {
            // Restore the capacity for later writers to the same pipe.
            let _ = fcntl_setpipe_size(&self.end, self.size);
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod other {
    use std::convert::Infallible;
    use std::io;

    /// Other systems do not tell a writer what has been read.
    #[derive(Debug)]
    pub(crate) struct Pipe(Infallible);

    impl Pipe {
        pub(crate) fn of_stdout() -> Option<Self> {
            None
        }

        pub(crate) fn is_emptied_soon(&self) -> io::Result<bool> {
            match self.0 {}
        }

        pub(crate) async fn emptied(&self) -> io::Result<()> {
            match self.0 {}
        }
    }
}
