//! Writes a destination's input: records, periodic states and a final stream status.

mod filling;
mod space;

use super::batch_cursor::BatchCursor;
use super::bounds::Bounds;
use super::copy::Greeting;
use super::key_types::KeyTypes;
use super::limits::Limits;
use super::lines::{Bound, Lines};
use super::pending_states::{Amount, Offsets, ShardOffset, ShardProgress, StreamProgress, add};
use super::reader::SinkReader;
use super::replacement::Replacement;
use super::schema::Schema;
use super::stall_timer::StallTimer;
use super::stream_context::StreamContext;
use super::waits::{Next, Wait};
use crate::airbyte::Status;
use crate::process::Input;
use crate::run::Failure;
use crate::task_log::Level;
use hstream_store::memory::scaled;
use hstream_store::{ShardId, now_ms};
use std::pin::pin;
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, sleep_until};

/// Maximum size of one write. A single longer line may exceed it.
const MAX_WRITE_BYTES: usize = 256 * 1024;
/// Write size for a slow destination. A write must finish before the input can be closed.
const MIN_WRITE_BYTES: usize = 4 * 1024;
/// The write size halves after a slower write, and doubles after one that takes a tenth of this.
const SLOW_WRITE: Duration = Duration::from_millis(100);
/// Capacity of an idle destination's pipe. Only writes beyond it reveal how fast the destination
/// reads.
const PIPE_BYTES: usize = 64 * 1024;

/// A transaction whose rest does not arrive for this long is rolled back, because it holds locks in the database.
const MAX_UNFINISHED_WAIT: Duration = Duration::from_secs(60);

/// The reason why a destination's input ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum FeedEnd {
    /// The run was told to stop.
    Stopped,
    /// The process reached its rotation limit, and a new one takes over.
    Rotated,
    /// The next record has a field or type that the schema does not declare, or the stream's declaration has changed.
    /// Has the number of records before it that are rolled back.
    Undeclared(usize),
    /// The stream ends at these offsets, inside a snapshot or a commit, which is rolled back.
    Unfinished(Offsets),
    /// The destination stopped reading, or this node lost the claim.
    Refused,
}

/// The result of filling the buffer.
enum Filled {
    /// More records may be available.
    Full,
    /// No more records are available now.
    CaughtUp,
    Undeclared,
}

/// Feeds the records of one stream to one process.
pub(super) struct Feed<'a> {
    stream_context: &'a StreamContext,
    schema: &'a Schema,
    stall_timer: &'a StallTimer,
    limits: Limits,
    shards: SinkReader,
    lines: Lines,
    batch: Option<BatchCursor>,
    buffer: Vec<u8>,
    /// The current record, converted to the declared columns.
    converted: Vec<u8>,
    /// The current write size in bytes.
    at_once: usize,
    /// Bytes written since the feed last waited for records.
    in_a_row: usize,
    /// The offset of the last sent record of each shard.
    reached: Offsets,
    /// The progress since the last state.
    moved: StreamProgress,
    since_state: Sent,
    all: Sent,
    /// The time since which no new record has arrived.
    idle_since: Option<Instant>,
    /// The unfinished replacement of all rows. No state is sent during it.
    replacement: Option<Replacement>,
    /// Whether the source's declaration was read again for the next record, which is a truncation.
    is_declaration_checked: bool,
    bounds: Bounds,
}

/// An amount of sent records, and the time of the first.
#[derive(Debug, Clone, Copy, Default)]
struct Sent {
    amount: Amount,
    began: Option<Instant>,
}

impl Sent {
    fn add(&mut self, amount: Amount) {
        self.amount.add(amount);
        self.began.get_or_insert_with(Instant::now);
    }
}

