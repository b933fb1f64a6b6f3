//! Writes records to JSON Lines files, one per stream.
//!
//! Files have no transactions, so a state file such as `.users.jsonl.state` records the length at
//! the last commit. Each start truncates the file to that length, which removes uncommitted records
//! and partial lines.
//!
//! If the confirmation of a commit is lost, the runtime resends its records. Records from HStream
//! are deduplicated, because their ids increase within a shard and the state file has the last id
//! of each shard. Other records may then be duplicated.

use crate::{
    catalog::{Catalog, EarlierRecords, Mode, RECORD_ID},
    failure::{Failure, Result},
    json,
    name::{fit_to_limit, with_checksum},
    write::Store,
};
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
    /// Whether there is something to commit.
    changed: bool,
    /// The lock file, held until this value is dropped.
    _lock: File,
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
        let (state_path, new_path) = (beside("state"), beside("new"));
        let lock = lock(&beside("lock"))?;
        let fail = |error: io::Error| Failure::file(&format!("open {}", path.display()), &error);

        let mut state = read_state(&state_path)?;
        let number = |path: &Path| fs::metadata(path).map(|data| data.ino()).ok();
        if state.file != 0 && number(&new_path) == Some(state.file) {
            // The commit succeeded, but the process died before the rename.
            fs::rename(&new_path, &path).map_err(fail)?;
        }
        let mut file = File::options().read(true).append(true).create(true).open(&path).map_err(fail)?;
        let data = file.metadata().map_err(fail)?;
        if state.file == data.ino() && data.len() >= state.length {
            file.set_len(state.length).map_err(fail)?;
        } else {
            // The file is foreign or was truncated. Keep its contents, and assume nothing about its
            // records.
            state = State { file: data.ino(), length: data.len(), ..State::default() };
            if ends_within_a_line(&mut file).map_err(fail)? {
                file.write_all(b"\n").map_err(fail)?;
                state.length += 1;
            }
        }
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
            changed: false,
            _lock: lock,
        };
        // Save before the first record. Otherwise, after a crash, uncommitted records would look
        // committed.
        lines.save()?;
        if replace {
            let fail = |error: io::Error| Failure::file(&format!("create {}", new_path.display()), &error);
            lines.file = File::options().append(true).create(true).open(&new_path).map_err(fail)?;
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
        self.file.write_all(&self.waiting).map_err(|error| self.fail(&error))?;
        self.waiting.clear();
        Ok(())
    }

    fn commit(&mut self) -> Result<()> {
        if !self.changed {
            return Ok(());
        }
        self.flush()?;
        self.file.sync_data().map_err(|error| self.fail(&error))?;
        let data = self.file.metadata().map_err(|error| self.fail(&error))?;
        (self.state.file, self.state.length) = (data.ino(), data.len());
        self.save()?;
        if let Some(new) = self.replacement.take() {
            fs::rename(&new, &self.path).map_err(|error| self.fail(&error))?;
            sync_folder(&self.path).map_err(|error| self.fail(&error))?;
        }
        self.changed = false;
        Ok(())
    }

    /// Writes the state file atomically.
    fn save(&self) -> Result<()> {
        let new = self.state_path.with_extension("state-new");
        let save = || {
            let mut file = File::create(&new)?;
            serde_json::to_writer(&mut file, &self.state)?;
            file.sync_all()?;
            fs::rename(&new, &self.state_path)?;
            sync_folder(&self.state_path)
        };
        save().map_err(|error| Failure::file(&format!("write {}", self.state_path.display()), &error))
    }

    fn fail(&self, error: &io::Error) -> Failure {
        Failure::file(&format!("write {}", self.path.display()), error)
    }
}

/// Syncs the parent folder, which makes a rename durable.
fn sync_folder(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

/// Takes an exclusive lock, because two writers would corrupt the file.
fn lock(path: &Path) -> Result<File> {
    let fail = |error: io::Error| Failure::file(&format!("lock {}", path.display()), &error);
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

fn ends_within_a_line(file: &mut File) -> io::Result<bool> {
    if file.metadata()?.len() == 0 {
        return Ok(false);
    }
    file.seek(SeekFrom::End(-1))?;
    let mut last = [0];
    file.read_exact(&mut last)?;
    Ok(last != *b"\n")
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
