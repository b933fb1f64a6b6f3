//! The files of a log. Each is named by the number of its first line, so a page is found without reading what is before it.

use super::text::{Text, without_end};
use chrono::{DateTime, Utc};
use std::fmt::Write as _;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use tracing::Level;

/// Bytes of a file. A page costs reading one or two of them.
pub(super) const MAX_FILE_BYTES: u64 = 256 << 10;
/// Files that are kept.
pub(super) const MAX_FILES: usize = 32;
/// Longest line in bytes; the rest is left out.
const MAX_LINE: usize = 8 << 10;
/// Most bytes of a page.
const MAX_PAGE_BYTES: usize = 1 << 20;

/// Writes the log.
#[derive(Debug)]
pub(super) struct Files {
    folder: PathBuf,
    newest: Option<Newest>,
    /// Number of the next line.
    next: u64,
    /// Lines that could not be written and have not been told of.
    lost: u64,
}

#[derive(Debug)]
struct Newest {
    file: File,
    bytes: u64,
}

impl Files {
    /// Goes on behind the last line that is there.
    pub fn open(folder: PathBuf) -> io::Result<Files> {
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let mut files = Files { newest: None, next: 1, lost: 0, folder };
        if let Some(first) = first_lines(&files.folder)?.pop() {
            let content = fs::read(path(&files.folder, first))?;
            // A server that was killed may have left half a line.
            let bytes = content.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1) as u64;
            let file = OpenOptions::new().append(true).open(path(&files.folder, first))?;
            file.set_len(bytes)?;
            files.next = first + content.iter().filter(|byte| **byte == b'\n').count() as u64;
            files.newest = Some(Newest { file, bytes });
        }
        Ok(files)
    }

    /// Writes texts, and how many were lost behind them.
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

    /// Adds lines to the newest file, which is no longer the newest once it is full.
    fn try_put(&mut self, block: &Block) -> io::Result<()> {
        let newest = match &mut self.newest {
            Some(newest) => newest,
            None => {
                let path = path(&self.folder, self.next);
                let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
                // What is there was refused half-way.
                file.set_len(0)?;
                let files = first_lines(&self.folder)?;
                for first in files.iter().take(files.len().saturating_sub(MAX_FILES)) {
                    fs::remove_file(self::path(&self.folder, *first))?;
                }
                self.newest.insert(Newest { file, bytes: 0 })
            }
        };
        if let Err(error) = newest.file.write_all(block.text.as_bytes()) {
            // Half a line would shift the numbers of all behind it.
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

/// Lines as they stand in a file.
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
        // Writing to a text does not fail.
        let _ = write!(self.text, "{time} {level} ");
        // Others read this on their terminals, which would obey.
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

/// The numbers of the first lines of all files, in order.
fn first_lines(folder: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        numbers.extend(name.to_str().and_then(|name| name.strip_suffix(".log")?.parse::<u64>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// [`TaskLog::read`](super::TaskLog::read).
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
            // It was the oldest and has just been removed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return read(folder, begin, count),
            content => content?,
        };
        let skipped = usize::try_from(begin.saturating_sub(*first)).unwrap_or(usize::MAX);
        for line in content.split_inclusive(|byte| *byte == b'\n').skip(skipped) {
            // The last one may be half written.
            if left == 0 || page.len() + line.len() > MAX_PAGE_BYTES || !line.ends_with(b"\n") {
                return Ok(page);
            }
            page.push_str(&String::from_utf8_lossy(line));
            left -= 1;
        }
    }
    Ok(page)
}
