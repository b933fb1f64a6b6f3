//! The setting `delete_missing_rows`: after a complete read of a full-refresh stream, appends a deletion for each key
//! that has vanished (decision 0120).
//!
//! The target stream is the only record of the keys. Repeating any step is safe, so a crash can only repeat deletions.
//!
//! | module | job |
//! | --- | --- |
//! | `marks` | the stored positions of the reads |
//! | `comparison` | finds the vanished keys in bounded memory |

mod comparison;
mod marks;

use super::context::SourceContext;
use super::output::Output;
use super::target::{Target, Targets};
use crate::airbyte::{States, Status, StreamName};
use crate::run::{Failure, Run};
use crate::suggestions::list;
use crate::task_log::Level;
use comparison::{Comparison, Outcome};
use hstream_store::{FIRST_LSN, memory, now_ms};
use marks::{Mark, Marks, tails};
use std::collections::BTreeMap;
use tokio::sync::Mutex;

/// A comparison may use this fraction of the node's memory limit, within [`MIN_KEYS`] and [`MAX_KEYS`].
const MEMORY_DIVISOR: usize = 64;
/// A hash with its share of a half-full B-tree node.
const KEY_BYTES: usize = 20;
/// Small in tests, so that they take several passes.
const MAX_KEYS: usize = if cfg!(test) { 16 } else { 4_000_000 };
const MIN_KEYS: usize = 16;
/// The time for which runs repeat a lasting caveat. The server cannot know when the copies are repaired.
const REMINDER_MS: u64 = 7 * 24 * 3600 * 1000;

/// Held during a comparison, so that the memory does not grow with the number of sources.
static TURN: Mutex<()> = Mutex::const_new(());

/// A reason why rows that were deleted upstream may remain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Caveat {
    Failed,
    NoFullRead,
    NoKey,
    Incomplete,
    Partial,
    Empty,
    Shared,
    ReadRemoved,
    EarlierRemoved,
    KeyChanged,
    Restored,
    LostRecently,
}

impl Caveat {
    fn reason(self) -> &'static str {
        match self {
            Caveat::Failed => "the run failed",
            Caveat::NoFullRead => "\"delete_missing_rows\" applies only to streams that are read in full",
            Caveat::NoKey => "the source declares no key; set \"primary_key\"",
            Caveat::Incomplete => "the source did not report a complete read",
            Caveat::Partial => {
                "the source logged an error, a record was skipped, or the read continued one whose start is unknown"
            }
            Caveat::Empty => "the read had no row with a key, which may be an error that the source ignores",
            Caveat::Shared => "another source connector writes the same target stream",
            Caveat::ReadRemoved => "records of this read were trimmed or lost; keep records for longer",
            Caveat::EarlierRemoved => {
                "records of earlier reads were trimmed or lost, so their keys are unknown; keep records for longer \
                 than the interval and two runs"
            }
            Caveat::KeyChanged => {
                "earlier records lack a field of the current key; create their copies again"
            }
            Caveat::Restored => {
                "the server was restored, so the keys from after the backup are unknown; create the copies outside \
                 the server again"
            }
            Caveat::LostRecently => {
                "within the last seven days, a trim, a restore or a new key left the keys of earlier reads unknown; \
                 create the copies from before that again"
            }
        }
    }

    /// Whether no later read can delete the remaining rows.
    fn is_lasting(self) -> bool {
        matches!(self, Caveat::EarlierRemoved | Caveat::KeyChanged | Caveat::Restored)
    }

    fn warn(self, run: &Run, streams: &[StreamName]) {
        let streams = list(streams.iter().map(ToString::to_string));
        let text = format!("rows that were deleted upstream may remain in {streams}: {}", self.reason());
        run.log.line(Level::WARN, &text);
        run.progress.warn(&format!("delete_missing_rows: {self:?}"), text);
    }
}

/// Stores where the reads of this run start. Call it before the program starts, with earlier runs fenced.
///
/// A stream with a state continues the read of a failed run, and keeps that start.
pub(super) async fn begin(run: &Run, targets: &Targets, states: &States) -> Result<(), Failure> {
    if !run.settings.delete_missing_rows {
        return Ok(());
    }
    let mut earlier = Marks::load(run).await?;
    let mut marks = Marks::default();
    for target in targets.iter().filter(|target| target.is_full_refresh && !target.key().is_empty()) {
        let mut mark = earlier.0.remove(&target.stream.id.0).unwrap_or_default();
        if !has_state(target, targets, states) {
            mark.start = Some(tails(run, &target.stream).await?);
        }
        marks.0.insert(target.stream.id.0, mark);
    }
    marks.save(run).await
}

/// Returns whether the source may get a position in the stream. Some sources change the namespace in their states.
fn has_state(target: &Target, targets: &Targets, states: &States) -> bool {
    let is_of_other =
        |name: &StreamName| *name != target.name && targets.iter().any(|other| other.name == *name);
    let is_own = |name: &StreamName| name.name == target.name.name && !is_of_other(name);
    states.is_legacy() || states.streams().into_iter().any(is_own)
}

/// Stores that the current read of a stream lacks a row that still exists. Namespaces do not count, because some
/// sources omit them in records.
pub(super) async fn distrust(run: &Run, targets: &Targets, name: &str) -> Result<(), Failure> {
    forget_starts(run, targets, |target| target.name.name == name).await
}

