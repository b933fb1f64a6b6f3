//! Push queries, which serve one connected reader and store nothing.

use crate::compute::{Computed, broken, compute};
use crate::engine::{Operator, Output};
use crate::failure::Failure;
use crate::serve::{fill, unreadable};
use crate::watermark::{IDLE_LAG_MS, Watermark};
use hstream_records::followers::{BULK_READ_LIMITS, Tailer};
use hstream_store::{LogStore, Lsn, ShardId, now_ms};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// A query without a journal. It stops when it is dropped.
pub struct TransientQuery {
    followers: Tailer,
    /// `None` while a step is being computed.
    operator: Option<Box<dyn Operator>>,
    /// For each shard, the next LSN and the index of its stream in the query.
    sources: BTreeMap<ShardId, (Lsn, usize)>,
    log: Arc<dyn LogStore>,
    watermark: Watermark,
    /// When the next step may begin.
    next: Instant,
}

impl fmt::Debug for TransientQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("sources", &self.sources).finish_non_exhaustive()
    }
}

impl TransientQuery {
    /// Starts the query. `sources` gives each shard's start LSN and the index of its stream in the query.
    ///
    /// # Errors
    /// [`Failure::NoSource`], or a store error.
    pub fn open(
        log: Arc<dyn LogStore>,
        sources: BTreeMap<ShardId, (Lsn, usize)>,
        operator: Box<dyn Operator>,
    ) -> Result<TransientQuery, Failure> {
        let places = sources.iter().map(|(shard, (next, _))| (*shard, Some((*next, 0))));
        let followers = Tailer::open(log.clone(), places, BULK_READ_LIMITS).map_err(unreadable)?;
        Ok(TransientQuery {
            followers,
            operator: Some(operator),
            sources,
            log,
            watermark: Watermark::default(),
            next: Instant::now(),
        })
    }

    /// Waits for at least one result. Records that are trimmed or lost before they are read are skipped.
    ///
    /// # Errors
    /// [`Failure::NoSource`], [`Failure::Engine`], or a store error. It also fails if an earlier call was cancelled during a
    /// step.
    pub async fn next(&mut self) -> Result<Vec<Output>, Failure> {
        loop {
            let due = self.operator.as_ref().and_then(|operator| operator.due_ms());
            let due = due.map(|due| due.saturating_add(IDLE_LAG_MS).saturating_sub(now_ms()).max(1));
            tokio::select! {
                ready = self.followers.ready() => ready.map_err(unreadable)?,
                () = sleep(Duration::from_millis(due.unwrap_or(0))), if due.is_some() => {}
            }
            sleep_until(self.next).await;
            let mut batches = Vec::new();
            fill(&mut batches, &mut self.followers).await?;
            let batches = batches.into_iter().filter_map(|(shard, batch)| {
                let (next, place) = self.sources.get_mut(&shard)?;
                *next = batch.lsn + 1;
                self.watermark.note(shard, batch.time_ms);
                Some((*place, shard, batch))
            });
            let batches: Vec<_> = batches.collect();
            let positions = self.sources.iter().map(|(shard, (next, _))| (*shard, *next));
            let watermark_ms = self.watermark.read(&*self.log, positions);
            let Some(operator) = self.operator.take() else {
                return Err(broken("an earlier step was cancelled"));
            };
            let Computed { operator, step, .. } = compute(operator, batches, watermark_ms, None).await?;
            self.next = Instant::now() + operator.pace();
            self.operator = Some(operator);
            if !step.results.is_empty() {
                return Ok(step.results);
            }
        }
    }
}
