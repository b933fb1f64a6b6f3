//! The backup file format: the messages of one stream, compressed with zstd.
//!
//! The file starts with a magic line. Each message has a sequence and a timestamp of eight bytes and three lengths of
//! four bytes, followed by subject, headers and payload. A message with sequence 0 ends the file; a file without it is
//! truncated.

use super::error::BackupError;
use bytes::Bytes;
use hstream_store::now_ms;
use sha2::{Digest as _, Sha256};
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

const FIRST_LINE: &[u8; 17] = b"hstream backup 1\n";
/// Records are often compressed already.
const COMPRESSION_LEVEL: i32 = 1;
/// Sequence, time and lengths.
const HEADER_BYTES: usize = 28;
/// Size limits of the subject, headers and payload, above those of any real message.
const MAX_FIELD_BYTES: [u32; 3] = [64 << 10, 1 << 20, 64 << 20];

/// A message of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Stored {
    /// Sequence in its stream.
    pub seq: u64,
    /// Server timestamp, in nanoseconds since the Unix epoch.
    pub time_ns: i64,
    /// The subject without the stream's prefix.
    pub subject: String,
    /// The headers in wire format; empty if there are none.
    pub headers: Bytes,
    pub payload: Bytes,
}

impl Stored {
    /// Returns the server timestamp in Unix milliseconds.
    pub fn time_ms(&self) -> u64 {
        u64::try_from(self.time_ns / 1_000_000).unwrap_or(0)
    }
}

/// Returns the current time in nanoseconds since the Unix epoch.
pub(super) fn now_ns() -> i64 {
    i64::try_from(now_ms()).unwrap_or_default().saturating_mul(1_000_000)
}

/// Creates the folder with owner-only access. An existing folder must be empty.
pub(super) fn create_folder(folder: &Path) -> Result<(), BackupError> {
    let failed = BackupError::file(folder);
    let is_new = !folder.exists();
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(&failed)?;
    // A new folder must survive a power failure. A parent that this user may not read cannot be synced.
    if is_new && let Ok(parent) = File::open(folder.join("..")) {
        parent.sync_all().map_err(&failed)?;
    }
    match std::fs::read_dir(folder).map_err(failed)?.next() {
        None => Ok(()),
        Some(_) => Err(BackupError::Occupied { folder: folder.to_owned() }),
    }
}

/// The size and checksum of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FileDigest {
    pub bytes: u64,
    /// In hexadecimal.
    pub sha256: String,
}

/// Counts and hashes the bytes that are read or written.
#[derive(Debug)]
struct Digesting<F> {
    file: F,
    bytes: u64,
    hash: Sha256,
}

impl<F> Digesting<F> {
    fn new(file: F) -> Self {
        Digesting { file, bytes: 0, hash: Sha256::new() }
    }

    fn note(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.hash.update(bytes);
    }

    fn sum(self) -> FileDigest {
        let mut sha256 = String::with_capacity(64);
        for byte in self.hash.finalize() {
            let _ = write!(sha256, "{byte:02x}");
        }
        FileDigest { bytes: self.bytes, sha256 }
    }
}

impl<F: Write> Write for Digesting<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.note(bytes.get(..written).unwrap_or_default());
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl<F: Read> Read for Digesting<F> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(bytes)?;
        self.note(bytes.get(..read).unwrap_or_default());
        Ok(read)
    }
}

/// Writes a backup file with blocking I/O.
pub(super) struct ArchiveWriter {
    path: PathBuf,
    file: zstd::Encoder<'static, Digesting<BufWriter<File>>>,
}

