//! Divides a snapshot into parts, so that a later run can continue it (decision 0100).

use crate::{catalog::StreamName, emitter::Emitter};
use hstream_airbyte::{failure::Result, output};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

const SUBJECT: &str = "snapshot without parts";
/// No part starts at a longer key, because every state would have it.
const MAX_KEY_BYTES: usize = 8 << 10;

/// The start of the newest part. The stream has all rows before it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Bookmark {
    id: u64,
    fingerprint: String,
    pub key: Vec<String>,
}

/// The parts of one snapshot.
#[derive(Debug)]
pub struct Parts {
    id: u64,
    /// A hash of everything that must stay the same between parts.
    fingerprint: String,
    part_rows: u64,
    /// The number of rows in the current part.
    rows: u64,
    /// See [`Emitter::open_snapshots`].
    open: Vec<u64>,
}

impl Parts {
    /// `description` must change with the table's columns and with the order of its keys.
    pub fn new(part_rows: u64, description: &str, emitter: &Emitter) -> Parts {
        let hash = xxh3_64(format!("{}\0{description}", emitter.timeline_id()).as_bytes());
        // Every JSON parser keeps 53 bits.
        Parts {
            id: rand::random::<u64>() >> 11,
            fingerprint: format!("{hash:x}"),
            part_rows,
            rows: 0,
            open: emitter.open_snapshots(),
        }
    }

    /// Returns whether the table is unchanged, and the stream still ends within the bookmark's snapshot.
    pub fn can_continue(&self, bookmark: &Bookmark) -> bool {
        self.fingerprint == bookmark.fingerprint && self.open.contains(&bookmark.id)
    }

    /// Announces the rows from `bookmark` on.
    pub fn resume(&mut self, bookmark: &Bookmark, stream: &StreamName, emitter: &mut Emitter) -> Result<()> {
        self.id = bookmark.id;
        output::log("INFO", &format!("the snapshot of {stream} continues after its last saved part"))?;
        emitter.snapshot_part(stream, Some(self.id))
    }

    /// Call it before each row. If that starts a part, it returns the bookmark to save.
    pub fn before_row(
        &mut self,
        stream: &StreamName,
        emitter: &mut Emitter,
        key: impl FnOnce() -> Option<Vec<String>>,
    ) -> Result<Option<Bookmark>> {
        self.rows += 1;
        let fits = |key: &Vec<String>| key.iter().map(String::len).sum::<usize>() <= MAX_KEY_BYTES;
        let Some(key) = (self.rows > self.part_rows).then(key).flatten().filter(fits) else {
            return Ok(None);
        };
        self.rows = 1;
        emitter.snapshot_part(stream, Some(self.id))?;
        Ok(Some(Bookmark { id: self.id, fingerprint: self.fingerprint.clone(), key }))
    }
}

/// A warning that a snapshot lacks the parts that the settings ask for. Dropping it ends the warning.
#[derive(Debug)]
pub struct Undivided(());

impl Undivided {
    pub fn warn(stream: &StreamName, cause: &str) -> Result<Undivided> {
        let text = format!(
            "despite \"snapshot_part_rows\", the snapshot of {stream} starts again if it is interrupted, because {cause}"
        );
        output::warn(SUBJECT, &text).map(Undivided)
    }
}

impl Drop for Undivided {
    fn drop(&mut self) {
        // If the output is closed, the next message ends the run.
        drop(output::resolved(SUBJECT, "the snapshot without parts has ended"));
    }
}
