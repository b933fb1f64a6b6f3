//! The files of a task log.
//!
//! Each file is named after the number of its first line, so a page can be found without reading
//! earlier files.

use super::text::{Text, without_end};
use chrono::{DateTime, Utc};
use std::fmt::Write as _;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use tracing::Level;

/// Size at which a file is rotated. Reading a page takes one or two files.
pub(super) const MAX_FILE_BYTES: u64 = 256 << 10;
/// Number of files kept.
pub(super) const MAX_FILES: usize = 32;
/// Longer lines are truncated.
const MAX_LINE: usize = 8 << 10;
/// Maximum size of a page.
const MAX_PAGE_BYTES: usize = 1 << 20;

/// Writes the log.
#[derive(Debug)]
pub(super) struct Files {
    folder: PathBuf,
    newest: Option<Newest>,
    /// Number of the next line.
    next: u64,
    /// Number of dropped lines that have not been reported yet.
    lost: u64,
}

#[derive(Debug)]
struct Newest {
    file: File,
    path: PathBuf,
    bytes: u64,
}

impl Newest {
    /// Whether another program has moved, deleted or truncated the file.
    fn is_displaced(&self) -> bool {
        fs::metadata(&self.path)
            .map_or_else(|error| error.kind() == io::ErrorKind::NotFound, |found| found.len() < self.bytes)
    }
}

impl Files {
    /// Opens the log and continues after its last line.
    pub fn open(folder: PathBuf) -> io::Result<Files> {
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let mut files = Files { newest: None, next: 1, lost: 0, folder };
        if let Some(first) = first_lines(&files.folder)?.pop() {
            let content = fs::read(path(&files.folder, first))?;
            // A killed server may have left a partial line.
            let bytes = content.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1) as u64;
            let file = OpenOptions::new().append(true).open(path(&files.folder, first))?;
            file.set_len(bytes)?;
            files.next = first + content.iter().filter(|byte| **byte == b'\n').count() as u64;
            files.newest = Some(Newest { file, path: path(&files.folder, first), bytes });
        }
        Ok(files)
    }

    /// Writes `texts`, followed by a warning if `lost` or earlier lines were dropped.
    pub fn write(&mut self, texts: &[Text], lost: u64) {
        let mut block = Block::default();
        for text in texts {
            block.add(text);
            if self.newest.as_ref().map_or(0, |newest| newest.bytes) + block.text.len() as u64
                >= MAX_FILE_BYTES
            {
                self.put(std::mem::take(&mut block));
            }
        }
        if block.lines > 0 {
            self.put(block);
        }
        self.lost += lost;
        if self.lost > 0 {
            let mut note = Block::default();
            let text =
                format!("{} lines are missing here: they came faster than the disk took them", self.lost);
            note.line(&stamp(SystemTime::now()), Level::WARN, &text);
            if self.try_put(&note).is_ok() {
                self.lost = 0;
            }
        }
    }

    fn put(&mut self, block: Block) {
        if let Err(error) = self.try_put(&block) {
            if self.lost == 0 {
                tracing::warn!(folder = %self.folder.display(), %error, "the log of a connector cannot be written");
            }
            self.lost += block.lines;
        }
    }

    /// Appends lines to the newest file, and rotates it once it is full.
    fn try_put(&mut self, block: &Block) -> io::Result<()> {
        self.newest.take_if(|newest| newest.is_displaced());
        let newest = match &mut self.newest {
            Some(newest) => newest,
            None => {
                let path = path(&self.folder, self.next);
                let file = OpenOptions::new().create(true).append(true).mode(0o600).open(&path)?;
                // Discard the remains of a failed write.
                file.set_len(0)?;
                let files = first_lines(&self.folder)?;
                for first in files.iter().take(files.len().saturating_sub(MAX_FILES)) {
                    fs::remove_file(self::path(&self.folder, *first))?;
                }
                self.newest.insert(Newest { file, path, bytes: 0 })
            }
        };
        if let Err(error) = newest.file.write_all(block.text.as_bytes()) {
            // A partial line would shift all later line numbers.
            newest.file.set_len(newest.bytes)?;
            return Err(error);
        }
        newest.bytes += block.text.len() as u64;
        self.next += block.lines;
        if newest.bytes >= MAX_FILE_BYTES {
            self.newest = None;
        }
        Ok(())
    }
}

/// Formatted lines, ready to be written.
#[derive(Debug, Default)]
struct Block {
    text: String,
    lines: u64,
}

impl Block {
    fn add(&mut self, text: &Text) {
        let time = stamp(text.time);
        let masked = text.secrets.mask(&text.text);
        let Some(whole) = text.whole else {
            masked.lines().for_each(|line| self.line(&time, text.level, line));
            return;
        };
        without_end(&masked).lines().for_each(|line| self.line(&time, text.level, line));
        self.line(&time, text.level, &format!("[the rest is left out: it had {whole} bytes in all]"));
    }

    fn line(&mut self, time: &str, level: Level, line: &str) {
        let kept = line.get(..line.floor_char_boundary(MAX_LINE)).unwrap_or_default();
        // Writing to a `String` cannot fail.
        let _ = write!(self.text, "{time} {level} ");
        // Escape control characters, which the reader's terminal would interpret.
        for part in kept.split_inclusive(|letter: char| letter.is_control() && letter != '\t') {
            match part.char_indices().next_back() {
                Some((end, letter)) if letter.is_control() && letter != '\t' => {
                    self.text.push_str(part.get(..end).unwrap_or_default());
                    self.text.extend(letter.escape_default());
                }
                _ => self.text.push_str(part),
            }
        }
        if kept.len() < line.len() {
            let _ = write!(self.text, " [and {} bytes]", line.len() - kept.len());
        }
        self.text.push('\n');
        self.lines += 1;
    }
}

fn stamp(time: SystemTime) -> String {
    DateTime::<Utc>::from(time).format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

fn path(folder: &Path, first: u64) -> PathBuf {
    folder.join(format!("{first}.log"))
}

/// Returns the number of the first line of each file, in order.
fn first_lines(folder: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        numbers.extend(name.to_str().and_then(|name| name.strip_suffix(".log")?.parse::<u64>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Implements [`TaskLog::read`](super::TaskLog::read).
pub(super) fn read(folder: &Path, begin: u64, count: u64) -> io::Result<String> {
    let mut page = String::new();
    let files = first_lines(folder)?;
    let Some(oldest) = files.first().filter(|_| begin > 0 && count > 0) else { return Ok(page) };
    if begin < *oldest {
        return Ok(format!("[lines 1 to {} are gone, the oldest line is {oldest}]\n", oldest - 1));
    }
    let from = files.partition_point(|first| *first <= begin).saturating_sub(1);
    let mut left = count;
    for first in files.get(from..).unwrap_or_default() {
        let content = match fs::read(path(folder, *first)) {
            // The oldest file has just been removed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return read(folder, begin, count),
            content => content?,
        };
        let skipped = usize::try_from(begin.saturating_sub(*first)).unwrap_or(usize::MAX);
        for line in content.split_inclusive(|byte| *byte == b'\n').skip(skipped) {
            // The last line may be incomplete.
            if left == 0 || page.len() + line.len() > MAX_PAGE_BYTES || !line.ends_with(b"\n") {
                return Ok(page);
            }
            page.push_str(&String::from_utf8_lossy(line));
            left -= 1;
        }
    }
    Ok(page)
}