impl ArchiveWriter {
    /// Creates a file that only its owner can read, because it may hold secrets.
    pub fn create(path: &Path) -> Result<ArchiveWriter, BackupError> {
        let failed = BackupError::file(path);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).map_err(&failed)?;
        let mut file =
            zstd::Encoder::new(Digesting::new(BufWriter::new(file)), COMPRESSION_LEVEL).map_err(&failed)?;
        file.write_all(FIRST_LINE).map_err(&failed)?;
        Ok(ArchiveWriter { path: path.to_owned(), file })
    }

    pub fn write(&mut self, message: &Stored) -> Result<(), BackupError> {
        let Stored { seq, time_ns, subject, headers, payload } = message;
        let mut head = Vec::with_capacity(HEADER_BYTES + subject.len());
        head.extend(seq.to_le_bytes());
        head.extend(time_ns.to_le_bytes());
        for (len, longest) in [subject.len(), headers.len(), payload.len()].into_iter().zip(MAX_FIELD_BYTES) {
            let Some(len) = u32::try_from(len).ok().filter(|len| *len <= longest) else {
                let reason = format!("an entry has {len} bytes, and a restore could read only {longest}");
                return Err(BackupError::file(&self.path)(io::Error::other(reason)));
            };
            head.extend(len.to_le_bytes());
        }
        head.extend(subject.as_bytes());
        let written =
            [&head[..], headers, payload].into_iter().try_for_each(|part| self.file.write_all(part));
        written.map_err(BackupError::file(&self.path))
    }

    /// Ends the file and syncs it to disk.
    pub fn finish(mut self) -> Result<FileDigest, BackupError> {
        self.write(&Stored::default())?;
        let failed = BackupError::file(&self.path);
        let mut summed = self.file.finish().map_err(&failed)?;
        summed.flush().map_err(&failed)?;
        summed.file.get_ref().sync_all().map_err(&failed)?;
        Ok(summed.sum())
    }
}

/// Reads a backup file with blocking I/O.
pub(super) struct ArchiveReader {
    path: PathBuf,
    file: zstd::Decoder<'static, BufReader<Digesting<File>>>,
}

impl ArchiveReader {
    pub fn open(path: &Path) -> Result<ArchiveReader, BackupError> {
        let file = File::open(path).map_err(BackupError::file(path))?;
        let file = zstd::Decoder::new(Digesting::new(file)).map_err(BackupError::file(path))?;
        let mut reader = ArchiveReader { path: path.to_owned(), file };
        if reader.take::<17>()? != *FIRST_LINE {
            return Err(reader.damaged("it does not start with the header of a backup file"));
        }
        Ok(reader)
    }

    /// Returns the next message, or `None` at the end.
    pub fn next(&mut self) -> Result<Option<Stored>, BackupError> {
        let seq = u64::from_le_bytes(self.take()?);
        let time_ns = i64::from_le_bytes(self.take()?);
        let mut lens = [0; 3];
        for (len, longest) in lens.iter_mut().zip(MAX_FIELD_BYTES) {
            *len = u32::from_le_bytes(self.take()?);
            if *len > longest {
                return Err(self.damaged("a message has an impossible length"));
            }
        }
        let [subject, headers, payload] = lens;
        if seq == 0 {
            return Ok(None);
        }
        let subject = String::from_utf8(self.part(subject)?).map_err(|error| self.damaged(error))?;
        let headers = self.part(headers)?.into();
        let payload = self.part(payload)?.into();
        Ok(Some(Stored { seq, time_ns, subject, headers, payload }))
    }

    /// Returns the file's size and checksum. Call this after the last message.
    pub fn finish(mut self) -> Result<FileDigest, BackupError> {
        let read = io::copy(&mut self.file, &mut io::sink());
        if read.map_err(|error| self.damaged(error))? > 0 {
            return Err(self.damaged("it has data after its end marker"));
        }
        let mut summed = self.file.finish().into_inner();
        io::copy(&mut summed, &mut io::sink()).map_err(BackupError::file(&self.path))?;
        Ok(summed.sum())
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], BackupError> {
        let mut bytes = [0; N];
        self.file.read_exact(&mut bytes).map_err(|error| self.unreadable(&error))?;
        Ok(bytes)
    }

    fn part(&mut self, len: u32) -> Result<Vec<u8>, BackupError> {
        let mut bytes = vec![0; len as usize];
        self.file.read_exact(&mut bytes).map_err(|error| self.unreadable(&error))?;
        Ok(bytes)
    }

    fn unreadable(&self, error: &io::Error) -> BackupError {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged("it is cut off"),
            _ => self.damaged(error),
        }
    }

    fn damaged(&self, reason: impl ToString) -> BackupError {
        BackupError::damaged(&self.path, reason)
    }
}
