//! Writes records to JSON Lines files, one per stream.
//!
//! Files have no transactions, so a state file such as `.users.jsonl.state` records the length at
//! the last commit. Each start truncates the file to that length, which removes uncommitted records
//! and partial lines.
//!
//! If the confirmation of a commit is lost, the runtime resends its records. Records from HStream
//! are deduplicated, because their ids increase within a shard and the state file has the last id
//! of each shard. Other records may then be duplicated.
//!
//! Another program may archive a file at any time. Each write and each commit therefore checks that
//! the path still leads to the open file, and starts a new file otherwise.

use crate::{
    catalog::{Catalog, EarlierRecords, Mode, RECORD_ID},
    file_id::FileId,
    json,
    name::{fit_to_limit, with_checksum},
    write::Store,
};
use hstream_airbyte::failure::{Failure, Result};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Size of the write buffer of a file.
const MAX_BUFFERED_BYTES: usize = 256 << 10;
/// Length limit of a name. It leaves room for suffixes within the 255 bytes of a file name.
const MAX_NAME: usize = 200;
/// Time to wait for another process, such as one that is exiting, to unlock a file.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// A folder with a file for each stream.
pub struct JsonLines {
    files: Vec<Lines>,
}

/// The state of a file as of the last commit.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct State {
    /// The inode number, which detects a replaced file.
    file: u64,
    length: u64,
    #[serde(default)]
    generation: Option<u64>,
    /// The last record of each shard: batch and index.
    #[serde(default)]
    last: BTreeMap<u64, (u64, u64)>,
}

struct Lines {
    path: PathBuf,
    state_path: PathBuf,
    /// The file that receives records: the output file, or its replacement until the next commit.
    file: File,
    /// The path of the replacement, if there is one.
    replacement: Option<PathBuf>,
    state: State,
    waiting: Vec<u8>,
    /// Bytes that were written to `file` since the last commit.
    uncommitted: u64,
    /// Whether there is something to commit.
    changed: bool,
    /// The lock file, held until this value is dropped.
    lock: File,
    lock_path: PathBuf,
}

impl JsonLines {
    /// Opens or creates the files and discards uncommitted data.
    pub fn open(folder: &Path, table: Option<&str>, catalog: &Catalog) -> Result<JsonLines> {
        make_folder(folder)?;
        let mut files = Vec::new();
        for stream in &catalog.streams {
            if let Mode::Latest { .. } = stream.mode {
                return Err(Failure::config(format!(
                    "files of JSON lines keep every record, so the stream {stream} cannot be written with append_dedup; choose append"
                )));
            }
            let name = match (&stream.namespace, table) {
                (_, Some(table)) => table.to_owned(),
                (Some(namespace), None) => format!("{namespace}.{}", stream.name),
                (None, None) => stream.name.clone(),
            };
            files.push(Lines::open(folder, &file_name(&name), stream.older)?);
        }
        Ok(JsonLines { files })
    }
}

impl Store for JsonLines {
    fn write(&mut self, stream: usize, record: &str) -> Result<()> {
        self.files.get_mut(stream).map_or(Ok(()), |lines| lines.write(record))
    }

    fn commit(&mut self) -> Result<()> {
        self.files.iter_mut().try_for_each(Lines::commit)
    }

    fn replaces(&self, stream: usize) -> bool {
        self.files.get(stream).is_some_and(|lines| lines.replacement.is_some())
    }
}

/// Checks that the folder is writable, and creates it if necessary.
pub fn check(folder: &Path) -> Result<()> {
    make_folder(folder)?;
    let probe = folder.join(format!(".hstream-check-{}", std::process::id()));
    let written = fs::write(&probe, "\n").and_then(|()| fs::remove_file(&probe));
    written.map_err(|error| Failure::file(&format!("write to the folder {}", folder.display()), &error))
}

fn make_folder(folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)
        .map_err(|error| Failure::file(&format!("create the folder {}", folder.display()), &error))
}

/// Converts a stream name to a file name that is not hidden and cannot escape the folder.
fn file_name(stream: &str) -> String {
    let safe = stream.replace(['/', '\0'], "_");
    let safe = if safe.starts_with('.') { format!("_{safe}") } else { safe };
    if safe == stream {
        fit_to_limit(stream, MAX_NAME).into_owned()
    } else {
        format!("{}{}", fit_to_limit(&safe, MAX_NAME - 9), &with_checksum(stream, 9))
    }
}

