//! The handle of one query on its owner.

use super::context::QueryContext;
use super::previous_rows::PreviousSlot;
use super::run_loop::{Abort, RunLoop};
use super::starvation::Origin;
use crate::cluster::ownership::Claim;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::report::Report;
use crate::store::ShardId;
use crate::task::{Progress, Runner, Status, TaskHandle};
use hstream_query::{
    Fullness, InputHold, KeptTable, LastState, Positions, QueryStats, SnapshotRead, TableLink,
};
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// A query that this node serves, or has served since it started.
#[derive(Debug)]
pub(crate) struct QueryHandle {
    id: String,
    context: Arc<QueryContext>,
    /// Held while the query is created, started, stopped or deleted.
    pub turn: tokio::sync::Mutex<()>,
    /// Applies to all its runs.
    pub hold: InputHold,
    /// The statements and snapshots of a table.
    pub table: TableLink,
    pub last_state: LastState,
    pub last_rows: LastState<Box<KeptTable>>,
    /// The rows of a table for the runs that start next.
    pub kept: Mutex<Option<Box<KeptTable>>>,
    pub previous: PreviousSlot,
    runs: Mutex<Option<Running>>,
}

/// The handles to a query's run loop.
#[derive(Debug, Clone)]
struct Running {
    runner: Arc<Runner>,
    stats: QueryStats,
    abort: Arc<OnceLock<Abort>>,
    started: Instant,
    view_reads: mpsc::Sender<Box<SnapshotRead>>,
}

/// Maximum queued reads of a view.
const MAX_QUEUED_VIEW_READS: usize = 256;

impl TaskHandle for QueryHandle {
    fn name(&self) -> &str {
        &self.id
    }

    fn turn(&self) -> &tokio::sync::Mutex<()> {
        &self.turn
    }

    fn runner(&self) -> Option<Arc<Runner>> {
        Some(self.runs()?.runner)
    }

    fn forget_runs(&self) {
        *self.runs.lock() = None;
    }
}

impl QueryHandle {
    pub fn new(id: &str, context: Arc<QueryContext>) -> QueryHandle {
        QueryHandle {
            id: id.to_owned(),
            context,
            turn: tokio::sync::Mutex::default(),
            hold: InputHold::default(),
            table: TableLink::default(),
            last_state: LastState::default(),
            last_rows: LastState::default(),
            kept: Mutex::default(),
            previous: PreviousSlot::default(),
            runs: Mutex::default(),
        }
    }

    fn runs(&self) -> Option<Running> {
        self.runs.lock().clone()
    }

    /// Returns the live report, if this node's run is the current one.
    pub fn report(&self) -> Option<Report> {
        let Running { runner, stats, abort, .. } = self.runs()?;
        let report = runner.is_current().then(|| Report::now(runner.progress().status(), &stats))?;
        Some(abort.get().copied().unwrap_or_default().add_to(report))
    }

    /// Returns for how long the query has been running on this node.
    pub fn running_time(&self) -> Option<Duration> {
        Some(self.active_runs()?.started.elapsed())
    }

    /// Returns the positions in a journal, while the query runs with it on this node.
    pub fn journalled(&self, journal: ShardId) -> Option<Positions> {
        self.active_runs()?.stats.journalled(journal)
    }

    /// Returns why a table cannot grow, without building its report.
    pub fn fullness(&self) -> Option<Fullness> {
        self.runs.lock().as_ref()?.stats.fullness()
    }

    /// Returns the live status, while the query runs on this node.
    pub fn stats(&self) -> Option<QueryStats> {
        Some(self.active_runs()?.stats)
    }

    fn active_runs(&self) -> Option<Running> {
        self.runs().filter(|runs| runs.runner.is_active() && runs.runner.is_current())
    }

    /// Starts the run loop after the delay `pause`. No run may be active, and the caller must hold `turn`.
    pub fn start(&self, claim: Claim, earlier: Status, pause: Duration) {
        let progress = Arc::new(Progress::after(earlier));
        let stats = QueryStats::default();
        let stored = self.context.catalog.read().report(&self.id).cloned().unwrap_or_default();
        stats.inherit(stored.held_bytes as usize, stored.full.as_ref().map(|full| full.limit()));
        let origin = Origin::note(&stored, progress.status().revision, self.context.ownership.me());
        let abort = Arc::new(OnceLock::new());
        let (view_reads, asked) = mpsc::channel(MAX_QUEUED_VIEW_READS);
        let runs = |stop_signal| {
            let id = self.id.clone();
            let context = self.context.clone();
            let claim = claim.clone();
            let progress = progress.clone();
            let stats = stats.clone();
            RunLoop {
                id,
                context,
                claim,
                progress,
                stats,
                stop_signal,
                abort: abort.clone(),
                hold: self.hold.clone(),
                table: self.table.clone(),
                last_state: self.last_state.clone(),
                last_rows: self.last_rows.clone(),
                kept: Mutex::new(self.kept.lock().take()),
            }
            .run_all(asked, pause, origin)
        };
        let runner = Runner::start(claim.clone(), progress.clone(), runs);
        let running = Running { runner: Arc::new(runner), stats, abort, started: Instant::now(), view_reads };
        *self.runs.lock() = Some(running);
    }

    /// Returns the queue for reads of the query's view, while the query runs on this node.
    pub fn view_reads(&self) -> Option<mpsc::Sender<Box<SnapshotRead>>> {
        self.active_runs().map(|runs| runs.view_reads)
    }

    /// Changes the definition as the query's owner. The change is durable on return. The caller must hold
    /// `turn`.
    ///
    /// # Errors
    /// Those of `change`, in which case nothing is written; [`Class::QueryNotFound`]; store errors.
    pub async fn change(
        &self,
        claim: &Claim,
        change: impl FnOnce(&mut Definition) -> Result<()>,
    ) -> Result<Arc<Definition>> {
        let QueryContext { ownership, catalog, .. } = &*self.context;
        // Make sure that an earlier write with a lost response is either applied or can no longer be.
        ownership.settle(claim).await?;
        catalog.fetch(&Definition::key(&self.id)).await?;
        let found = catalog.read().definition(&self.id).cloned();
        let mut definition = (*found.ok_or_else(|| not_found(&self.id))?).clone();
        change(&mut definition)?;
        self.context.adapt_indexes(&mut definition);
        self.context.write(claim, &definition).await?;
        self.stats().iter().for_each(|stats| self.context.choose_indexes(&self.id, stats));
        Ok(Arc::new(definition))
    }
}

pub(crate) fn not_found(id: &str) -> ServerError {
    ServerError::new(Class::QueryNotFound, id)
}
