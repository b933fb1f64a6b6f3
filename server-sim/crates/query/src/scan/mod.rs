//! Scans, which feed stored records to a [`FiniteQuery`].
//!
//! Three stages overlap: a task reads batches from the store, a second one decompresses them, and the query computes.
//! Short queues connect the stages, so a scan stops reading when its rows are not taken.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `span` | Selects the batches of a shard that a query needs |
//! | `key_placement` | Remembers which batches hold only keys of their own shard |
//! | `merge` | Reads shards in order of append time |
//! | `read_ahead` | Runs the first two stages |
//! | `paging` | Runs the steps of a view read |
//! | `threads` | Limits the CPUs of all scans |

mod key_placement;
mod merge;
pub(crate) mod paging;
pub(crate) mod read_ahead;
mod span;
#[cfg(test)]
mod tests;
pub(crate) mod threads;

pub use key_placement::KeyPlacement;
pub use read_ahead::{ReadAhead, ScanInput};
pub use span::{ShardSpan, StreamShard};

use crate::compute::step_cancelled;
use crate::engine::{FiniteQuery, Rows, SqlError};
use crate::failure::Failure;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};
use threads::run_step;

/// A step returns its permit after about this time, so that scans take turns and a cancelled one stops soon.
const MAX_STEP_TIME: Duration = Duration::from_millis(20);

/// A running [`FiniteQuery`].
pub struct Scan {
    /// `None` during a step, and after a failure.
    query: Option<Box<dyn FiniteQuery>>,
    needs_input: bool,
    /// The number of records that never reached the query, and the last message, by reason.
    skipped: BTreeMap<&'static str, (u64, String)>,
    has_late_trim: bool,
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("needs_input", &self.needs_input).finish_non_exhaustive()
    }
}

impl Scan {
    /// Starts a query. The first step takes no input.
    pub fn new(query: Box<dyn FiniteQuery>) -> Scan {
        Scan { query: Some(query), needs_input: false, skipped: BTreeMap::new(), has_late_trim: false }
    }

    /// Returns the query.
    ///
    /// # Errors
    /// An earlier step has failed or was cancelled.
    pub fn query(&self) -> Result<&dyn FiniteQuery, Failure> {
        self.query.as_deref().ok_or_else(step_cancelled)
    }

    /// Returns whether the query has no rows left from its earlier input. Only then does a step take input.
    pub fn needs_input(&self) -> bool {
        self.needs_input
    }

    /// Returns the records that were unreadable or gone, as the reason, their number and the last message. The number
    /// of records that were gone is unknown, and given as 0.
    pub fn skipped(&self) -> impl Iterator<Item = (&'static str, u64, &str)> {
        self.skipped.iter().map(|(reason, (records, why))| (*reason, *records, why.as_str()))
    }

    /// Whether trimmed records follow some that were read. A store may notice an earlier expiry only when it
    /// is read.
    pub fn has_late_trim(&self) -> bool {
        self.has_late_trim
    }

    /// Pushes the input, and takes rows up to about `max_bytes`.
    ///
    /// # Errors
    /// [`Failure::Engine`]. The query is lost in that case.
    pub async fn step(&mut self, mut input: ScanInput, max_bytes: usize) -> Result<Vec<Bytes>, Failure> {
        self.has_late_trim |= input.has_late_trim;
        for (reason, records, why) in input.skipped.drain(..) {
            let entry = self.skipped.entry(reason).or_default();
            *entry = (entry.0 + records, why);
        }
        let mut query = self.query.take().ok_or_else(step_cancelled)?;
        let step = move || {
            let (rows, needs_input) = step(&mut *query, &input, max_bytes)?;
            Ok::<_, SqlError>((query, rows, needs_input))
        };
        let (query, rows, needs_input) = run_step(step).await??;
        (self.query, self.needs_input) = (Some(query), needs_input);
        Ok(rows)
    }
}

impl Drop for Scan {
    fn drop(&mut self) {
        // Freeing a large state takes too long for a thread that also serves appends.
        if let (Some(query), Ok(runtime)) = (self.query.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn_blocking(move || drop(query));
        }
    }
}

/// Returns the rows, and whether the query needs more input.
fn step(
    query: &mut dyn FiniteQuery,
    input: &ScanInput,
    max_bytes: usize,
) -> Result<(Vec<Bytes>, bool), SqlError> {
    let began = Instant::now();
    let batches: Vec<Rows<'_>> = input.batches.iter().map(read_ahead::Batch::rows).collect();
    if !batches.is_empty() {
        query.push(&batches, input.watermark_ms)?;
    }
    input.ended.into_iter().for_each(|source| query.end_source(source));
    let mut rows = Vec::new();
    let mut bytes = 0;
    while let Some(page) = query.next_page(max_bytes - bytes)? {
        bytes += page.iter().map(Bytes::len).sum::<usize>();
        rows.extend(page);
        if bytes >= max_bytes || began.elapsed() >= MAX_STEP_TIME {
            return Ok((rows, false));
        }
    }
    Ok((rows, true))
}