impl<'a> Feed<'a> {
    pub fn new(
        stream_context: &'a StreamContext,
        schema: &'a Schema,
        shards: SinkReader,
        replacement: Option<Replacement>,
        stall_timer: &'a StallTimer,
    ) -> Feed<'a> {
        let settings = &stream_context.run.settings;
        let mut lines = Lines::new(stream_context.exported_name(), schema, stream_context.reading());
        lines.omits_deletions = settings.keep_deleted_rows;
        lines.kept_generation = settings.keep_position.then(|| stream_context.generation().id());
        Feed {
            stream_context,
            schema,
            stall_timer,
            limits: Limits::new(&settings.state_every, &settings.rotate_after).declared(
                stream_context.extension(),
                stream_context.keeps_table(),
                &settings.state_every,
            ),
            shards,
            lines,
            batch: None,
            buffer: Vec::new(),
            converted: Vec::new(),
            at_once: MIN_WRITE_BYTES,
            in_a_row: 0,
            reached: stream_context.confirmed.pending_states().offsets().clone(),
            moved: StreamProgress::new(),
            since_state: Sent::default(),
            all: Sent::default(),
            idle_since: None,
            replacement,
            is_declaration_checked: false,
            bounds: Bounds::default(),
        }
    }

    /// Writes records until the feed ends. Then writes the last state and the stream status, and
    /// closes the input.
    ///
    /// # Errors
    /// The stream cannot be read. The input is still closed.
    pub async fn run(mut self, input: &mut Input) -> Result<FeedEnd, Failure> {
        let fed = self.records(input).await;
        self.shards.release(self.batch.take());
        if fed == Ok(FeedEnd::Refused) {
            return fed;
        }
        let is_whole = self.may_commit();
        if is_whole {
            self.state();
        }
        let status = if fed.is_ok() && is_whole { Status::Complete } else { Status::Incomplete };
        self.lines.status(status, now_ms(), &mut self.buffer);
        // The stall timer now runs until the program exits.
        self.stall_timer.begins();
        let written = self.is_owner() && input.write(&self.buffer).await.is_ok();
        input.close().await;
        if written { fed } else { fed.and(Ok(FeedEnd::Refused)) }
    }

    async fn records(&mut self, input: &mut Input) -> Result<FeedEnd, Failure> {
        let run = &self.stream_context.run;
        let has_tables = self.stream_context.has_tables();
        if has_tables && (run.settings.keep_position || !run.settings.replace_rows) {
            match self.greeting().await {
                Some(Greeting::Complete) => {}
                Some(_) => return Ok(FeedEnd::Rotated),
                None => return Ok(FeedEnd::Stopped),
            }
        }
        if run.settings.view.is_some() {
            self.lines.key_types = KeyTypes::load(&run.saved, self.schema.primary_key()).await?;
        }
        let stream = &self.stream_context.stream;
        if let (Some(Replacement { by_generation: false, .. }), Some(shard)) =
            (self.replacement, stream.shards.first())
        {
            self.lines.truncation(shard.id, stream.created_ms, has_tables, &mut self.buffer);
        }
        loop {
            if let Some(end) = self.await_space().await {
                return Ok(end);
            }
            let had_repairs = self.lines.repaired > 0;
            let filled = self.fill().await;
            if !had_repairs && self.lines.repaired > 0 {
                let text =
                    format!("stream {:?} has unpaired surrogates, which are exported as U+FFFD", stream.name);
                run.log.line(Level::WARN, &text);
            }
            self.lines.key_types.save(&run.saved).await?;
            let filled = filled?;
            if let Some(replacement) = self.replacement.take_if(|replacement| replacement.records == 0) {
                // An empty view needs a state too.
                self.since_state.add(Amount::default());
                if has_tables {
                    self.lines.snapshot(Bound::End, &mut self.buffer);
                }
                if self.may_commit() {
                    self.state();
                }
                if replacement.by_generation {
                    return Ok(FeedEnd::Rotated);
                }
            }
            if matches!(filled, Filled::CaughtUp) {
                self.idle_since.get_or_insert_with(Instant::now);
            }
            if self.state_due().is_some_and(|due| due <= Instant::now()) {
                self.state();
            }
            if !self.buffer.is_empty() && !self.write(input).await {
                return Ok(FeedEnd::Refused);
            }
            if self.stream_context.stop.is_cancelled() {
                return Ok(FeedEnd::Stopped);
            }
            if self.end_due().is_some_and(|due| due <= Instant::now()) {
                return Ok(FeedEnd::Rotated);
            }
            match filled {
                Filled::Full => {}
                Filled::CaughtUp if self.rollback_due().is_some_and(|due| due <= Instant::now()) => {
                    return Ok(FeedEnd::Unfinished(self.reached.clone()));
                }
                Filled::CaughtUp => self.wait().await?,
                Filled::Undeclared if self.may_commit() => return Ok(FeedEnd::Undeclared(0)),
                Filled::Undeclared => {
                    return Ok(FeedEnd::Undeclared(
                        self.since_state.amount.records.try_into().unwrap_or(usize::MAX),
                    ));
                }
            }
        }
    }

    fn sent(&mut self, shard: ShardId, to: ShardOffset, amount: Amount) {
        self.reached.insert(shard, to);
        add(&mut self.moved, shard, ShardProgress { to, amount });
        self.since_state.add(amount);
        self.all.add(amount);
        self.replacement
            .iter_mut()
            .for_each(|rest| rest.records = rest.records.saturating_sub(amount.records));
        self.stream_context.sent_behind_state(self.since_state.amount.records);
        self.idle_since = None;
    }

    /// Waits for the destination's first reports. Returns `None` if the run stops.
    async fn greeting(&self) -> Option<Greeting> {
        let mut greeting = self.stream_context.greeting.subscribe();
        let greeted = async { greeting.wait_for(|now| *now != Greeting::Pending).await.ok().map(|now| *now) };
        self.stall_timer.begins();
        let greeted = self.stream_context.stop.run_until_cancelled(greeted).await;
        self.stall_timer.ends();
        greeted.flatten()
    }

    fn may_commit(&self) -> bool {
        self.replacement.is_none() && !self.bounds.is_inside()
    }

    /// Whether the sink's other streams wait for each transaction. A long one would fail them, and with them the run.
    fn blocks_other_streams(&self) -> bool {
        let context = self.stream_context;
        context.run.settings.streams.len() > 1
            && context.sources().is_some_and(|sources| sources.definition.type_name() == "sqlite")
    }

    fn rollback_due(&self) -> Option<Instant> {
        self.idle_since.filter(|_| self.bounds.is_inside()).map(|since| since + MAX_UNFINISHED_WAIT)
    }

    fn state_due(&self) -> Option<Instant> {
        let Sent { amount, began } = self.since_state;
        let began = began.filter(|_| self.may_commit() || self.blocks_other_streams())?;
        Some(match self.idle_since {
            Some(_) => self.limits.state_due_when_idle(amount, began),
            None => self.limits.state_due(amount, began),
        })
    }

    fn end_due(&self) -> Option<Instant> {
        let Sent { amount, began } = self.all;
        // A process that was started only to look for a failover must not poll an idle database forever.
        let context = self.stream_context;
        let settings = &self.stream_context.run.settings;
        let is_temporary = context.has_tables() && settings.view.is_none() && !settings.keep_position;
        let began = began.or(self.idle_since.filter(|_| is_temporary));
        Some(self.limits.end_due(
            amount,
            began.filter(|_| self.may_commit())?,
            self.idle_since,
            &self.stream_context.confirmed.pending_states(),
        ))
    }

    /// Adds a state if there are records that it would cover.
    fn state(&mut self) {
        if self.since_state.began.is_none() {
            return;
        }
        self.since_state = Sent::default();
        self.stream_context.sent_behind_state(0);
        let mark = self.stream_context.confirmed.pending_states().send(std::mem::take(&mut self.moved));
        self.lines.state(mark, &self.reached, &mut self.buffer);
    }

    /// Returns whether this node still owns the connector. Check it immediately before each write.
    fn is_owner(&self) -> bool {
        self.stream_context.run.claim.is_valid()
    }

    /// Writes the buffer. Returns false if the pipe is closed or the claim is lost.
    async fn write(&mut self, input: &mut Input) -> bool {
        let began = Instant::now();
        self.stall_timer.begins();
        let written = self.is_owner() && {
            let mut write = pin!(input.write(&self.buffer));
            tokio::select! {
                biased;
                written = &mut write => written.is_ok(),
                () = self.shards.reclaimed() => {
                    self.shards.release(self.batch.take());
                    write.await.is_ok()
                }
            }
        };
        self.stall_timer.ends();
        let max_bytes = scaled(MAX_WRITE_BYTES);
        self.in_a_row = self.in_a_row.saturating_add(self.buffer.len());
        self.buffer.clear();
        // Free the memory of an unusually long line.
        self.buffer.shrink_to(2 * max_bytes);
        let took = began.elapsed();
        if took > SLOW_WRITE {
            self.at_once = (self.at_once / 2).max(MIN_WRITE_BYTES);
        } else if took < SLOW_WRITE / 10 && self.in_a_row > PIPE_BYTES && self.at_once < max_bytes {
            self.at_once = (self.at_once * 2).min(max_bytes);
            if self.at_once == max_bytes {
                input.enlarge();
            }
        }
        written
    }

    async fn wait(&mut self) -> Result<(), Failure> {
        self.in_a_row = 0;
        let now = Instant::now();
        let state = self.state_due();
        let end = self.end_due();
        let due = [state, end, self.rollback_due(), self.space_check_due()].into_iter().flatten().min();
        let next = state.map(|due| (due, Next::State)).or_else(|| Some((end?, Next::End)));
        let next = next.map(|(due, next)| (SystemTime::now() + due.saturating_duration_since(now), next));
        let is_confirming = state.is_none() && self.stream_context.extension().is_declared();
        self.stream_context.waits(Some(if is_confirming {
            Wait::Confirmation
        } else {
            Wait::NoRecords(next)
        }));
        let ready = tokio::select! {
            ready = self.shards.ready() => ready.map_err(|error| self.stream_context.unreadable(error)),
            () = self.stream_context.stop.cancelled() => Ok(()),
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => Ok(()),
        };
        self.stream_context.waits(None);
        ready
    }
}
