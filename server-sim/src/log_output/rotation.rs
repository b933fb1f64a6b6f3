//! A log file with size-based rotation: `name` is the current file and `name.1` the previous one.

use crate::config::LogFile;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::PathBuf;

#[derive(Debug)]
pub(super) struct RotatingFile {
    settings: LogFile,
    file: File,
    bytes: u64,
}

impl RotatingFile {
    /// Opens the current file for appending, and creates it if necessary.
    pub(super) fn open(settings: &LogFile) -> io::Result<Self> {
        if let Some(folder) = settings.path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
            fs::create_dir_all(folder)?;
        }
        // Audit lines quote the literals of statements.
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(&settings.path)?;
        let bytes = file.metadata()?.len();
        Ok(RotatingFile { settings: settings.clone(), file, bytes })
    }

    /// Opens the path again if another program, such as logrotate, has moved, deleted or truncated the file.
    fn follow_path(&mut self) -> io::Result<()> {
        let open = self.file.metadata()?;
        match fs::metadata(&self.settings.path) {
            Ok(found) if (found.dev(), found.ino()) == (open.dev(), open.ino()) => self.bytes = found.len(),
            _ => *self = RotatingFile::open(&self.settings)?,
        }
        Ok(())
    }

    fn numbered(&self, number: u32) -> PathBuf {
        let mut name = self.settings.path.clone().into_os_string();
        name.push(format!(".{number}"));
        name.into()
    }

    fn rotate(&mut self) -> io::Result<()> {
        for number in (1..self.settings.files).rev() {
            let from = if number == 1 { self.settings.path.clone() } else { self.numbered(number - 1) };
            match fs::rename(from, self.numbered(number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        if self.settings.files == 1 {
            fs::remove_file(&self.settings.path)?;
        }
        *self = RotatingFile::open(&self.settings)?;
        Ok(())
    }
}

/// Each write is one line and lands in one file.
impl Write for RotatingFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // If the path cannot be opened, the open file is the only place for the line.
        let _ = self.follow_path();
        if self.bytes > 0 && self.bytes.saturating_add(line.len() as u64) > self.settings.max_bytes {
            // If rotation fails, keep appending rather than lose lines.
            let _ = self.rotate();
        }
        self.file.write_all(line)?;
        self.bytes = self.bytes.saturating_add(line.len() as u64);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(dir: &tempfile::TempDir, files: u32) -> LogFile {
        LogFile { path: dir.path().join("logs/server.log"), max_bytes: 10, files }
    }

    fn content(settings: &LogFile, suffix: &str) -> Option<String> {
        fs::read_to_string(format!("{}{suffix}", settings.path.display())).ok()
    }

    #[test]
    fn full_files_are_rotated_and_the_oldest_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let settings = settings(&dir, 3);
        let mut log = RotatingFile::open(&settings).unwrap();
        for line in ["one\n", "two\n", "three\n", "four\n", "a line longer than a file\n", "six\n"] {
            log.write_all(line.as_bytes()).unwrap();
        }
        assert_eq!(content(&settings, "").as_deref(), Some("six\n"));
        assert_eq!(content(&settings, ".1").as_deref(), Some("a line longer than a file\n"));
        assert_eq!(content(&settings, ".2").as_deref(), Some("four\n"));
        assert_eq!(content(&settings, ".3"), None);
        assert_eq!(fs::metadata(&settings.path).unwrap().mode() & 0o777, 0o600);
        drop(log);
        let mut log = RotatingFile::open(&settings).unwrap();
        log.write_all(b"7\n").unwrap();
        assert_eq!(content(&settings, "").as_deref(), Some("six\n7\n"), "a restart goes on with the newest");
    }

    #[test]
    fn externally_removed_or_truncated_file_is_restarted() {
        let dir = tempfile::tempdir().unwrap();
        let settings = settings(&dir, 2);
        let mut log = RotatingFile::open(&settings).unwrap();
        log.write_all(b"1\n").unwrap();
        fs::remove_file(&settings.path).unwrap();
        log.write_all(b"234567\n").unwrap();
        assert_eq!(content(&settings, "").as_deref(), Some("234567\n"));
        fs::write(&settings.path, "").unwrap();
        log.write_all(b"890123\n").unwrap();
        assert_eq!((content(&settings, "").as_deref(), content(&settings, ".1")), (Some("890123\n"), None));
    }

    #[test]
    fn single_file_is_truncated_when_full() {
        let dir = tempfile::tempdir().unwrap();
        let settings = settings(&dir, 1);
        let mut log = RotatingFile::open(&settings).unwrap();
        for line in ["12345678\n", "new\n"] {
            log.write_all(line.as_bytes()).unwrap();
        }
        assert_eq!(content(&settings, "").as_deref(), Some("new\n"));
        assert_eq!(content(&settings, ".1"), None);
    }

    #[test]
    fn failed_rotation_loses_no_line() {
        let dir = tempfile::tempdir().unwrap();
        let settings = settings(&dir, 2);
        let mut log = RotatingFile::open(&settings).unwrap();
        // A non-empty folder occupies the name of the rotated file.
        fs::create_dir_all(settings.path.with_file_name("server.log.1/x")).unwrap();
        for line in ["12345678\n", "more\n"] {
            log.write_all(line.as_bytes()).unwrap();
        }
        assert_eq!(content(&settings, "").as_deref(), Some("12345678\nmore\n"));
    }
}