/// Stores that any unfinished read may lack rows, because the source has logged an error. A manifest's runner does that
/// for a page that it cannot parse, and then reports the stream as complete.
pub(super) async fn distrust_unfinished(run: &Run, targets: &Targets) -> Result<(), Failure> {
    forget_starts(run, targets, |target| target.status != Some(Status::Complete)).await
}

async fn forget_starts(
    run: &Run,
    targets: &Targets,
    selects: impl Fn(&Target) -> bool,
) -> Result<(), Failure> {
    if !run.settings.delete_missing_rows {
        return Ok(());
    }
    let mut marks = Marks::load(run).await?;
    let mut has_changed = false;
    for target in targets.iter().filter(|target| selects(target)) {
        let start = marks.0.get_mut(&target.stream.id.0).and_then(|mark| mark.start.take());
        has_changed |= start.is_some();
    }
    if has_changed { marks.save(run).await } else { Ok(()) }
}

/// Warns that a failed run has deleted nothing.
pub(super) fn report_failure(run: &Run, targets: &Targets) {
    let streams = targets.iter().filter(|target| target.is_full_refresh);
    let streams: Vec<StreamName> = streams.map(|target| target.name.clone()).collect();
    if run.settings.delete_missing_rows && !streams.is_empty() {
        Caveat::Failed.warn(run, &streams);
    }
}

/// Appends the deletions after a run that has succeeded, and whose records are durable.
pub(super) async fn finish<'r>(
    run: &'r Run,
    context: Option<&SourceContext>,
    output: &mut Output<'r>,
) -> Result<(), Failure> {
    if !run.settings.delete_missing_rows {
        return Ok(());
    }
    let mut marks = Marks::load(run).await?;
    let mut caveats: BTreeMap<Caveat, Vec<StreamName>> = BTreeMap::new();
    let full_reads = output.targets.iter().filter(|target| target.is_full_refresh);
    let positions: Vec<usize> = full_reads.map(|target| target.position).collect();
    if positions.is_empty() {
        caveats.insert(Caveat::NoFullRead, output.targets.iter().map(|target| target.name.clone()).collect());
    }
    for position in positions {
        let name = output.targets[position].name.clone();
        let outcome = match marks.0.get_mut(&output.targets[position].stream.id.0) {
            Some(mark) => {
                let is_restored = precedes_restore(run, &output.targets[position], mark);
                let outcome = compare(run, context, output, position, mark).await?;
                let caveat = outcome.caveat.or(is_restored.then_some(Caveat::Restored));
                Outcome { caveat: remind(mark, caveat), ..outcome }
            }
            None => Outcome { deleted: 0, caveat: Some(Caveat::NoKey) },
        };
        if outcome.deleted > 0 {
            let text = format!("stream {name}: deletions of rows that the read lacked: {}", outcome.deleted);
            run.log.line(Level::INFO, &text);
        }
        if let Some(caveat) = outcome.caveat {
            caveats.entry(caveat).or_default().push(name);
        }
    }
    for (caveat, streams) in caveats {
        caveat.warn(run, &streams);
    }
    marks.save(run).await
}

/// Returns whether the store was restored since the last comparison. Other systems may have rows that it has lost.
fn precedes_restore(run: &Run, target: &Target, mark: &Mark) -> bool {
    target.stream.shards.iter().all(|shard| {
        let compared = mark.compared.get(&shard.id).copied().unwrap_or_default();
        run.records.first_lsn_since_restore(shard.id).is_some_and(|first| compared < first)
    })
}

/// Notes a lasting caveat. Returns `caveat`, or else the reminder of an earlier one.
fn remind(mark: &mut Mark, caveat: Option<Caveat>) -> Option<Caveat> {
    let now = now_ms();
    if caveat.is_some_and(Caveat::is_lasting) {
        mark.keys_lost_ms = Some(now);
    }
    mark.keys_lost_ms.take_if(|lost| now.saturating_sub(*lost) > REMINDER_MS);
    caveat.or(mark.keys_lost_ms.map(|_| Caveat::LostRecently))
}

/// Ends the read of one stream. Its mark advances only if all known vanished keys are deleted.
async fn compare<'r>(
    run: &'r Run,
    context: Option<&SourceContext>,
    output: &mut Output<'r>,
    position: usize,
    mark: &mut Mark,
) -> Result<Outcome, Failure> {
    let refused = |caveat| Ok(Outcome { deleted: 0, caveat: Some(caveat) });
    let target = &mut output.targets[position];
    let Some(start) = mark.start.take() else { return refused(Caveat::Partial) };
    // The stream has never had a row before this read.
    if start.values().all(|tail| *tail < FIRST_LSN) {
        return Ok(Outcome::default());
    }
    if target.status != Some(Status::Complete) {
        return refused(Caveat::Incomplete);
    }
    // Records do not name their connector.
    if let Some(context) = context
        && context.has_other_writer(&run.name, &target.stream.name).await?
    {
        return refused(Caveat::Shared);
    }
    let _turn = TURN.lock().await;
    let max_keys = (memory::limit().bytes / MEMORY_DIVISOR / KEY_BYTES).clamp(MIN_KEYS, MAX_KEYS);
    let appender = &mut output.appender;
    let compared = &mark.compared;
    let comparison =
        Comparison { run, target, appender, compared, start: &start, max_keys, has_keyless_rows: false };
    let outcome = comparison.run().await?;
    if outcome.caveat.is_none_or(Caveat::is_lasting) {
        mark.compared = start;
    }
    Ok(outcome)
}
