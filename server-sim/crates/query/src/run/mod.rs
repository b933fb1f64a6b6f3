//! One run of a query. It resumes where the previous run stopped and writes each result exactly once.

mod commit_ends;
mod compaction;
mod full_table;
mod handover;
pub(crate) mod indexes;
pub(crate) mod kept_table;
mod rotation;
mod shrinking;
mod small_entries;
mod space;
mod table;

use crate::capture::Mark;
use crate::compute::{Computed, ErrorPolicy, compute, run_blocking, run_short, step_cancelled};
use crate::counters;
use crate::dead_letters::{count_table_drops, with_input_records};
use crate::engine::change_class::Classifier;
use crate::engine::table::Partitioner;
use crate::engine::{Operator, Output, RowError, Step};
use crate::failure::Failure;
use crate::feed::Feed;
use crate::follow::{FollowedTable, Progress};
use crate::handover::Handover;
use crate::input::{Input, StepInput};
use crate::journal::{Change, Entry, Journal};
use crate::journal_positions::advance;
use crate::last_state::LastState;
use crate::memory::StateMemory;
use crate::notice::Notice;
use crate::positions::Positions;
use crate::quiesce::QuiesceGate;
use crate::recovery::Recovered;
use crate::results::{Kind, Results, Shards, partitioned};
use crate::state_table::{KeyKind, OFFSET_GUARD, StateTable, is_guard, stored_number};
use crate::status::QueryStats;
use crate::stopped_view::StoppedView;
use crate::table::TableHooks;
use crate::watched_fields;
use bytes::Bytes;
use full_table::Growth;
use futures::future::{BoxFuture, join};
use hstream_store::condition::Priority;
use hstream_store::memory::scaled;
use hstream_store::{LogStore, Lsn, ShardId, StoredBatch};
use kept_table::{KeptTable, continue_or_recover};
use shrinking::Shrinking;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use table::TableRun;
use tokio::time::Instant;

