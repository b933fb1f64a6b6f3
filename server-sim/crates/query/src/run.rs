//! One run of a query. It resumes where the previous run stopped and writes each result exactly once.

use crate::compute::{Computed, ErrorPolicy, compute, run_blocking, step_cancelled};
use crate::counters;
use crate::engine::table::Partitioner;
use crate::engine::{Operator, Output, RowError, Step};
use crate::failure::Failure;
use crate::feed::Feed;
use crate::input::Input;
use crate::journal::{Change, Entry, Journal};
use crate::journal_positions::advance;
use crate::memory::{StateMemory, step_limit};
use crate::positions::Positions;
use crate::quiesce::QuiesceGate;
use crate::recovery::{Recovered, recover};
use crate::results::{Kind, Results, Shards, partitioned};
use crate::state_table::{KeyKind, OFFSET_GUARD, StateTable, stored_number};
use crate::status::QueryStats;
use crate::watched_fields;
use bytes::Bytes;
use futures::future::{BoxFuture, join};
use hstream_store::memory::scaled;
use hstream_store::{FIRST_LSN, LogStore, Lsn, ShardId, StoredBatch};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Bytes by which the journal may outgrow the state before compaction starts.
const SLACK_BYTES: usize = if cfg!(test) { 512 } else { 1 << 20 };
/// The same allowance for the number of changes, relative to the number of state entries.
const SLACK_CHANGES: usize = if cfg!(test) { 64 } else { 1 << 18 };
/// Bytes that one compaction round rewrites. It rewrites more if the preceding step changed more entries than that covers.
const REWRITE_BYTES: usize = 256 << 10;
/// A round that has rewritten this much begins no further part.
const MAX_REWRITE_BYTES: usize = 64 << 20;
/// Memory of a change besides its key and value.
const CHANGE_OVERHEAD_BYTES: usize = size_of::<Change>() + 32;
/// Minimum interval between trims, unless the journal has too many changes.
const TRIM_INTERVAL: Duration = if cfg!(test) { Duration::from_millis(3) } else { Duration::from_secs(10) };
/// Delay before journalling positions that produced no results. Reading those rows again is harmless.
const POSITION_WRITE_DELAY: Duration = Duration::from_secs(1);
/// The steps of one stored batch share a journal entry up to this size. Beyond it, the journal records a position within the batch.
const MAX_SHARED_ENTRY_BYTES: usize = if cfg!(test) { 128 } else { 32 << 20 };

/// The parameters of a run.
#[derive(Debug)]
pub struct RunStart {
    /// The log, without the checks that keep clients away from journals.
    pub log: Arc<dyn LogStore>,
    /// Unique id of the query. It is never 0 and never reused.
    pub query: u128,
    /// The run number, which must be higher than that of every earlier run.
    pub number: u32,
    /// The shard of the journal.
    pub journal: ShardId,
    /// For each source shard, the first run's start LSN and the index of the shard's stream in the query.
    pub sources: BTreeMap<ShardId, (Lsn, usize)>,
    /// The shards of the result stream.
    pub results: Shards,
    /// The dead-letter stream, if the query has one.
    pub dead_letters: Option<DeadLetters>,
    /// Maximum size of a stored batch in bytes.
    pub max_batch_bytes: usize,
    /// Receives the run's progress and statistics.
    pub figures: QueryStats,
    /// The gate that can suspend the run between steps.
    pub standstill: QuiesceGate,
}

/// A query's dead-letter stream, which receives failed records.
#[derive(Debug, Clone)]
pub struct DeadLetters {
    /// Name of the query, added to each record as an attribute.
    pub query: Arc<str>,
    /// The shards of the stream.
    pub shards: Shards,
}

/// Returns the log through which a run reads its sources from these positions on.
pub type SourceLog = Box<dyn FnOnce(Positions) -> BoxFuture<'static, Arc<dyn LogStore>> + Send>;

/// The server's additions to a run.
#[derive(Default)]
pub struct RunHooks {
    /// Replaces [`RunStart::log`] for the sources.
    pub source_log: Option<SourceLog>,
    /// Set if the results are changes of a table with several shards.
    pub partitioner: Option<Partitioner>,
}

