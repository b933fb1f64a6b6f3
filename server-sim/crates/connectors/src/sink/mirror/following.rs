//! Follows the commit log of a mirror's source, and keeps the list of tables current.

use super::exchange::Halt;
use super::position::MirrorPosition;
use super::state::Mirror;
use super::table::{Condition, Table};
use super::{messages, peers};
use crate::run::Failure;
use crate::sink::generations;
use crate::sink::offsets::ONE_BATCH;
use crate::sink::pending_states::ShardOffset;
use crate::sink::positions::positions_after;
use crate::sink::stream_context::unreadable;
use crate::status::stop_reason;
use hstream_records::commit_log::{Commit, CommitReader, Link, TableCommit, batch_position, readable_end};
use hstream_store::{ShardId, StoreError};
use hstream_streams::error::ServerError;
use hstream_streams::stream::StreamId;
use hstream_task::Activity;
use hstreamdb_proto::change::TableState;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Interval between the searches for tables to try again, and for records that no commit will cover.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn source_is_gone(source: &str) -> Failure {
    Failure::passing(format!("source {source} was deleted; create it again, or delete this sink"))
}

impl Mirror<'_> {
    /// Advances to `first`, and then to each later commit, until the run is stopped.
    pub async fn follow(&mut self, log: ShardId, first: Commit) -> Result<(), Halt> {
        let run = self.run;
        let sink = &self.sources.definition;
        let mut commits = CommitReader::open(run.records.clone(), log, first.lsn).map_err(Failure::from)?;
        if !self.listen_until(|mirror| mirror.start.is_some()).await? {
            return Ok(());
        }
        self.check_restore().await?;
        let mut number = first.number;
        self.adopt(log, first).await?;
        self.report_tables();
        let from = positions_after(self.tables.iter().map(|table| table.position.offsets.clone()));
        self.lanes.log =
            run.streams.count_reads(&self.sources.context.reader(sink), &from, run.records.clone()).await;
        let mut is_backlog = true;
        let mut upkeep_at = Instant::now();
        loop {
            if upkeep_at <= Instant::now() {
                is_backlog |= self.resume_tables().await? | self.admit_other_writers().await?;
                self.source_stop = self.stop_of_source();
                upkeep_at = Instant::now() + UPKEEP_INTERVAL;
            }
            if !self.declare().await? {
                return Ok(());
            }
            self.tables.iter_mut().for_each(|table| table.skip_superseded(&*run.records));
            if !self.merge(std::mem::take(&mut is_backlog)).await? {
                return Ok(());
            }
            self.send_conditions();
            if run.stop.is_cancelled() {
                self.state();
                return self.flush().await;
            }
            let next = match commits.try_next().await {
                Ok(next) => next,
                Err(error) => return self.fail_without_log(error).await,
            };
            let idle_due =
                self.open.began.map(|began| self.limits.state_due_when_idle(self.open.amount, began));
            if self.is_state_due() || (next.is_none() && idle_due.is_some_and(|due| due <= Instant::now())) {
                self.state();
                self.flush().await?;
            }
            if let Some(commit) = next {
                let has_missed_commits = std::mem::replace(&mut number, commit.number) + 1 != commit.number;
                is_backlog = self.adopt(log, commit).await? || has_missed_commits;
                continue;
            }
            let due =
                idle_due.filter(|_| self.open.began.is_some()).map_or(upkeep_at, |due| due.min(upkeep_at));
            self.flush().await?;
            self.lanes.release();
            let is_idle = self.open.began.is_none() && self.unconfirmed.states.is_empty();
            run.progress.waits(is_idle.then(|| ("there are no new records".to_owned(), None)));
            tokio::select! {
                line = self.process.output.next() => self.hear(line).await?,
                woken = commits.wait() => {
                    run.progress.waits(None);
                    if let Err(error) = woken {
                        return self.fail_without_log(error).await;
                    }
                }
                () = run.stop.cancelled() => {}
                () = sleep_until(due) => {}
            }
        }
    }

    fn stop_of_source(&self) -> Option<Condition> {
        let (catalog, name) = (self.sources.context.catalog.read(), self.sources.definition.source()?);
        let source = catalog.definition(name)?;
        let status = catalog.status(name)?;
        let activity = (**status).clone().under(source.intent).activity;
        let state = if activity == Activity::Paused { TableState::InSync } else { TableState::Failed };
        stop_reason(source, activity).map(|reason| Condition { state, reason })
    }

    /// Fails between two commits. If the source was deleted, the destination first stores that for its readers.
    async fn fail_without_log(&mut self, error: StoreError) -> Result<(), Halt> {
        let StoreError::ShardNotFound(_) = error else { return Err(Failure::from(error).into()) };
        let failure = source_is_gone(self.sources.definition.source().unwrap_or_default());
        self.source_stop = Some(Condition { state: TableState::Failed, reason: failure.why.clone() });
        self.state();
        self.flush().await?;
        self.listen_until(|mirror| mirror.unconfirmed.states.is_empty()).await?;
        Err(failure.into())
    }

    /// Makes a commit the next goal. Returns whether it has a new or released table, which may have a backlog.
    async fn adopt(&mut self, log: ShardId, commit: Commit) -> Result<bool, Failure> {
        let ends_wait = self.ends_wait(log, &commit);
        self.is_partial = commit.is_partial;
        self.commit_time_us = match commit.commit_time_us {
            // The source has only taken snapshots.
            0 => commit.time_ms.saturating_mul(1000).cast_signed(),
            time => time,
        };
        let mut is_listed = vec![false; self.tables.len()];
        let mut has_new = false;
        for listed in commit.tables {
            let known = self.by_name.get(&listed.table).copied();
            let is_same = |table: &Table| table.commit.stream_id == listed.stream_id;
            let index = known.unwrap_or(self.tables.len());
            if !self.tables.get(index).is_some_and(is_same) {
                let Some(table) = self.open_table(log, &listed).await? else { continue };
                self.place(index, table);
                has_new = true;
            }
            let Some(table) = self.tables.get_mut(index) else { continue };
            is_listed.get_mut(index).into_iter().for_each(|is_listed| *is_listed = true);
            if table.link.schema(listed.schema_version).is_none()
                && let Some(link) = Link::get(&*self.sources.context.meta, listed.stream_id, log).await?
            {
                table.link = link;
            }
            let readable =
                |&(shard, end): &(ShardId, _)| (shard, readable_end(&*self.run.records, shard, end));
            table.ends.clear();
            table.ends.extend(listed.ends.iter().map(readable));
            table.position.is_omitted &= listed.is_dropped;
            table.commit = listed;
        }
        for (table, _) in self.tables.iter_mut().zip(is_listed).filter(|(_, is_listed)| !is_listed) {
            (table.commit.state, table.commit.is_dropped) = (TableState::Failed, true);
            "the source no longer captures it".clone_into(&mut table.commit.reason);
        }
        self.adopt_uncaptured(commit.uncaptured_hash).await?;
        if ends_wait {
            has_new |= self.release_tables().await?;
        }
        Ok(has_new)
    }

    /// Adds a table, or replaces one whose stream was created again.
    fn place(&mut self, index: usize, mut table: Table) {
        self.by_name.insert(table.commit.table.clone(), index);
        let Some(earlier) = self.tables.get_mut(index) else { return self.tables.push(table) };
        earlier.ends.iter().for_each(|(shard, _)| self.lanes.close(*shard));
        (table.retry_at, table.failure) = (earlier.retry_at, earlier.failure.take());
        (table.reported, table.position.had_rows) = (std::mem::take(&mut earlier.reported), true);
        (table.is_new, table.is_announced) = (false, earlier.is_announced);
        *earlier = table;
    }

    /// Returns `None` for a table that has no records for this sink.
    async fn open_table(&mut self, log: ShardId, listed: &TableCommit) -> Result<Option<Table>, Failure> {
        let run = self.run;
        let stream = &listed.stream;
        if !self.sources.definition.mirrored.as_ref().is_some_and(|source| source.writes(stream)) {
            let text = format!(
                "the source now writes stream {stream:?}; reset the sink, which checks its rights again"
            );
            return if listed.is_dropped { Ok(None) } else { Err(Failure::lasting(text)) };
        }
        let Some(link) = Link::get(&*self.sources.context.meta, listed.stream_id, log).await? else {
            return Ok(None);
        };
        let resets = generations::begin(run, None, stream, &[]).await?.resets;
        let mut table = Table::new(listed.clone(), link, resets);
        table.is_held = self.is_restored;
        let failed = |error: ServerError| Failure::passing(error.to_string());
        let id = StreamId(listed.stream_id);
        let exists = || run.streams.by_name(stream).is_some_and(|found| found.id == id);
        if !exists() {
            run.streams.catch_up().await.map_err(failed)?;
        }
        table.has_stream = exists();
        if table.has_stream && run.settings.hold_records {
            run.streams.prepare_hold(id).await.map_err(failed)?;
        }
        let of_table = |position: &mut MirrorPosition| position.tables.remove(&listed.table);
        table.go_to(self.start.as_mut().and_then(of_table));
        if table.is_new && listed.is_dropped {
            table.position.is_omitted = true;
            table.position.offsets =
                listed.ends.iter().map(|&(shard, end)| (shard, ShardOffset::after(end))).collect();
        }
        match self.early_reports.remove(&table.name) {
            Some((failure, mut since)) if failure.state == TableState::Failed => {
                table.fail(failure, of_table(&mut since))
            }
            Some((condition, _)) => table.reported = condition,
            None => {}
        }
        Ok(Some(table))
    }

    /// Sends the declarations that the next records need. Returns false if the run stops.
    async fn declare(&mut self) -> Result<bool, Halt> {
        let streams: Vec<_> = self.tables.iter_mut().filter_map(Table::declaration).collect();
        if !streams.is_empty() {
            let catalog = peers::catalog(&self.sources.context, streams).await?;
            messages::catalog(&mut self.buffer, &catalog);
        } else if !self.tables.iter().any(|table| table.awaits_report) {
            return Ok(true);
        }
        self.open.began.get_or_insert_with(Instant::now);
        self.flush().await?;
        // The condition and the position of a table depend on what the destination finds.
        self.listen_until(|mirror| !mirror.tables.iter().any(|table| table.awaits_report)).await
    }

    /// Tries the failed tables again whose delay has passed. Returns whether there is one.
    async fn resume_tables(&mut self) -> Result<bool, Failure> {
        let is_included = self.run.program.is_included();
        let now = Instant::now();
        let mut has_resumed = false;
        for table in &mut self.tables {
            if !table.commit.is_dropped
                && table.has_stream
                && table.retry_at.take_if(|due| *due <= now).is_some()
            {
                if !has_resumed && is_included {
                    // The owner of the table may have been dropped.
                    let catalog = peers::catalog(&self.sources.context, Vec::new()).await?;
                    messages::catalog(&mut self.buffer, &catalog);
                }
                table.awaits_report |= is_included && table.position.offsets.is_empty();
                messages::resume(&mut self.buffer, &table.name);
                table.failure.iter_mut().for_each(|(_, until)| *until = self.unconfirmed.newest + 1);
                (table.sent, has_resumed) = (None, true);
            }
        }
        Ok(has_resumed)
    }

    /// Extends each shard whose last batch has no position, and so may never get a commit. Returns whether there is
    /// one.
    async fn admit_other_writers(&mut self) -> Result<bool, Failure> {
        let mut has_more = false;
        for table in self.tables.iter_mut().filter(|table| table.is_active() && !table.is_behind()) {
            for index in 0..table.ends.len() {
                let Some(&(shard, _)) = table.ends.get(index) else { break };
                let tail = match self.run.records.tail(shard) {
                    Err(StoreError::ShardNotFound(_)) => {
                        table.has_stream = false;
                        break;
                    }
                    tail => tail?,
                };
                if tail < table.next_lsn(shard) {
                    continue;
                }
                let last = self.run.records.read(shard, tail, ONE_BATCH).await;
                let last = last.map_err(|error| unreadable(&table.commit.stream, error))?.batches.pop();
                if last.is_some_and(|batch| batch_position(&batch).is_none()) {
                    table.ends.splice(index..=index, [(shard, tail)]);
                    has_more = true;
                }
            }
        }
        Ok(has_more)
    }
}
