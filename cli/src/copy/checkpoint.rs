//! Saves the position of a copy in a file.

use anyhow::{Context as _, Result};
use hstreamdb::{ReadFrom, RecordId, StreamPosition};
use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Interval between saves. A killed copy repeats the records since the last save.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Checkpoint {
    file: Option<PathBuf>,
    position: Option<StreamPosition>,
    saved: Instant,
}

impl Checkpoint {
    /// # Errors
    /// The file exists but does not contain a position.
    pub fn open(file: Option<PathBuf>) -> Result<Self> {
        let text = match file.as_ref().map(fs::read_to_string) {
            Some(Err(error)) if error.kind() == ErrorKind::NotFound => None,
            other => other.transpose().with_context(|| format!("cannot read {}", shown(&file)))?,
        };
        let position = text.map(|text| text.trim().parse::<StreamPosition>()).transpose();
        let position = position
            .with_context(|| format!("{} is not a checkpoint file of `hstream copy`", shown(&file)))?;
        Ok(Checkpoint { file, position, saved: Instant::now() })
    }

    /// The position at which an earlier run ended.
    pub fn read(&self) -> Option<ReadFrom> {
        self.position.as_ref().map(ReadFrom::from)
    }

    pub fn begin(&mut self, position: StreamPosition) {
        self.position = Some(position);
    }

    /// Records that everything up to this record is stored.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn advance(&mut self, record: RecordId) -> Result<()> {
        if let Some(position) = &mut self.position {
            position.advance(record);
        }
        if self.saved.elapsed() >= SAVE_INTERVAL { self.save() } else { Ok(()) }
    }

    /// Saves the position atomically.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(&mut self) -> Result<()> {
        self.saved = Instant::now();
        let (Some(path), Some(position)) = (&self.file, &self.position) else {
            return Ok(());
        };
        let mut new = path.clone().into_os_string();
        new.push(".new");
        let written = fs::File::create(&new).and_then(|mut file| {
            writeln!(file, "{position}")?;
            file.sync_all()
        });
        written
            .and_then(|()| fs::rename(&new, path))
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

fn shown(file: &Option<PathBuf>) -> String {
    file.as_ref().map(|path| path.display().to_string()).unwrap_or_default()
}