impl std::fmt::Debug for RunHooks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RunHooks").finish_non_exhaustive()
    }
}

/// Changes by key. `None` deletes the entry.
type Pending = BTreeMap<Bytes, Option<Bytes>>;

/// One run of a query, from recovery until it stops, fails or is fenced.
pub struct Run {
    journal: Journal,
    results: Results,
    partitioner: Option<Partitioner>,
    table: StateTable,
    /// `None` while a step is being computed.
    operator: Option<Box<dyn Operator>>,
    memory: StateMemory,
    input: Input,
    stats: QueryStats,
    errors: Arc<ErrorPolicy>,
    quiesce: QuiesceGate,
    /// LSN of the latest full rewrite of each table part.
    parts: Vec<Lsn>,
    /// Number of entries in each part at that rewrite, or at the start of the run.
    counts: Vec<usize>,
    trimmed: Instant,
    /// Last entry when the journal was trimmed.
    trimmed_at: Lsn,
    /// Changes without results that are not journalled yet, and the time of the oldest.
    pending: (Pending, Option<Instant>),
}

impl std::fmt::Debug for Run {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Run").field("journal", &self.journal).finish_non_exhaustive()
    }
}

impl Run {
    /// Fences earlier runs, replays the journal, and resends unacknowledged results.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn begin(start: RunStart, operator: Box<dyn Operator>) -> Result<Run, Failure> {
        Run::begin_with(start, operator, RunHooks::default()).await
    }

    pub(crate) async fn begin_with(
        start: RunStart,
        operator: Box<dyn Operator>,
        hooks: RunHooks,
    ) -> Result<Run, Failure> {
        let (mut journal, mut results, opening) = open(&start).await?;
        let RunStart { log, sources, dead_letters, figures: stats, standstill: quiesce, .. } = start;
        let dead_letter_query = dead_letters.map(|dead_letters| dead_letters.query);
        let Recovered { table, mut operator, memory, obsolete, parts, counts } =
            recover(&mut journal, opening, operator, |lsn, entry| results.replay(lsn, entry)).await?;
        restore_results(&mut results, &table)?;
        let since = (!obsolete.is_empty()).then(Instant::now);
        let pending = (obsolete.into_iter().map(|key| (key, None)).collect(), since);
        let mut positions = sources.iter().map(|(shard, (batch, _))| (*shard, (*batch, 0))).collect();
        advance(&mut positions, &table.positions());
        stats.set_journalled(start.journal, Positions::clone(&positions));
        let log = match hooks.source_log {
            Some(open) => open(positions).await,
            None => log,
        };
        let mut input = Input::new(log, sources, table.number(&KeyKind::Clock.key(&[])).unwrap_or(0));
        input.seek(&table.positions());
        let errors = Arc::new(ErrorPolicy { dead_letter_query, reported: table.reported() });
        {
            let mut status = stats.status();
            status.positions = input.next_batches().collect();
            status.held_bytes = table.bytes() + operator.held_bytes();
            counters::restore(&mut status, &table);
        }
        operator.watcher().into_iter().for_each(|watcher| watched_fields::restore(watcher, &table, &stats));
        stats.set_holdup(operator.holdup());
        let mut run = Run {
            journal,
            results,
            partitioner: hooks.partitioner,
            table,
            operator: Some(operator),
            memory: memory.into_running(),
            input,
            stats,
            errors,
            quiesce,
            parts,
            counts,
            trimmed: Instant::now(),
            trimmed_at: opening,
            pending,
        };
        run.send().await?;
        Ok(run)
    }

    /// Returns the next LSN to read from each source shard.
    pub fn positions(&self) -> impl Iterator<Item = (ShardId, Lsn)> {
        self.input.next_batches()
    }

    /// Returns whether the run has processed this batch.
    pub fn has_read(&self, shard: ShardId, lsn: Lsn) -> bool {
        self.input.positions().get(&shard).is_none_or(|next| next.batch > lsn)
    }

    pub(crate) fn input(&mut self) -> &mut Input {
        &mut self.input
    }

    /// Opens a feed at the current positions.
    pub(crate) fn feed(&mut self) -> Result<Feed, Failure> {
        self.input.feed(self.operator.as_deref().ok_or_else(step_cancelled)?)
    }

    /// Whether the operator has work left from earlier rows.
    pub(crate) fn is_busy(&self) -> bool {
        self.operator.as_ref().is_some_and(|operator| operator.is_busy())
    }

    /// When the operator next needs a step even without rows.
    pub(crate) fn due(&mut self) -> Option<Instant> {
        self.input.next_step(self.operator.as_deref()?)
    }

    pub(crate) fn is_due(&mut self) -> bool {
        self.due().is_some_and(|due| due <= Instant::now())
    }

    /// Whether the passing of time has changed the operator's results since its last step.
    pub(crate) fn is_behind_clock(&self) -> bool {
        let due_ms = self.operator.as_ref().and_then(|operator| operator.clock_due_ms());
        due_ms.is_some_and(|due_ms| due_ms <= hstream_store::now_ms())
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.operator.as_ref().is_some_and(|operator| operator.is_finished())
    }

    /// Minimum interval between steps.
    pub(crate) fn pace(&self) -> Duration {
        self.operator.as_ref().map_or(Duration::ZERO, |operator| operator.pace())
    }

    /// Calls `read` with the operator, on the blocking thread pool.
    ///
    /// # Errors
    /// The engine has failed and the run cannot continue.
    pub(crate) async fn inspect(
        &mut self,
        read: impl FnOnce(&dyn Operator) + Send + 'static,
    ) -> Result<(), Failure> {
        let operator = self.operator.take().ok_or_else(step_cancelled)?;
        let inspected = run_blocking(move || {
            read(&*operator);
            Ok(operator)
        });
        self.operator = Some(inspected.await?);
        Ok(())
    }

    /// Processes batches. When this returns, their results are journalled and will be written even after a crash.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn step(&mut self, batches: Vec<(ShardId, StoredBatch)>) -> Result<(), Failure> {
        batches.into_iter().for_each(|(shard, batch)| self.input.push(shard, batch));
        self.advance().await?;
        while (self.input.has_batches() || self.is_busy()) && !self.is_finished() {
            self.advance().await?;
        }
        Ok(())
    }

    /// Processes the next rows of the input, if there are any, and journals the outcome as one entry.
    pub(crate) async fn advance(&mut self) -> Result<(), Failure> {
        let mut entry = Entry::default();
        let mut bytes = self.add_step(&mut entry).await?;
        while self.input.is_within_batch()
            && bytes < scaled(MAX_SHARED_ENTRY_BYTES)
            && !self.is_busy()
            && !self.is_finished()
        {
            bytes += self.add_step(&mut entry).await?;
        }
        if entry.results.is_empty() && entry.changes.is_empty() {
            return self.rest().await.map(drop);
        }
        self.write(entry).await
    }

    /// Runs one step of the operator and adds its outcome to `entry`. Returns the number of added bytes.
    async fn add_step(&mut self, entry: &mut Entry) -> Result<usize, Failure> {
        let operator = self.operator.take().ok_or_else(step_cancelled)?;
        let input = self.input.take(&*operator);
        let shards: BTreeSet<ShardId> = input.slices.iter().map(|slice| slice.fetched.shard).collect();
        let watermark_ms = input.watermark_ms;
        let computed = compute(operator, input, self.errors.clone()).await?;
        self.input.adapt(computed.read, &computed.step);
        // This comes before the journal, which therefore holds only state that has fitted.
        self.memory.resize(computed.operator.held_bytes()).await?;
        let Computed { operator, read, step: Step { results, changes, mut dropped }, dead_letters } =
            computed;
        self.operator = Some(operator);
        let (mut bytes, mut written) = (0, 0);
        let results = match self.partitioner.clone().filter(|_| !results.is_empty()) {
            Some(partitioner) => run_blocking(move || Ok(partitioned(results, &partitioner))).await?,
            None => vec![(Kind::Results, results)],
        };
        for (kind, outputs) in results.into_iter().chain([(Kind::DeadLetters, dead_letters)]) {
            let (batches, sent, too_large) = self.results.prepare(kind, outputs);
            dropped.extend(too_large.iter().map(too_large_result));
            if !matches!(kind, Kind::DeadLetters) {
                written += batches.iter().map(|batch| u64::from(batch.records)).sum::<u64>();
            }
            bytes += batches.iter().map(|batch| batch.batch.len()).sum::<usize>();
            entry.results.extend(batches);
            entry.changes.extend(sent);
        }
        entry.changes.extend(changes.into_iter().map(|(key, value)| {
            bytes += size_of::<Change>() + key.len() + value.as_ref().map_or(0, Bytes::len);
            Change { key: KeyKind::State.key(&key), value }
        }));
        if bytes > 0 {
            self.pend(KeyKind::Clock.key(&[]), Some(stored_number(watermark_ms)));
        }
        self.pend_positions(shards);
        self.count(read, written, dropped);
        if !self.is_busy() {
            self.stats.note_initial_results();
        }
        self.note_observations();
        Ok(bytes)
    }

    fn note_observations(&mut self) {
        let Some(operator) = &mut self.operator else { return };
        self.stats.set_holdup(operator.holdup());
        let changes = operator.watcher().map(|watcher| watched_fields::changes(watcher, &self.stats));
        changes.into_iter().flatten().for_each(|(key, value)| self.pend(key, value));
    }

    /// Records that batches were trimmed or lost before they were read. They count as dropped.
    pub fn miss(&mut self, shard: ShardId, from: Lsn, to: Lsn) {
        let Some(error) = self.input.skip(shard, from, to) else { return };
        self.pend_positions([shard]);
        self.count(0, 0, vec![error]);
    }

    /// Sends the pending results.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn send(&mut self) -> Result<(), Failure> {
        let forgotten = self.results.send().await?;
        self.renumber(forgotten).await
    }

    /// Performs deferred work while the run is idle. Returns when to call it again.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn rest(&mut self) -> Result<Option<Instant>, Failure> {
        self.send().await?;
        match self.pending.1 {
            Some(since) if since + POSITION_WRITE_DELAY <= Instant::now() => {
                self.write(Entry::default()).await.map(|()| None)
            }
            since => Ok(since.map(|since| since + POSITION_WRITE_DELAY)),
        }
    }

    /// Ends the run and journals its final position.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn end(mut self) -> Result<(), Failure> {
        self.send().await?;
        if self.pending.1.is_some() { self.write(Entry::default()).await } else { Ok(()) }
    }

    /// Sets or deletes a table entry with the next journal entry.
    fn pend(&mut self, key: Bytes, value: Option<Bytes>) {
        if value.is_none() && self.table.get(&key).is_none() {
            self.pending.0.remove(&key);
            return;
        }
        self.pending.0.insert(key, value);
        self.pending.1.get_or_insert_with(Instant::now);
    }

    fn pend_positions(&mut self, shards: impl IntoIterator<Item = ShardId>) {
        for shard in shards {
            let Some(position) = self.input.positions().get(&shard).copied() else { continue };
            self.pend(KeyKind::Position.shard(shard), Some(stored_number(position.batch)));
            let offset = (position.offset > 0).then(|| stored_number(position.offset.into()));
            self.pend(KeyKind::Offset.shard(shard), offset);
        }
        let has_offsets = self.input.positions().values().any(|position| position.offset > 0);
        let (shard, guard) = OFFSET_GUARD;
        self.pend(KeyKind::Results.shard(shard), has_offsets.then_some(Bytes::from_static(guard)));
    }

    fn count(&mut self, read: u64, written: u64, dropped: Vec<RowError>) {
        let mut status = self.stats.status();
        // Rows count as lag until the operator has finished its work on them.
        if !self.is_busy() {
            status.positions.extend(self.input.next_batches());
        }
        let changed = counters::add(&mut status, read, written, dropped);
        drop(status);
        changed.into_iter().for_each(|(key, value)| self.pend(key, Some(value)));
    }

    /// Journals an entry together with all pending changes, while sending earlier results.
    async fn write(&mut self, mut entry: Entry) -> Result<(), Failure> {
        let pending = std::mem::take(&mut self.pending);
        // Pending changes go first, because this entry may recreate a deleted key.
        entry.changes.splice(..0, pending.0.into_iter().map(|(key, value)| Change { key, value }));
        let (written, sent) = join(self.journal.append(&entry), self.results.send()).await;
        let (lsn, forgotten) = (written?, sent?);
        self.take_in(&entry);
        self.results.add(lsn, entry.results);
        self.renumber(forgotten).await?;
        self.make_room(entry.changes.len()).await
    }

    fn take_in(&mut self, entry: &Entry) {
        for Change { key, value } in &entry.changes {
            // The operator holds its own state.
            if KeyKind::State.of(key).is_none() {
                self.table.set(key.clone(), value.clone());
            }
        }
        self.stats
            .advance_journalled(entry.changes.iter().filter_map(|change| self.table.position(&change.key)));
    }

    async fn renumber(&mut self, forgotten: Vec<ShardId>) -> Result<(), Failure> {
        renumber(&mut self.journal, &mut self.results, &mut self.table, forgotten).await
    }

    /// Compacts the journal: rewrites the oldest table parts and trims the entries before them. The amount of work scales with
    /// `changed`, the number of entries that the last step changed.
    async fn make_room(&mut self, changed: usize) -> Result<(), Failure> {
        let Some(operator) = &self.operator else { return Ok(()) };
        let known = self.table.bytes() + operator.held_bytes();
        self.stats.status().held_bytes = known;
        let has_too_many = self.journal.changes() >= 2 * self.counts.iter().sum::<usize>() + SLACK_CHANGES;
        if !has_too_many && self.journal.len() < 2 * known + SLACK_BYTES {
            return Ok(());
        }
        // Until the next trim no part is written twice.
        let mut oldest: Vec<(Lsn, u32)> =
            self.parts.iter().copied().zip(0..).filter(|(at, _)| *at <= self.trimmed_at).collect();
        if oldest.is_empty() && !has_too_many && self.trimmed.elapsed() < TRIM_INTERVAL {
            return Ok(());
        }
        oldest.sort_unstable();
        let (mut entry, mut bytes, mut rewritten) = (Entry::default(), 0, 0);
        for &(_, part) in &oldest {
            if bytes > REWRITE_BYTES && (entry.changes.len() >= changed || bytes > scaled(MAX_REWRITE_BYTES))
            {
                break;
            }
            let (changes, count) = self.copy_part(part, 0);
            self.counts.get_mut(part as usize).into_iter().for_each(|known| *known = count);
            rewritten += 1;
            if changes.len() < count {
                self.rewrite_in_pieces(part, changes).await?;
                break;
            }
            entry.parts.push(part);
            let size = |change: &Change| change.key.len() + change.value.as_ref().map_or(0, Bytes::len);
            bytes += changes.iter().map(size).sum::<usize>();
            entry.changes.extend(changes);
        }
        let is_due = self.trimmed.elapsed() >= TRIM_INTERVAL || (has_too_many && rewritten == oldest.len());
        if !entry.parts.is_empty() {
            let lsn = self.journal.append(&entry).await?;
            for part in entry.parts {
                self.parts.get_mut(part as usize).into_iter().for_each(|at| *at = lsn);
            }
        }
        if is_due && !self.quiesce.keeps_journals() {
            (self.trimmed, self.trimmed_at) = (Instant::now(), self.journal.last());
            let needed = self.parts.iter().copied().chain(self.results.oldest()).min();
            self.journal.trim(needed.unwrap_or(FIRST_LSN)).await?;
        }
        Ok(())
    }

    /// Copies the entries of a part from the index `first` on, as many as one journal entry should hold. Also returns the number
    /// of all its entries.
    fn copy_part(&self, part: u32, first: usize) -> (Vec<Change>, usize) {
        // It is a fraction of the memory limit, so a part has few pieces.
        let max_bytes = if cfg!(test) { 256 } else { step_limit(2 << 30) / 4 };
        let (mut changes, mut bytes, mut count) = (Vec::new(), 0, 0);
        let mut add = |prefix: &[u8], key: &[u8], value: &[u8]| {
            if count >= first && bytes < max_bytes {
                bytes += CHANGE_OVERHEAD_BYTES + key.len() + value.len();
                changes.push(Change {
                    key: [prefix, key].concat().into(),
                    value: Some(Bytes::copy_from_slice(value)),
                });
            }
            count += 1;
        };
        self.table.part(part).for_each(|(key, value)| add(&[], key, value));
        if let Some(operator) = &self.operator {
            operator.part(part, &mut |key, state| add(&[KeyKind::State as u8], key, state));
        }
        (changes, count)
    }

    /// Rewrites a large part as ordinary changes, which repeat the current values. A crash in between therefore loses nothing.
    /// A later run does not recognise the rewrite, and repeats it before it trims.
    async fn rewrite_in_pieces(&mut self, part: u32, mut changes: Vec<Change>) -> Result<(), Failure> {
        let (mut first_lsn, mut written) = (None, 0);
        while !changes.is_empty() {
            written += changes.len();
            let lsn = self.journal.append(&Entry { changes, ..Entry::default() }).await?;
            first_lsn.get_or_insert(lsn);
            changes = self.copy_part(part, written).0;
        }
        if let Some((at, lsn)) = self.parts.get_mut(part as usize).zip(first_lsn) {
            *at = lsn;
        }
        Ok(())
    }
}

