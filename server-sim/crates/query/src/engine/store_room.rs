//! Estimates the space that a statement on a table needs in the store, and refuses one that is unlikely to fit.

use super::cause::Cause;
use super::error::SqlError;
use hstream_store::memory::scaled;
use hstreamdb_proto::api::CompressionType;
use hstreamdb_proto::compression::compress;

/// Journal entries are soon trimmed, so speed matters more than size. The default level took up to two fifths of a
/// query's time.
pub(crate) const JOURNAL_ZSTD_LEVEL: i32 = -5;
/// The part of a truncation that the change log holds at once while its followers keep up: two steps.
const LOG_WINDOW_BYTES: usize = 32 << 20;
/// The first entry of a truncation, and its echo.
const TRUNCATION_BYTES: usize = 16 << 10;
/// The remedies that work for every statement.
pub const MAKE_SPACE: &str = "trim or delete streams, or add space to the store";

/// The bytes that the store can still take from one table.
#[derive(Debug, Clone, Copy)]
pub struct StoreRoom {
    /// For new rows.
    pub growth: usize,
    /// For deleted rows.
    pub deletion: usize,
    /// For a truncation that logs no rows.
    pub truncation: usize,
    /// Whether earlier changes wait for space. Only a truncation may pass them, because it voids them.
    pub has_backlog: bool,
    /// Whether the table writes a change log.
    pub has_log: bool,
    /// Whether its followers let that log be trimmed during a truncation.
    pub log_drains: bool,
}

impl StoreRoom {
    /// A store without a limit.
    pub const UNLIMITED: StoreRoom = StoreRoom {
        growth: usize::MAX,
        deletion: usize::MAX,
        truncation: usize::MAX,
        has_backlog: false,
        has_log: false,
        log_drains: false,
    };

    /// Returns the space for changes whose echoes, and whose old and new rows, have these sizes. The journal has the
    /// new state, and a copy of the echoes and of the log's batches.
    pub fn needed(&self, echo_bytes: usize, changed_bytes: usize) -> usize {
        3 * echo_bytes + if self.has_log { 2 * changed_bytes } else { 0 }
    }

    /// Returns the room after a write.
    #[must_use]
    pub fn after(self, bytes: usize) -> StoreRoom {
        let [growth, deletion, truncation] =
            [self.growth, self.deletion, self.truncation].map(|room| room.saturating_sub(bytes));
        StoreRoom { growth, deletion, truncation, ..self }
    }

    /// Admits changes that need this much space.
    ///
    /// # Errors
    /// [`Cause::Space`].
    pub fn check_rows(&self, needed: usize, only_deletes: bool) -> Result<(), SqlError> {
        if self.has_backlog {
            return Err(Cause::Space.error(format!(
                "the statement was not applied, because the store is full and earlier changes of the table wait: \
                 {MAKE_SPACE}"
            )));
        }
        check(needed, if only_deletes { self.deletion } else { self.growth })
    }

    /// Admits a truncation. `rows` returns the size of all rows, and the content of some of them.
    ///
    /// # Errors
    /// [`Cause::Space`].
    pub fn check_truncation(&self, rows: impl FnOnce() -> (usize, Vec<u8>)) -> Result<(), SqlError> {
        check(TRUNCATION_BYTES, self.truncation)?;
        if !self.has_log || self.growth == usize::MAX {
            return Ok(());
        }
        let (logged, sample) = rows();
        let sampled = sample.len().max(1);
        let packed = compress(CompressionType::Zstd, Some(JOURNAL_ZSTD_LEVEL), sample.into());
        let percent = packed.map_or(100, |packed| (100 * packed.len()).div_ceil(sampled).min(100));
        // The journal keeps its copy of the log's batches until the last row is gone.
        let journalled = logged / 100 * percent;
        let window = scaled(LOG_WINDOW_BYTES);
        match check(journalled + logged, self.deletion) {
            // The reserve stays for the followers then.
            Err(_) if self.log_drains && logged > window => check(journalled + window, self.growth),
            checked => checked,
        }
    }
}

/// Refuses a statement that needs more bytes than the store has.
///
/// # Errors
/// [`Cause::Space`].
pub fn check(needed: usize, room: usize) -> Result<(), SqlError> {
    if needed <= room {
        return Ok(());
    }
    let (unit, name) = if needed < 10 << 20 { (1 << 10, "KiB") } else { (1 << 20, "MiB") };
    Err(Cause::Space.error(format!(
        "the statement was not applied, because the store is too full: it needs about {} {name}, and {} {name} are \
         left; {MAKE_SPACE}",
        needed.div_ceil(unit),
        room / unit,
    )))
}
