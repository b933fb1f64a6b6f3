//! Writes a destination's input: records, periodic states and a final stream status.

use super::batch_cursor::BatchCursor;
use super::change_records::is_truncation;
use super::declared::Declared;
use super::key_types::KeyTypes;
use super::limits::Limits;
use super::lines::Lines;
use super::pending_states::{Amount, Offsets, ShardOffset, ShardProgress, StreamProgress, add};
use super::reader::SinkReader;
use super::rejected::MAX_WAITING;
use super::replacement::Replacement;
use super::schema::Schema;
use super::stall_timer::StallTimer;
use super::stream_context::StreamContext;
use super::waits::{Next, Wait};
use crate::airbyte::{Rejected, Status};
use crate::process::Input;
use crate::run::Failure;
use crate::task_log::Level;
use hstream_records::followers::TailEvent;
use hstream_store::memory::scaled;
use hstream_store::{ShardId, StoredBatch, now_ms};
use hstreamdb_proto::api::RecordId;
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

/// The reason why a destination's input ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FeedEnd {
    /// The run was told to stop.
    Stopped,
    /// The process reached its rotation limit, and a new one takes over.
    Rotated,
    /// The next record has a field or type that the schema does not declare, or the stream's declaration has changed.
    Undeclared,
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
            lines: Lines::new(stream_context.exported_name(), schema, stream_context.reading()),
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
        let is_whole = self.replacement.is_none();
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
        if run.settings.view.is_some() {
            self.lines.key_types = KeyTypes::load(&run.saved, self.schema.primary_key()).await?;
        }
        let stream = &self.stream_context.stream;
        if let (Some(Replacement { by_generation: false, .. }), Some(shard)) =
            (self.replacement, stream.shards.first())
        {
            self.lines.truncation(shard.id, stream.created_ms, &mut self.buffer);
        }
        loop {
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
                self.state();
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
                Filled::CaughtUp => self.wait().await?,
                Filled::Undeclared => return Ok(FeedEnd::Undeclared),
            }
        }
    }

    /// Writes lines into the buffer until it is full or a state is due.
    async fn fill(&mut self) -> Result<Filled, Failure> {
        while self.buffer.len() < self.at_once && self.replacement.is_none_or(|rest| rest.records > 0) {
            let Some(batch) = &mut self.batch else {
                match self.shards.try_next().await.map_err(|error| self.stream_context.unreadable(error))? {
                    None => return Ok(Filled::CaughtUp),
                    Some(TailEvent::Missing { shard, gap }) => {
                        self.stream_context.missing(shard, gap).await;
                        self.missed().await?;
                    }
                    Some(TailEvent::Batch { shard, batch, skip }) => self.open(shard, batch, skip).await?,
                }
                continue;
            };
            let declaration = self.schema.declared().and_then(Declared::of_stream);
            if declaration.is_some_and(|used| Some(used) != self.stream_context.declaration().as_ref()) {
                return Ok(Filled::Undeclared);
            }
            let mut misfits = Vec::new();
            let room = match self.replacement {
                Some(rest) => rest.records,
                None => self.limits.room(self.since_state.amount, self.all.amount),
            };
            // Each shard has its own truncate record, and a table would lose the later rows of the shards that are ahead.
            let refuses_truncation =
                self.stream_context.keeps_table() && self.stream_context.stream.shards.len() > 1;
            let finds_truncation = refuses_truncation
                || self.schema.wrapped().is_some()
                || (declaration.is_some() && self.stream_context.extension().changes);
            let (mut is_refused, mut needs_check) = (false, false);
            let (start, mut records, mut declared) = (self.buffer.len(), 0, true);
            while records < room && self.buffer.len() < self.at_once && misfits.len() < MAX_WAITING {
                let Some((index, record)) = batch.next() else { break };
                let truncates = finds_truncation && is_truncation(record, &mut self.converted);
                is_refused = truncates && refuses_truncation;
                // The snapshot after a truncation may have other columns or another key.
                needs_check = truncates && !std::mem::take(&mut self.is_declaration_checked);
                if is_refused || needs_check {
                    break;
                }
                match self
                    .schema
                    .declared()
                    .filter(|_| !truncates)
                    .map_or(Ok(&record[..]), |all| all.conform(record, &mut self.converted))
                {
                    Ok(record) => {
                        declared = self.lines.record(index, record, self.schema, &mut self.buffer).is_ok()
                    }
                    Err(reason) => {
                        let record =
                            RecordId { shard_id: batch.shard, batch_id: batch.lsn, batch_index: index };
                        misfits.push(Rejected { record, reason });
                    }
                }
                // Without an error stream, delivery ends before a record that does not fit.
                if !declared || !(misfits.is_empty() || self.stream_context.keeps_notes()) {
                    break;
                }
                batch.pass();
                records += 1;
            }
            let (shard, reached, ends) = (batch.shard, batch.reached(), batch.next().is_none());
            if ends {
                self.batch = None;
            }
            let amount = Amount { records, bytes: (self.buffer.len() - start) as u64 };
            // No state may cover a skipped record before the error stream has it.
            let noted = self.stream_context.leave_out_misfits(misfits).await;
            if records > 0 && (noted.is_ok() || !self.stream_context.keeps_notes()) {
                self.sent(shard, reached, amount);
            }
            noted?;
            if is_refused {
                return Err(Failure::lasting(format!(
                    "stream {:?} has several shards and a record that removes all rows, which a table cannot apply in \
                     order; use a stream with one shard, or CREATE TABLE … FROM this stream and export it with \"view\"",
                    self.stream_context.stream.name
                )));
            }
            if !declared || (needs_check && self.stream_context.is_redeclared(self.schema).await?) {
                return Ok(Filled::Undeclared);
            }
            self.is_declaration_checked |= needs_check;
            if records == room {
                break;
            }
        }
        Ok(Filled::Full)
    }

    /// Handles records that cannot be delivered.
    async fn missed(&self) -> Result<(), Failure> {
        if self.stream_context.run.settings.view.is_some() {
            self.stream_context.missed_changes().await?;
        }
        match self.replacement {
            Some(_) => Err(Failure::passing("rows of the view are missing, so the old rows stay")),
            None => Ok(()),
        }
    }

    async fn open(&mut self, shard: ShardId, batch: StoredBatch, skip: u32) -> Result<(), Failure> {
        let (lsn, records) = (batch.lsn, batch.records);
        let latest_ms = self.reached.get(&shard).map_or(0, |reached| reached.latest_ms);
        match BatchCursor::open(shard, batch, skip).await {
            Ok(mut batch) => {
                batch.latest_ms = latest_ms.max(batch.time_ms);
                self.lines.batch(shard, lsn, batch.time_ms, batch.latest_ms);
                self.batch = Some(batch);
            }
            Err(why) => {
                self.stream_context.damaged(shard, lsn, records, &why).await;
                self.missed().await?;
                let to = ShardOffset { lsn, index: records.saturating_sub(1), whole: true, latest_ms };
                self.reached.insert(shard, to);
                add(&mut self.moved, shard, ShardProgress { to, amount: Amount::default() });
            }
        }
        Ok(())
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

    fn state_due(&self) -> Option<Instant> {
        let Sent { amount, began } = self.since_state;
        let began = began.filter(|_| self.replacement.is_none())?;
        Some(match self.idle_since {
            Some(_) => self.limits.state_due_when_idle(amount, began),
            None => self.limits.state_due(amount, began),
        })
    }

    fn end_due(&self) -> Option<Instant> {
        let Sent { amount, began } = self.all;
        Some(self.limits.end_due(
            amount,
            began.filter(|_| self.replacement.is_none())?,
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
        let (state, end) = (self.state_due(), self.end_due());
        let due = [state, end].into_iter().flatten().min();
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