/// Fences earlier runs and writes the results that are left in the journal, without restoring the operator's state.
///
/// # Errors
/// See [`Failure`].
pub async fn flush_journal(start: RunStart) -> Result<(), Failure> {
    let (mut journal, mut results, opening) = open(&start).await?;
    let (mut table, mut replay) = (StateTable::default(), journal.begin_replay(opening)?);
    while !replay.is_complete() {
        for packed in journal.continue_replay(&mut replay).await? {
            let (lsn, entry) = (packed.lsn, journal.unpack(packed).await?);
            table.apply(&entry);
            results.replay(lsn, entry);
        }
    }
    restore_results(&mut results, &table)?;
    let forgotten = results.send().await?;
    renumber(&mut journal, &mut results, &mut table, forgotten).await
}

/// Fences earlier runs. Returns the journal, an empty writer of results, and the LSN of the run's first entry.
async fn open(start: &RunStart) -> Result<(Journal, Results, Lsn), Failure> {
    let RunStart { log, query, number, max_batch_bytes: max_bytes, figures: stats, .. } = start;
    let mut journal = Journal::new(log.clone(), start.journal, *query, *number, *max_bytes, stats.clone());
    let dead_letters = start.dead_letters.as_ref().map(|stream| stream.shards.clone());
    let into = (start.results.clone(), dead_letters.unwrap_or_default());
    let results = Results::new(log.clone(), *query, into, *max_bytes, stats.clone());
    let opening = journal.append(&Entry { opening: true, ..Entry::default() }).await?;
    Ok((journal, results, opening))
}

fn restore_results(results: &mut Results, table: &StateTable) -> Result<(), Failure> {
    let guard = KeyKind::Results.shard(OFFSET_GUARD.0);
    results.restore(table.about(KeyKind::Results).filter(|(key, _)| **key != guard))
}

/// Sends again, in a new epoch, the results of the shards for which the store has lost the query's producer state.
async fn renumber(
    journal: &mut Journal,
    results: &mut Results,
    table: &mut StateTable,
    mut forgotten: Vec<ShardId>,
) -> Result<(), Failure> {
    while let Some(shard) = forgotten.pop() {
        let entry = results.renumber(shard).await?;
        let lsn = journal.append(&entry).await?;
        table.apply(&entry);
        results.renumbered(shard, lsn);
        if forgotten.is_empty() {
            forgotten = results.send().await?;
        }
    }
    Ok(())
}

fn too_large_result(output: &Output) -> RowError {
    let why = format!(
        "a result of {} bytes with the key {:?} is larger than a batch",
        output.record.len(),
        output.key
    );
    RowError { reason: "result too large", place: None, why }
}
