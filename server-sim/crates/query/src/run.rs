//! One run of a query. It resumes where the previous run stopped and writes each result exactly once.

use crate::compute::{Computed, broken, compute, run_blocking};
use crate::engine::{Operator, Output, Query, RowError, SqlError, Step};
use crate::failure::Failure;
use crate::journal::{Change, Entry, Journal};
use crate::quiesce::QuiesceGate;
use crate::restore::RestoreBuffer;
use crate::results::{Kind, Results, Shards};
use crate::state_table::{KeyKind, PARTS, StateTable};
use crate::status::{DroppedRows, QueryStats};
use crate::watermark::{IDLE_LAG_MS, Watermark};
use bytes::Bytes;
use futures::future::join;
use hstream_store::{FIRST_LSN, LogStore, Lsn, ShardId, StoredBatch, now_ms};
use prost::Message as _;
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
/// Minimum interval between trims, unless the journal has too many changes.
const TRIM_INTERVAL: Duration = if cfg!(test) { Duration::from_millis(3) } else { Duration::from_secs(10) };
/// Delay before journalling positions that produced no results. Reading those rows again is harmless.
const POSITION_WRITE_DELAY: Duration = Duration::from_secs(1);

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

#[derive(Clone, PartialEq, prost::Message)]
struct Totals {
    #[prost(uint64, tag = "1")]
    read: u64,
    #[prost(uint64, tag = "2")]
    written: u64,
}

/// Stored form of [`DroppedRows`]. Shard 0 means that the last error did not belong to a single record.
#[derive(Clone, PartialEq, prost::Message)]
struct Losses {
    #[prost(uint64, tag = "1")]
    rows: u64,
    #[prost(uint64, tag = "2")]
    shard: u64,
    #[prost(uint64, tag = "3")]
    batch: u64,
    #[prost(uint32, tag = "4")]
    index: u32,
    #[prost(string, tag = "5")]
    why: String,
}

/// Changes by key. `None` deletes the entry.
type Pending = BTreeMap<Bytes, Option<Bytes>>;