/// Delay before journalling positions that produced no results. Reading those rows again is harmless.
const POSITION_WRITE_DELAY: Duration = Duration::from_secs(1);
/// Maximum pause between the steps of a captured table. Its source has grouped the transactions already.
const CAPTURED_PACE: Duration = Duration::from_millis(5);
/// The steps of one stored batch share a journal entry up to this size. Beyond it, the journal records a position
/// within the batch.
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
    /// Set if the operator maintains a table.
    pub table: Option<TableHooks>,
    /// With it, a table that reaches a memory limit stops growing instead of failing.
    pub classifier: Option<Classifier>,
    /// Each use of a table whose log is among the sources. Their order is part of the stored state.
    pub followed: Vec<FollowedTable>,
    /// Whether the query feeds a sink, which must know where the commits of those tables end.
    pub is_feed: bool,
    /// Receives the state of a view when the run ends.
    pub last_state: LastState,
    /// Receives the rows of a table when the run ends.
    pub last_rows: LastState<Box<KeptTable>>,
    /// What the previous run has sent there.
    pub kept: Option<Box<KeptTable>>,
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
    /// For reads that do not count as progress in a source.
    log: Arc<dyn LogStore>,
    journal: Journal,
    results: Results,
    partitioner: Option<Partitioner>,
    marks_commits: bool,
    handover: Option<Handover>,
    table_run: Option<TableRun>,
    growth: Option<Growth>,
    table: StateTable,
    /// `None` while a step is being computed.
    operator: Option<Box<dyn Operator>>,
    memory: StateMemory,
    input: Input,
    stats: QueryStats,
    errors: Arc<ErrorPolicy>,
    quiesce: QuiesceGate,
    /// The first LSN that each table part needs, such as that of its latest full rewrite.
    parts: Vec<Lsn>,
    /// Number of entries in each part at that rewrite, or at the start of the run.
    counts: Vec<usize>,
    trimmed: Instant,
    /// Last entry when the journal was trimmed.
    trimmed_at: Lsn,
    shrinking: Shrinking,
    last_state: LastState,
    last_rows: LastState<Box<KeptTable>>,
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
        mut start: RunStart,
        operator: Box<dyn Operator>,
        hooks: RunHooks,
    ) -> Result<Run, Failure> {
        hooks.table.iter().for_each(|table| start.results.clone_from(&table.own_stream));
        let (mut journal, mut results, opening) = open(&start).await?;
        results.set_change_log(
            hooks.table.as_ref().and_then(|table| Some((table.link.wanted_log()?, table.hidden.clone()))),
        );
        let marks_commits = hooks.is_feed && !hooks.followed.is_empty() && start.results.len() == 1;
        let RunStart { log, sources, dead_letters, figures: stats, standstill: quiesce, .. } = start;
        let dead_letter_query = dead_letters.map(|dead_letters| dead_letters.query);
        let Recovered { table, mut operator, memory, obsolete, parts, counts } =
            continue_or_recover(hooks.kept.map(|kept| *kept), &mut journal, opening, operator, &mut results)
                .await?;
        restore_results(&mut results, &table)?;
        let since = (!obsolete.is_empty()).then(Instant::now);
        let pending = (obsolete.into_iter().map(|key| (key, None)).collect(), since);
        let mut positions = sources.iter().map(|(shard, (batch, _))| (*shard, (*batch, 0))).collect();
        advance(&mut positions, &table.positions());
        stats.set_journalled(start.journal, Positions::clone(&positions));
        let source_log = match hooks.source_log {
            Some(open) => open(positions).await,
            None => log.clone(),
        };
        let watermark_ms = table.number(&KeyKind::Clock.key(&[])).unwrap_or(0);
        stats.set_watermark(watermark_ms);
        let mut input = Input::new(source_log, sources, watermark_ms);
        input.seek(&table.positions());
        // The status has positions if an earlier run has failed on this node.
        if hooks.classifier.is_some() && !stats.status().positions.is_empty() {
            input.start_small();
        }
        if let Some(TableHooks { hidden, source: Some(source), .. }) = &hooks.table {
            input.await_commits(hidden.clone(), source.clone(), Mark::of(&table));
        }
        input.follow(hooks.followed, Progress::of(&table), &stats).await?;
        let errors = Arc::new(ErrorPolicy { dead_letter_query, reported: table.reported() });
        {
            let mut status = stats.status();
            status.waits = None;
            status.positions = input.next_batches().collect();
            status.held_bytes = table.bytes() + operator.held_bytes();
            counters::restore(&mut status, &table);
        }
        operator.watcher().into_iter().for_each(|watcher| watched_fields::restore(watcher, &table, &stats));
        stats.observe(&mut *operator);
        let mut run = Run {
            log,
            journal,
            results,
            partitioner: hooks.partitioner,
            marks_commits,
            handover: Handover::restore(&table)?,
            table_run: None,
            growth: hooks.classifier.map(|classifier| Growth::new(classifier, &stats)),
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
            shrinking: Shrinking::default(),
            last_state: hooks.last_state,
            last_rows: hooks.last_rows,
            pending,
        };
        run.results.priority = if hooks.table.is_some() { Priority::Draining } else { run.priority() };
        run.send().await?;
        run.plan_shrinking();
        if let Some(table) = hooks.table {
            run.begin_table(table, start.journal).await?;
        }
        Ok(run)
    }

    /// Returns the next LSN to read from each source shard.
    pub fn positions(&self) -> impl Iterator<Item = (ShardId, Lsn)> {
        self.input.next_batches()
    }

    /// Returns whether the run has processed this batch.
    pub fn has_read(&self, shard: ShardId, lsn: Lsn) -> bool {
        self.reader().positions().get(&shard).is_none_or(|next| next.batch > lsn)
    }

    /// Opens a feed at the current positions.
    pub(crate) fn feed(&mut self) -> Result<Feed, Failure> {
        let operator = self.operator.take().ok_or_else(step_cancelled)?;
        let feed = self.input().feed(&*operator);
        self.operator = Some(operator);
        feed
    }

    /// Whether the operator has work left from earlier rows.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_releasing() || self.operator.as_ref().is_some_and(|operator| operator.is_busy())
    }

    /// Whether the results reflect all rows so far, and only whole commits of tables.
    pub(crate) fn is_settled(&self) -> bool {
        !self.is_busy() && !self.input.is_open()
    }

    /// Whether the run may obey a request to stop.
    pub(crate) fn may_stop(&self) -> bool {
        self.is_settled() || !self.last_state.is_requested()
    }

    /// When the operator next needs a step even without rows.
    pub(crate) fn due(&mut self) -> Option<Instant> {
        if self.is_releasing() {
            return Some(Instant::now());
        }
        self.next_poll().or_else(|| self.input.next_step(self.operator.as_deref()?))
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
        let pace = self.operator.as_ref().map_or(Duration::ZERO, |operator| operator.pace());
        if self.input.entry_ms().is_some() { pace.min(CAPTURED_PACE) } else { pace }
    }

    /// Returns the reasons why the current results may be wrong.
    pub(crate) fn notices(&self) -> Vec<Notice> {
        self.stats.notices()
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
        let inspected = run_short(move || {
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
        self.shrink().await
    }

    /// Processes the next rows of the input, if there are any, and journals the outcome as one entry.
    pub(crate) async fn advance(&mut self) -> Result<(), Failure> {
        self.obey_wanted_log().await?;
        self.pace_truncation().await?;
        let mut entry = Entry::default();
        let mut bytes = self.add_step(&mut entry).await?;
        while (self.reader().is_within_batch() || self.takes_next_entry())
            && bytes < scaled(MAX_SHARED_ENTRY_BYTES)
            && (bytes <= self.input.max_step_bytes || !self.input.drains_log())
            && !self.is_busy()
            && !self.is_finished()
        {
            bytes += self.add_step(&mut entry).await?;
        }
        self.add_statements(&mut entry).await?;
        self.commit(entry).await
    }

    /// Journals the outcome of some steps, unless they have changed nothing.
    async fn commit(&mut self, mut entry: Entry) -> Result<(), Failure> {
        self.pend_mark();
        self.add_log_batches(&mut entry);
        if entry.results.is_empty() && entry.changes.is_empty() && !self.may_be_fenced() {
            self.note_journalled()?;
            return self.rest().await.map(drop);
        }
        self.write(entry).await
    }

    /// Runs one step of the operator and adds its outcome to `entry`. Returns the number of added bytes.
    async fn add_step(&mut self, entry: &mut Entry) -> Result<usize, Failure> {
        if self.is_full() {
            return self.add_full_step(entry).await;
        } else if self.is_releasing() {
            return Box::pin(self.add_released(entry)).await;
        } else if self.has_small_entry() {
            return self.add_small_entries(entry).await;
        }
        let operator = self.operator.as_deref_mut().ok_or_else(step_cancelled)?;
        let input = self.input.take(operator);
        operator.observe_commit(self.input.is_open());
        self.add_step_with(input, entry).await
    }

    async fn add_step_with(&mut self, mut input: StepInput, entry: &mut Entry) -> Result<usize, Failure> {
        let shards: BTreeSet<ShardId> = input.slices.iter().map(|slice| slice.fetched.shard).collect();
        let watermark_ms = input.watermark_ms;
        if !self.prepare_table_step(&mut input, entry).await? {
            self.pend_positions(shards);
            self.count(0, 0, Vec::new());
            return Ok(0);
        }
        let operator = self.operator.take().ok_or_else(step_cancelled)?;
        let computed = compute(operator, input, self.errors.clone()).await?;
        self.input.adapt(computed.read, &computed.step);
        self.add_computed(computed, shards, watermark_ms, entry).await
    }

    /// Takes the operator back after a step that has read these shards. Returns the number of bytes that it adds to
    /// `entry`.
    async fn add_computed(
        &mut self,
        computed: Computed,
        shards: BTreeSet<ShardId>,
        watermark_ms: u64,
        entry: &mut Entry,
    ) -> Result<usize, Failure> {
        // This comes before the journal, which therefore holds only state that has fitted. A table keeps its last step.
        if self.growth.is_none() {
            let held = self.handover.as_ref().map_or(0, Handover::held_bytes);
            self.memory.resize(computed.operator.held_bytes() + held).await?;
        }
        let Computed { operator, read, step: Step { results, changes, mut dropped }, dead_letters } =
            computed;
        self.operator = Some(operator);
        let mut bytes = self.add_effects(entry, &mut dropped).await?;
        let mut written = 0;
        let results = self.unless_held(results, entry).await?;
        let results = match self.partitioner.clone().filter(|_| !results.is_empty()) {
            Some(partitioner) => run_blocking(move || Ok(partitioned(results, &partitioner))).await?,
            None if self.marks_commits => vec![self.mark_commit_end(results)],
            None => vec![(Kind::Results, results)],
        };
        let counted = count_table_drops(&mut self.stats.status(), &dead_letters);
        counted.into_iter().for_each(|(key, value)| self.pend(key, Some(value)));
        let dead_letters = match self.errors.dead_letter_query.as_deref().filter(|_| !dead_letters.is_empty())
        {
            Some(query) => Box::pin(with_input_records(&*self.log, query, dead_letters)).await?,
            None => Vec::new(),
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
        self.stats.set_watermark(watermark_ms);
        if bytes > 0 {
            self.pend(KeyKind::Clock.key(&[]), Some(stored_number(watermark_ms)));
        }
        self.pend_positions(shards);
        self.input.take_progress().into_iter().for_each(|(key, value)| self.pend(key, value));
        self.count(read, written, dropped);
        if self.is_settled() {
            self.stats.note_initial_results();
        }
        self.note_observations();
        Ok(bytes)
    }

    fn note_observations(&mut self) {
        let Some(operator) = &mut self.operator else { return };
        self.stats.observe(&mut **operator);
        let changes = operator.watcher().map(|watcher| watched_fields::changes(watcher, &self.stats));
        changes.into_iter().flatten().for_each(|(key, value)| self.pend(key, value));
    }

    /// Records that batches were trimmed or lost before they were read. They count as dropped.
    pub fn miss(&mut self, shard: ShardId, from: Lsn, to: Lsn) {
        if self.is_full() {
            self.input().skip(shard, from, to);
        }
        // The table counts the gap when its positions reach it.
        if self.has_backlog() {
            return self.note_skipped_input();
        }
        let Some(error) = self.input.skip(shard, from, to) else { return };
        self.pend_positions([shard]);
        self.count(0, 0, vec![error]);
        self.note_skipped_input();
    }

    /// Sends the pending results.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn send(&mut self) -> Result<(), Failure> {
        let forgotten = self.results.send().await?;
        self.renumber(forgotten).await?;
        self.note_sent()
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
        if self.pending.1.is_some() {
            self.write(Entry::default()).await?;
        }
        if self.last_rows.is_requested() {
            let request = self.last_rows.clone();
            if let Some(kept) = self.into_kept_table() {
                request.send(Box::new(kept));
            }
            return Ok(());
        }
        self.shrink_before_end().await;
        if self.last_state.is_requested()
            && self.is_settled()
            && let Some(operator) = self.operator
        {
            let status = self.stats.now();
            self.last_state.send(StoppedView::of_run(
                operator,
                self.table,
                &self.journal,
                status,
                self.memory,
            ));
        }
        Ok(())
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
        self.choose_priorities(&entry);
        let (written, sent) = join(self.journal.append(&entry), self.results.send()).await;
        let lsn = written?;
        let forgotten = sent?;
        self.take_in(&entry);
        self.note_sent()?;
        self.results.add(lsn, entry.results);
        self.renumber(forgotten).await?;
        self.note_journalled()?;
        let last = self.journal.last();
        self.make_room(entry.changes.len()).await?;
        if self.journal.last() == last { Ok(()) } else { self.note_journalled() }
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
}

/// Fences earlier runs and writes the results that are left in the journal, without restoring the operator's state.
///
/// # Errors
/// See [`Failure`].
pub async fn flush_journal(start: RunStart) -> Result<(), Failure> {
    let (mut journal, mut results, opening) = open(&start).await?;
    let mut table = StateTable::default();
    let mut replay = journal.begin_replay(opening)?;
    while !replay.is_complete() {
        for packed in journal.continue_replay(&mut replay).await? {
            let lsn = packed.lsn;
            let entry = journal.unpack(packed).await?;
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
    journal.priority = Priority::Freeing;
    let opening = journal.append(&Entry { opening: true, ..Entry::default() }).await?;
    Ok((journal, results, opening))
}

fn restore_results(results: &mut Results, table: &StateTable) -> Result<(), Failure> {
    results.restore(table.about(KeyKind::Results).filter(|(key, _)| !is_guard(key)))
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
