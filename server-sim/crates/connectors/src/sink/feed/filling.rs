//! Turns the batches of a stream into the lines of a feed.

use super::{Feed, Filled};
use crate::airbyte::Rejected;
use crate::run::Failure;
use crate::sink::batch_cursor::BatchCursor;
use crate::sink::change_records::is_truncation;
use crate::sink::copy::LOST_CHANGES;
use crate::sink::declared::Declared;
use crate::sink::lines::add_attributes;
use crate::sink::pending_states::{Amount, ShardOffset, ShardProgress, add};
use crate::sink::rejected::MAX_WAITING;
use hstream_records::tailer::TailEvent;
use hstream_store::{ShardId, StoredBatch};
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::change::Attributes;
use hstreamdb_proto::change::payload::Input;
use tokio::time::Instant;

impl Feed<'_> {
    /// Writes lines into the buffer until it is full or a state is due.
    pub(super) async fn fill(&mut self) -> Result<Filled, Failure> {
        let context = self.stream_context;
        let settings = &self.stream_context.run.settings;
        let follows_commits = context.has_tables() && settings.view.is_some();
        let follows_snapshots =
            context.has_tables() && settings.view.is_none() && settings.input != Input::Rows;
        while self.buffer.len() < self.at_once && self.replacement.is_none_or(|rest| rest.records > 0) {
            let Some(batch) = &mut self.batch else {
                match self.shards.try_next().await.map_err(|error| context.unreadable(error))? {
                    None => return Ok(Filled::CaughtUp),
                    Some(TailEvent::Missing { shard, gap }) => {
                        context.missing(shard, gap).await;
                        self.missed().await?;
                    }
                    Some(TailEvent::Batch { shard, batch, skip }) => self.open(shard, batch, skip).await?,
                }
                continue;
            };
            let declaration = self.schema.declared().and_then(Declared::of_stream);
            if declaration.is_some_and(|used| Some(used) != context.declaration().as_ref()) {
                return Ok(Filled::Undeclared);
            }
            let mut misfits = Vec::new();
            let room = match self.replacement {
                Some(rest) => rest.records,
                None if follows_commits || self.bounds.is_inside() => u64::MAX,
                None => self.limits.room(self.since_state.amount, self.all.amount),
            };
            // Each shard has its own truncate record, and a table would lose the later rows of the shards that are
            // ahead.
            let refuses_truncation =
                context.keeps_table() && context.stream.shards.len() > 1 && !self.shards.is_by_time();
            let finds_truncation = refuses_truncation
                || self.schema.wrapped().is_some()
                || (declaration.is_some() && context.extension().changes);
            let mut is_refused = false;
            let mut needs_check = false;
            let start = self.buffer.len();
            let mut records = 0;
            let mut declared = true;
            while records < room && self.buffer.len() < self.at_once && misfits.len() < MAX_WAITING {
                let Some((index, record)) = batch.next() else { break };
                let truncates =
                    finds_truncation && is_truncation(record, settings.input, &mut self.converted);
                is_refused = truncates && refuses_truncation;
                // The snapshot after a truncation may have other columns or another key.
                needs_check = truncates && !std::mem::take(&mut self.is_declaration_checked);
                if is_refused || needs_check {
                    break;
                }
                if truncates {
                    context.report_truncation();
                }
                let attributes =
                    if follows_snapshots { Attributes::of(record) } else { Attributes::default() };
                let is_deferred = truncates
                    && self.bounds.defers(context, (index, attributes), &self.lines, &mut self.buffer);
                match self
                    .schema
                    .declared()
                    .filter(|_| !truncates)
                    .map_or(Ok(&record[..]), |all| all.conform(record, &mut self.converted))
                {
                    Ok(_) if is_deferred => {}
                    Ok(conformed) => {
                        declared = self.lines.record(index, conformed, self.schema, &mut self.buffer).is_ok();
                        if declared && settings.export_attributes {
                            add_attributes(&mut self.buffer, record);
                        }
                    }
                    Err(reason) => {
                        let record =
                            RecordId { shard_id: batch.shard, batch_id: batch.lsn, batch_index: index };
                        misfits.push(Rejected { record, reason });
                    }
                }
                // Without an error stream, delivery ends before a record that does not fit.
                if !declared || !(misfits.is_empty() || context.keeps_notes()) {
                    break;
                }
                self.bounds.passed(context, attributes, &self.lines, &mut self.buffer);
                batch.pass();
                records += 1;
            }
            let shard = batch.shard;
            let reached = batch.reached();
            let ends = batch.next().is_none();
            if follows_commits && records > 0 {
                self.bounds.is_in_commit = !ends || batch.is_continued;
            }
            if ends {
                self.batch = None;
            }
            let amount = Amount { records, bytes: (self.buffer.len() - start) as u64 };
            // No state may cover a skipped record before the error stream has it.
            let noted = context.leave_out_misfits(misfits).await;
            if records > 0 && (noted.is_ok() || !context.keeps_notes()) {
                self.sent(shard, reached, amount);
            }
            noted?;
            if is_refused {
                return Err(Failure::lasting(format!(
                    "stream {:?} has several shards and a record that removes all rows, which a table cannot apply in \
                     order; use a stream with one shard, or CREATE TABLE … FROM this stream and export it with \"view\"",
                    context.stream.name
                )));
            }
            if !declared || (needs_check && context.is_redeclared(self.schema).await?) {
                return Ok(Filled::Undeclared);
            }
            self.is_declaration_checked |= needs_check;
            if records == room
                || (follows_commits && self.state_due().is_some_and(|due| due <= Instant::now()))
            {
                break;
            }
        }
        Ok(Filled::Full)
    }

    /// Handles records that cannot be delivered.
    async fn missed(&self) -> Result<(), Failure> {
        if self.stream_context.run.settings.view.is_some() {
            self.stream_context.missed_changes().await?;
        } else if self.stream_context.is_copy() {
            self.stream_context.mark_stale(LOST_CHANGES).await?;
        }
        match self.replacement {
            Some(_) => Err(Failure::passing("rows of the view are missing, so the old rows stay")),
            None => Ok(()),
        }
    }

    async fn open(&mut self, shard: ShardId, batch: StoredBatch, skip: u32) -> Result<(), Failure> {
        let lsn = batch.lsn;
        let records = batch.records;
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
}
