//! Sends a snapshot of a running store to another process, through a Unix socket in the data directory.
//!
//! The server answers a connection with a version line and a sequence of messages. Each has a kind, a length of four
//! bytes and a body. The snapshot is released when the connection ends, so a killed client leaves nothing behind.

use super::super::meta::RedbMeta;
use super::super::shared::{Shared, blocking};
use super::export::Export;
use super::item::Item;
use crate::{Result, StoreError, background};
use std::fs::{self, File, Permissions};
use std::io::{self, BufReader, BufWriter, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixListener;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

const NAME: &str = "backup.sock";
const FIRST_LINE: &[u8; 17] = b"hstream export 1\n";
/// The kinds of messages: an item, the successful end, and the text of an error.
const ITEM: u8 = 1;
const END: u8 = 2;
const FAILURE: u8 = 3;
/// Above the size of any item.
const MAX_MESSAGE_BYTES: usize = 1 << 30;
/// Each export holds a copy of the indexes.
const MAX_EXPORTS: usize = 2;
/// Either side gives up if the other is silent for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay after a failed accept, such as one without a free file descriptor.
const ACCEPT_DELAY: Duration = Duration::from_secs(1);
/// Socket addresses have 104 bytes on macOS and 108 on Linux.
const MAX_ADDRESS_BYTES: usize = 103;
const BUFFER_BYTES: usize = 256 << 10;

/// The listening socket. Dropping it removes its file.
#[derive(Debug)]
pub struct ExportSocket {
    path: PathBuf,
    accepting: JoinHandle<()>,
}

impl ExportSocket {
    /// Listens in `directory`, which the caller must have locked.
    pub fn bind(directory: &Path, shared: Arc<Shared>, meta: Arc<RedbMeta>) -> io::Result<ExportSocket> {
        let path = directory.join(NAME);
        // A killed server leaves its socket behind.
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = with_address(directory, |address| UnixListener::bind(address))?;
        fs::set_permissions(&path, Permissions::from_mode(0o600))?;
        let shared = Arc::downgrade(&shared);
        let meta = Arc::downgrade(&meta);
        let slots = Arc::new(Semaphore::new(MAX_EXPORTS));
        let accepting = background::spawn(async move {
            loop {
                let Ok((stream, _)) = listener.accept().await else {
                    tokio::time::sleep(ACCEPT_DELAY).await;
                    continue;
                };
                // Another user could have connected before the mode was set.
                let own = rustix::process::geteuid().as_raw();
                if !stream.peer_cred().is_ok_and(|peer| [0, own].contains(&peer.uid())) {
                    continue;
                }
                let (Some(shared), Some(meta)) = (shared.upgrade(), meta.upgrade()) else { return };
                let Ok(stream) = stream.into_std() else { continue };
                let slot = Arc::clone(&slots).try_acquire_owned();
                background::spawn(blocking(move || {
                    let busy = |_| StoreError::Io(format!("{MAX_EXPORTS} other backups are running"));
                    let export = slot.as_ref().map_err(busy).and_then(|_| Export::take(&shared, &meta));
                    match send(&stream, export) {
                        Ok(()) => tracing::info!("sent a snapshot of the store to a backup"),
                        Err(error) => {
                            tracing::warn!(%error, "a backup did not receive its snapshot of the store")
                        }
                    }
                }));
            }
        });
        Ok(ExportSocket { path, accepting })
    }
}

impl Drop for ExportSocket {
    fn drop(&mut self) {
        self.accepting.abort();
        // If this fails, the next start removes the file.
        let _ = fs::remove_file(&self.path);
    }
}

/// Calls `open` with an address of the socket. On Linux, the directory's path may be longer than an address.
fn with_address<T>(directory: &Path, open: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let path = directory.join(NAME);
    if path.as_os_str().len() <= MAX_ADDRESS_BYTES || !cfg!(target_os = "linux") {
        return open(&path);
    }
    let directory = File::open(directory)?;
    open(Path::new(&format!("/proc/self/fd/{}/{NAME}", directory.as_raw_fd())))
}

fn send(stream: &UnixStream, export: Result<Export>) -> Result<()> {
    let failed = |error: io::Error| StoreError::Io(format!("cannot write to {NAME}: {error}"));
    stream
        .set_nonblocking(false)
        .and_then(|()| stream.set_write_timeout(Some(STALL_TIMEOUT)))
        .map_err(failed)?;
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, stream);
    out.write_all(FIRST_LINE).map_err(failed)?;
    let mut write = |kind: u8, body: &[u8]| {
        let len = u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes();
        let written = [&[kind][..], &len, body].into_iter().try_for_each(|part| out.write_all(part));
        // Later writes then fail at once instead of waiting for another timeout.
        written.inspect_err(|_| drop(stream.shutdown(std::net::Shutdown::Both))).map_err(failed)
    };
    let sent = export.and_then(|export| export.for_each(|item| write(ITEM, &item.encode())));
    let ended = match &sent {
        Ok(()) => write(END, &[]),
        Err(error) => write(FAILURE, error.to_string().as_bytes()),
    };
    sent.and(ended).and(out.flush().map_err(failed))
}

