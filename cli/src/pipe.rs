//! What the reader of a pipe has not read yet.

#[cfg(target_os = "linux")]
pub(crate) use linux::Pipe;
#[cfg(not(target_os = "linux"))]
pub(crate) use other::Pipe;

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

    /// Pauses between two looks at a pipe whose system does not report that it was emptied. Linux does.
    const POLL_DELAYS: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(100)];

    /// Looks at a pipe before this thread sleeps. A reader that waits for a record takes it within microseconds, and waking up costs
    /// more than that.
    const SPIN_POLLS: u32 = 20;

    /// The pipe behind stdout.
    #[derive(Debug)]
    pub(crate) struct Pipe {
        /// Only watched, so that its mode stays as it is.
        end: Sender,
        /// Bytes that it had room for.
        size: usize,
    }

    impl Pipe {
        /// `None` if stdout is not a pipe.
        pub(crate) fn of_stdout() -> Option<Self> {
            let end = io::stdout().as_fd().try_clone_to_owned().ok()?;
            let size = fcntl_getpipe_size(&end).ok()?;
            // A pipe of one page takes the next write when it is empty, so its readiness tells that everything was read. What
            // other programs have left in it may need more room: then the pauses have to do.
            let _ = fcntl_setpipe_size(&end, 1);
            Some(Pipe { end: Sender::from_owned_fd_unchecked(end).ok()?, size })
        }

        /// Whether everything that was written is read at once.
        ///
        /// # Errors
        /// If the system does not tell.
        pub(crate) fn is_emptied_soon(&self) -> io::Result<bool> {
            for _ in 0..SPIN_POLLS {
                if self.is_empty()? {
                    return Ok(true);
                }
                std::thread::yield_now();
            }
            Ok(false)
        }

        /// Resolves when everything that was written has been read. Dropping the future changes nothing.
        ///
        /// # Errors
        /// `BrokenPipe` if the last reader closed the pipe before that.
        pub(crate) async fn emptied(&self) -> io::Result<()> {
            let [mut pause, longest] = POLL_DELAYS;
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
                        // The next look at the pipe counts, and after that the next change.
                        let forget = || Err::<(), _>(ErrorKind::WouldBlock.into());
                        let _ = self.end.try_io(forget);
                    }
                    () = sleep(pause) => pause = longest.min(pause * 2),
                }
            }
        }

        fn is_empty(&self) -> io::Result<bool> {
            Ok(ioctl_fionread(&self.end)? == 0)
        }
    }

    impl Drop for Pipe {
        fn drop(&mut self) {
            // Programs that write into the same pipe later find it as it was.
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