impl Lines {
    fn open(folder: &Path, name: &str, older: EarlierRecords) -> Result<Lines> {
        let path = folder.join(format!("{name}.jsonl"));
        let beside = |end: &str| folder.join(format!(".{name}.jsonl.{end}"));
        let state_path = beside("state");
        let new_path = beside("new");
        let lock_path = beside("lock");
        let lock = lock(&lock_path)?;
        let fail = |error: io::Error| failure(&path, &format!("open {}", path.display()), &error);

        let mut state = read_state(&state_path)?;
        let number = |path: &Path| fs::metadata(path).map(|data| data.ino()).ok();
        if state.file != 0 && number(&new_path) == Some(state.file) {
            // The commit succeeded, but the process died before the rename.
            fs::rename(&new_path, &path).map_err(fail)?;
        }
        let mut file = open_for_appending(&path).map_err(fail)?;
        let data = file.metadata().map_err(fail)?;
        if state.file == data.ino() && data.len() >= state.length {
            file.set_len(state.length).map_err(fail)?;
        } else {
            // The file is foreign or was truncated. Keep its contents, and assume nothing about its
            // records.
            state = State { file: data.ino(), ..State::default() };
        }
        state.length = end_last_line(&mut file).map_err(fail)?;
        let replace = match older {
            EarlierRecords::Stay => false,
            EarlierRecords::Go => state.length > 0,
            EarlierRecords::GoWith(generation) => {
                let known = state.generation == Some(generation);
                if state.length == 0 {
                    state.generation = Some(generation);
                }
                !known && state.length > 0
            }
        };
        file.sync_all().map_err(fail)?;
        let mut lines = Lines {
            path,
            state_path,
            file,
            replacement: None,
            state,
            waiting: Vec::new(),
            uncommitted: 0,
            changed: false,
            lock,
            lock_path,
        };
        // Save before the first record. Otherwise, after a crash, uncommitted records would look
        // committed.
        lines.save(&lines.state)?;
        if replace {
            let fail = |error: io::Error| Failure::file(&format!("create {}", new_path.display()), &error);
            lines.file = open_for_appending(&new_path).map_err(fail)?;
            lines.file.set_len(0).map_err(fail)?;
            lines.replacement = Some(new_path);
            let generation =
                if let EarlierRecords::GoWith(generation) = older { Some(generation) } else { None };
            lines.state = State { generation, ..State::default() };
            lines.changed = true;
        } else if let Err(error) = fs::remove_file(&new_path)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(Failure::file(&format!("remove {}", new_path.display()), &error));
        }
        Ok(lines)
    }

    fn write(&mut self, record: &str) -> Result<()> {
        if let Some((shard, record)) = record_id(record)? {
            if self.state.last.get(&shard).is_some_and(|last| *last >= record) {
                return Ok(());
            }
            self.state.last.insert(shard, record);
        }
        self.changed = true;
        self.waiting.extend_from_slice(record.as_bytes());
        self.waiting.push(b'\n');
        if self.waiting.len() > MAX_BUFFERED_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        self.follow_path()?;
        self.file.write_all(&self.waiting).map_err(|error| self.fail(&error))?;
        self.uncommitted += self.waiting.len() as u64;
        self.waiting.clear();
        Ok(())
    }

    /// Returns whether the output file is still at its path, with everything that was written to it.
    fn is_in_place(&self) -> Result<bool> {
        let length = self.file.metadata().and_then(|file| FileId::of(&file).length_at(&self.path));
        let length = length.map_err(|error| self.fail(&error))?;
        // The rename of a replacement takes over the path in any case.
        Ok(self.replacement.is_some()
            || length.is_some_and(|length| length >= self.state.length + self.uncommitted))
    }

    /// Continues in the file that is at the path now, if the open one was moved, deleted or truncated.
    /// Uncommitted records move to that file.
    fn follow_path(&mut self) -> Result<()> {
        if self.is_in_place()? {
            return Ok(());
        }
        self.path.parent().map_or(Ok(()), make_folder)?;
        let path = self.path.clone();
        let fail = |error: io::Error| failure(&path, &format!("open {} again", path.display()), &error);
        let held = FileId::of(&self.lock.metadata().map_err(fail)?);
        if held.length_at(&self.lock_path).map_err(fail)?.is_none() {
            self.lock = lock(&self.lock_path)?;
        }
        let committed = self.state.length;
        let is_whole = self.file.metadata().map_err(fail)?.len() >= committed + self.uncommitted;
        let mut new = open_for_appending(&self.path).map_err(fail)?;
        self.state.length = end_last_line(&mut new).map_err(fail)?;
        self.state.file = new.metadata().map_err(fail)?.ino();
        new.sync_all().map_err(fail)?;
        // `last` includes uncommitted records, which must not count as stored after a crash.
        self.save(&State { last: BTreeMap::new(), ..self.state })?;
        let mut old = std::mem::replace(&mut self.file, new);
        match (self.uncommitted, is_whole) {
            (0, _) => Ok(()),
            (_, true) => {
                old.seek(SeekFrom::Start(committed)).map_err(fail)?;
                self.uncommitted = io::copy(&mut old, &mut self.file).map_err(fail)?;
                old.set_len(committed).map_err(fail)
            }
            (_, false) => Err(changed_meanwhile(&self.path)),
        }
    }

    fn commit(&mut self) -> Result<()> {
        if !self.changed {
            return Ok(());
        }
        self.flush()?;
        self.file.sync_data().map_err(|error| self.fail(&error))?;
        // A sync can take long enough for an archiver to read and delete the file.
        if !self.is_in_place()? {
            self.follow_path()?;
            self.file.sync_data().map_err(|error| self.fail(&error))?;
            if !self.is_in_place()? {
                return Err(changed_meanwhile(&self.path));
            }
        }
        let data = self.file.metadata().map_err(|error| self.fail(&error))?;
        (self.state.file, self.state.length, self.uncommitted) = (data.ino(), data.len(), 0);
        self.save(&self.state)?;
        if let Some(new) = self.replacement.take() {
            fs::rename(&new, &self.path).map_err(|error| self.fail(&error))?;
            sync_folder(&self.path).map_err(|error| self.fail(&error))?;
        }
        self.changed = false;
        Ok(())
    }

    /// Writes the state file atomically.
    fn save(&self, state: &State) -> Result<()> {
        let new = self.state_path.with_extension("state-new");
        let save = || {
            let mut file = File::create(&new)?;
            serde_json::to_writer(&mut file, state)?;
            file.sync_all()?;
            fs::rename(&new, &self.state_path)?;
            sync_folder(&self.state_path)
        };
        save().map_err(|error| failure(&self.path, &format!("write {}", self.state_path.display()), &error))
    }

    fn fail(&self, error: &io::Error) -> Failure {
        failure(&self.path, &format!("write {}", self.path.display()), error)
    }
}