/// A snapshot of a store that another process has open.
#[derive(Debug)]
pub struct RemoteExport(BufReader<UnixStream>);

impl RemoteExport {
    /// Asks the server of a data directory for a snapshot. Returns `None` if no server listens there.
    ///
    /// # Errors
    /// [`StoreError::Io`] if this user may not connect.
    pub fn connect(directory: &Path) -> Result<Option<RemoteExport>> {
        let stream = match with_address(directory, |address| UnixStream::connect(address)) {
            Ok(stream) => stream,
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                let path = directory.join(NAME);
                let text = format!("cannot connect to {}: {error}; run as the server's user", path.display());
                return Err(StoreError::Io(text));
            }
            Err(_) => return Ok(None),
        };
        stream.set_read_timeout(Some(STALL_TIMEOUT)).map_err(unreadable)?;
        Ok(Some(RemoteExport(BufReader::with_capacity(BUFFER_BYTES, stream))))
    }

    /// Passes all items to `each`, in order. Blocks.
    ///
    /// # Errors
    /// The first error of `each`, or [`StoreError::Io`] if the server fails or stops before the last item.
    pub fn for_each<E: From<StoreError>>(
        mut self,
        mut each: impl FnMut(Item) -> Result<(), E>,
    ) -> Result<(), E> {
        let unknown =
            || StoreError::Io("the server sends an unknown format; use the server's release".into());
        if self.take::<17>()? != *FIRST_LINE {
            return Err(unknown().into());
        }
        loop {
            let [kind] = self.take()?;
            let len = u32::from_le_bytes(self.take()?) as usize;
            if len > MAX_MESSAGE_BYTES {
                return Err(unknown().into());
            }
            let mut body = vec![0; len];
            self.0.read_exact(&mut body).map_err(unreadable)?;
            match kind {
                ITEM => each(Item::decode(&body.into()).ok_or_else(unknown)?)?,
                END => return Ok(()),
                FAILURE => {
                    let reason = String::from_utf8_lossy(&body);
                    return Err(StoreError::Io(format!("the server cannot send its data: {reason}")).into());
                }
                _ => return Err(unknown().into()),
            }
        }
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes).map_err(unreadable)?;
        Ok(bytes)
    }
}

fn unreadable(error: io::Error) -> StoreError {
    StoreError::Io(match error.kind() {
        io::ErrorKind::UnexpectedEof => "the server closed the connection before it had sent all data".into(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            format!("the server sent nothing for {} s", STALL_TIMEOUT.as_secs())
        }
        _ => format!("cannot read from {NAME}: {error}"),
    })
}
