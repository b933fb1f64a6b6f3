//! Results for a reader that is there now: nothing is kept, and nothing is left when it goes.

use crate::clock::{BEHIND_MS, Clock};
use crate::compute::{Computed, broken, compute};
use crate::engine::{Output, Work};
use crate::failure::Failure;
use crate::serve::{fill, unreadable};
use hstream_records::followers::{Followers, IN_BULK};
use hstream_store::{LogStore, Lsn, ShardId, now_ms};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// A query that lasts as long as this does.
pub struct Watch {
    followers: Followers,
    /// None while a step is computed.
    work: Option<Box<dyn Work>>,
    /// The next batch of each shard, and the place of its stream in the query.
    sources: BTreeMap<ShardId, (Lsn, usize)>,
    log: Arc<dyn LogStore>,
    clock: Clock,
    /// When the next step may begin.
    next: Instant,
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("sources", &self.sources).finish_non_exhaustive()
    }
}

impl Watch {
    /// Reads each shard from this batch on; beside it stands the place of the shard's stream in the query.
    ///
    /// # Errors
    /// [`Failure::NoSource`]; what the store reports.
    pub fn open(
        log: Arc<dyn LogStore>,
        sources: BTreeMap<ShardId, (Lsn, usize)>,
        work: Box<dyn Work>,
    ) -> Result<Watch, Failure> {
        let places = sources.iter().map(|(shard, (next, _))| (*shard, Some((*next, 0))));
        let followers = Followers::open(log.clone(), places, IN_BULK).map_err(unreadable)?;
        Ok(Watch { followers, work: Some(work), sources, log, clock: Clock::default(), next: Instant::now() })
    }

    /// The next results, at least one, as soon as there are some. Records that are gone before they are read are passed over.
    ///
    /// # Errors
    /// [`Failure::NoSource`]; [`Failure::Engine`]; what the store reports. Also if an earlier call was given up.
    pub async fn next(&mut self) -> Result<Vec<Output>, Failure> {
        loop {
            let due = self.work.as_ref().and_then(|work| work.due_ms());
            let due = due.map(|due| due.saturating_add(BEHIND_MS).saturating_sub(now_ms()).max(1));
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
                self.clock.note(shard, batch.time_ms);
                Some((*place, shard, batch))
            });
            let batches: Vec<_> = batches.collect();
            let positions = self.sources.iter().map(|(shard, (next, _))| (*shard, *next));
            let clock_ms = self.clock.read(&*self.log, positions);
            let Some(work) = self.work.take() else { return Err(broken("an earlier step was given up")) };
            let Computed { work, step, .. } = compute(work, batches, clock_ms, None).await?;
            self.next = Instant::now() + work.pace();
            self.work = Some(work);
            if !step.results.is_empty() {
                return Ok(step.results);
            }
        }
    }
}