/// One run of a query, from recovery until it stops, fails or is fenced.
pub struct Run {
    journal: Journal,
    results: Results,
    table: StateTable,
    /// `None` while a step is being computed.
    operator: Option<Box<dyn Operator>>,
    sources: BTreeMap<ShardId, (Lsn, usize)>,
    log: Arc<dyn LogStore>,
    watermark: Watermark,
    stats: QueryStats,
    /// The name of the query, if it has a dead-letter stream.
    puts_aside: Option<Arc<str>>,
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
        let RunStart { log, query, number, journal, mut sources, results, .. } = start;
        let RunStart { dead_letters, max_batch_bytes, figures: stats, standstill: quiesce, .. } = start;
        let (puts_aside, dead_letters) =
            dead_letters.map(|DeadLetters { query, shards }| (query, shards)).unzip();
        let mut journal = Journal::new(log.clone(), journal, query, number, max_batch_bytes, stats.clone());
        let into = (results, dead_letters.unwrap_or_default());
        let mut results = Results::new(log.clone(), query, into, max_batch_bytes, stats.clone());
        let opening = journal.append(&Entry { opening: true, ..Entry::default() }).await?;
        let (mut table, mut parts) = (StateTable::default(), vec![FIRST_LSN; PARTS as usize]);
        let mut states = RestoreBuffer::default();
        journal
            .replay(opening, |lsn, entry| {
                for part in &entry.parts {
                    table.clear(*part);
                    states.clear(*part);
                    parts.get_mut(*part as usize).into_iter().for_each(|at| *at = lsn);
                }
                for Change { key, value } in entry.changes {
                    match KeyKind::State.of(&key) {
                        Some(key) => states.set(key, value.as_deref()),
                        // A slice would keep the whole entry in memory.
                        None => table
                            .set(Bytes::copy_from_slice(&key), value.as_deref().map(Bytes::copy_from_slice)),
                    }
                }
                results.replay(lsn, &entry.renumbered, entry.results);
            })
            .await?;
        results.restore(table.about(KeyKind::Results))?;
        let (operator, forgotten, counts) = restore(operator, states).await?;
        let since = (!forgotten.is_empty()).then(Instant::now);
        let pending = (forgotten, since);
        let watermark = table
            .get(&KeyKind::Clock.key(&[]))
            .and_then(|time| Some(u64::from_be_bytes(time[..].try_into().ok()?)));
        for (shard, (next, _)) in &mut sources {
            if let Some(stored) = table.get(&KeyKind::Position.shard(*shard)) {
                *next = <[u8; 8]>::try_from(&stored[..]).map_or(*next, Lsn::from_be_bytes);
            }
        }
        let mut run = Run {
            journal,
            results,
            table,
            operator: Some(operator),
            sources,
            log,
            watermark: Watermark::from(watermark.unwrap_or(0)),
            stats,
            puts_aside,
            quiesce,
            parts,
            counts,
            trimmed: Instant::now(),
            trimmed_at: opening,
            pending,
        };
        run.tell();
        run.send().await?;
        Ok(run)
    }

    /// Returns the next LSN to read from each source shard.
    pub fn positions(&self) -> impl Iterator<Item = (ShardId, Lsn)> {
        self.sources.iter().map(|(shard, (next, _))| (*shard, *next))
    }

    /// Returns whether the run has processed this batch.
    pub fn has_read(&self, shard: ShardId, lsn: Lsn) -> bool {
        self.sources.get(&shard).is_none_or(|(next, _)| *next > lsn)
    }

    fn time(&mut self) -> u64 {
        self.watermark.read(&*self.log, self.sources.iter().map(|(shard, (next, _))| (*shard, *next)))
    }

    /// When the operator next needs a step even without rows.
    pub(crate) fn due(&mut self) -> Option<Instant> {
        let due = self.operator.as_ref()?.due_ms()?;
        if due <= self.time() {
            return Some(Instant::now());
        }
        let wait = due.saturating_add(IDLE_LAG_MS).saturating_sub(now_ms()).max(1);
        Some(Instant::now() + Duration::from_millis(wait))
    }

    /// Minimum interval between steps.
    pub(crate) fn pace(&self) -> Duration {
        self.operator.as_ref().map_or(Duration::ZERO, |operator| operator.pace())
    }

    /// Reads the current rows of a view.
    ///
    /// # Errors
    /// The engine has failed and the run cannot continue.
    pub(crate) async fn select(&mut self, select: Query) -> Result<Result<Vec<Bytes>, SqlError>, Failure> {
        let Some(operator) = self.operator.take() else {
            return Err(broken("an earlier step was cancelled"));
        };
        let (operator, rows) = run_blocking(move || {
            let rows = operator.select(&select);
            Ok((operator, rows))
        })
        .await?;
        self.operator = Some(operator);
        Ok(rows)
    }

    /// Processes batches. When this returns, their results are journalled and will be written even after a crash.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn step(&mut self, batches: Vec<(ShardId, StoredBatch)>) -> Result<(), Failure> {
        let batches: Vec<_> = batches
            .into_iter()
            .filter_map(|(shard, batch)| {
                let (next, source) = self.sources.get_mut(&shard).filter(|(next, _)| batch.lsn >= *next)?;
                *next = batch.lsn + 1;
                Some((*source, shard, batch))
            })
            .collect();
        let positions: BTreeSet<ShardId> = batches.iter().map(|(_, shard, _)| *shard).collect();
        batches.iter().for_each(|(_, shard, batch)| self.watermark.note(*shard, batch.time_ms));
        let watermark_ms = self.time();
        let Some(operator) = self.operator.take() else {
            return Err(broken("an earlier step was cancelled"));
        };
        let computed = compute(operator, batches, watermark_ms, self.puts_aside.clone()).await?;
        let Computed { operator, read, step: Step { results, changes, mut dropped }, dead_letters } =
            computed;
        self.operator = Some(operator);
        let (mut batches, mut sent, too_large) = self.results.prepare(Kind::Results, results);
        dropped.extend(too_large.iter().map(too_large_result));
        let written: u64 = batches.iter().map(|batch| u64::from(batch.records)).sum();
        let (aside, sent_aside, too_large) = self.results.prepare(Kind::DeadLetters, dead_letters);
        dropped.extend(too_large.iter().map(too_large_result));
        batches.extend(aside);
        sent.extend(sent_aside);
        let mut entry = Entry { results: batches, changes: sent, ..Entry::default() };
        entry
            .changes
            .extend(changes.into_iter().map(|(key, value)| Change { key: KeyKind::State.key(&key), value }));
        let is_needed = !entry.results.is_empty() || !entry.changes.is_empty();
        if is_needed {
            self.pend(KeyKind::Clock.key(&[]), Bytes::copy_from_slice(&watermark_ms.to_be_bytes()));
        }
        for shard in positions {
            let next = self.sources.get(&shard).map_or(FIRST_LSN, |(next, _)| *next);
            self.pend(KeyKind::Position.shard(shard), Bytes::copy_from_slice(&next.to_be_bytes()));
        }
        self.count(read, written, dropped);
        if is_needed { self.write(entry).await } else { self.rest().await.map(drop) }
    }

    /// Records that batches were trimmed or lost before they were read. They count as dropped.
    pub fn miss(&mut self, shard: ShardId, from: Lsn, to: Lsn) {
        let Some((next, _)) = self.sources.get_mut(&shard) else { return };
        *next = (*next).max(to + 1);
        let next = Bytes::copy_from_slice(&next.to_be_bytes());
        self.pend(KeyKind::Position.shard(shard), next);
        let why = format!("the batches {from} to {to} of shard {shard} were gone before they were read");
        self.count(0, 0, vec![RowError { reason: "gone", place: Some((shard, to, 0)), why }]);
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

    fn pend(&mut self, key: Bytes, value: Bytes) {
        self.pending.0.insert(key, Some(value));
        self.pending.1.get_or_insert_with(Instant::now);
    }

    fn count(&mut self, read: u64, written: u64, dropped: Vec<RowError>) {
        let mut status = self.stats.status();
        for (shard, (next, _)) in &self.sources {
            status.positions.insert(*shard, *next);
        }
        status.read += read;
        status.written += written;
        let totals = Totals { read: status.read, written: status.written };
        let mut changed = vec![(KeyKind::Totals.key(&[]), totals.encode_to_vec())];
        let mut losses: BTreeMap<&str, DroppedRows> = BTreeMap::new();
        for RowError { reason, place, why } in dropped {
            let loss = losses.entry(reason).or_default();
            *loss = DroppedRows { rows: loss.rows + 1, last: place, why };
        }
        for (reason, mut loss) in losses {
            let known = status.dropped.entry(reason.to_owned()).or_default();
            loss.rows += known.rows;
            let (shard, batch, index) = loss.last.unwrap_or_default();
            let losses = Losses { rows: loss.rows, shard, batch, index, why: loss.why.clone() };
            changed.push((KeyKind::Dropped.key(reason.as_bytes()), losses.encode_to_vec()));
            *known = loss;
        }
        drop(status);
        changed.into_iter().for_each(|(key, value)| self.pend(key, value.into()));
    }

    /// Publishes the counters recovered from earlier runs.
    fn tell(&self) {
        let mut status = self.stats.status();
        status.positions = self.positions().collect();
        if let Some(Ok(Totals { read, written })) =
            self.table.get(&KeyKind::Totals.key(&[])).map(|totals| Totals::decode(totals.clone()))
        {
            (status.read, status.written) = (read, written);
        }
        let dropped = self.table.about(KeyKind::Dropped).filter_map(|(key, value)| {
            let reason = String::from_utf8_lossy(KeyKind::Dropped.of(key)?).into_owned();
            let Losses { rows, shard, batch, index, why } = Losses::decode(value.clone()).ok()?;
            let last = (shard > 0).then_some((shard, batch, index));
            Some((reason, DroppedRows { rows, last, why }))
        });
        status.dropped = dropped.collect();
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
    }

    async fn renumber(&mut self, mut forgotten: Vec<ShardId>) -> Result<(), Failure> {
        while let Some(shard) = forgotten.pop() {
            let entry = self.results.renumber(shard).await?;
            let lsn = self.journal.append(&entry).await?;
            self.take_in(&entry);
            self.results.renumbered(shard, lsn);
            if forgotten.is_empty() {
                forgotten = self.results.send().await?;
            }
        }
        Ok(())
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
        let (mut entry, mut bytes) = (Entry::default(), 0);
        for &(_, part) in &oldest {
            if bytes > REWRITE_BYTES && entry.changes.len() >= changed {
                break;
            }
            entry.parts.push(part);
            let own = self.table.part(part).map(|(key, value)| (key.clone(), value.clone()));
            let mut changes: Vec<(Bytes, Bytes)> = own.collect();
            operator.part(part, &mut |key, state| {
                changes.push((KeyKind::State.key(key), Bytes::copy_from_slice(state)));
            });
            self.counts.get_mut(part as usize).into_iter().for_each(|count| *count = changes.len());
            bytes += changes.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            entry.changes.extend(changes.into_iter().map(|(key, value)| Change { key, value: Some(value) }));
        }
        let is_due =
            self.trimmed.elapsed() >= TRIM_INTERVAL || (has_too_many && entry.parts.len() == oldest.len());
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
}

/// Restores the operator's state. Also returns deletions for obsolete entries, and the number of entries in each part.
async fn restore(
    mut operator: Box<dyn Operator>,
    states: RestoreBuffer,
) -> Result<(Box<dyn Operator>, Pending, Vec<usize>), Failure> {
    run_blocking(move || {
        let mut forgotten = Pending::new();
        let counts = states.hand_over(|key, state| {
            if !operator.restore(key, state)? {
                forgotten.insert(KeyKind::State.key(key), None);
            }
            Ok(())
        })?;
        Ok((operator, forgotten, counts))
    })
    .await
}

fn too_large_result(output: &Output) -> RowError {
    let why = format!(
        "a result of {} bytes with the key {:?} is larger than a batch",
        output.record.len(),
        output.key
    );
    RowError { reason: "result too large", place: None, why }
}