fn changed_meanwhile(path: &Path) -> Failure {
    Failure::transient(format!(
        "another program truncated or moved {} during a write; the next attempt resumes from the last commit",
        path.display()
    ))
}

/// Converts an error with the files of `path`. The run has created their folder, so it is missing only after a move.
fn failure(path: &Path, what: &str, error: &io::Error) -> Failure {
    if error.kind() == io::ErrorKind::NotFound { changed_meanwhile(path) } else { Failure::file(what, error) }
}

/// Syncs the parent folder, which makes a rename durable.
fn sync_folder(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

/// Takes an exclusive lock, because two writers would corrupt the file.
fn lock(path: &Path) -> Result<File> {
    let fail = |error: io::Error| failure(path, &format!("lock {}", path.display()), &error);
    let file = File::options().write(true).create(true).truncate(false).open(path).map_err(fail)?;
    let end = Instant::now() + LOCK_TIMEOUT;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::Error(error)) => return Err(fail(error)),
            Err(TryLockError::WouldBlock) if Instant::now() > end => {
                return Err(Failure::transient(format!(
                    "another process writes to the file of {}; end it first",
                    path.display()
                )));
            }
            Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(50)),
        }
    }
}

fn read_state(path: &Path) -> Result<State> {
    let doing = format!("read {}", path.display());
    match fs::read(path) {
        Ok(text) => serde_json::from_slice(&text).map_err(|_| {
            Failure::config(format!(
                "cannot {doing}: it is damaged; remove it, and records may be there twice"
            ))
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(State::default()),
        Err(error) => Err(Failure::file(&doing, &error)),
    }
}

fn open_for_appending(path: &Path) -> io::Result<File> {
    File::options().read(true).append(true).create(true).open(path)
}

/// Terminates an incomplete last line, and returns the length of the file.
fn end_last_line(file: &mut File) -> io::Result<u64> {
    if file.metadata()?.len() > 0 {
        file.seek(SeekFrom::End(-1))?;
        let mut last = [0];
        file.read_exact(&mut last)?;
        if last != *b"\n" {
            file.write_all(b"\n")?;
        }
    }
    Ok(file.metadata()?.len())
}

/// Returns the shard, batch and index of a record from HStream.
fn record_id(record: &str) -> Result<Option<(u64, (u64, u64))>> {
    let mut id = None;
    json::members(record, |name, value| {
        if name == RECORD_ID {
            id = Some(value);
        }
    })
    .map_err(|_| Failure::system("a record is not a JSON object"))?;
    let parse = |id: &str| {
        let mut parts = id.trim_matches('"').split('-').map(|part| part.parse::<u64>().ok());
        let id = (parts.next()??, (parts.next()??, parts.next()??));
        parts.next().is_none().then_some(id)
    };
    Ok(id.and_then(parse))
}
