//! Reads of views. A view is the current state of a grouping query.

use super::held_views::Tails;
use crate::cluster::ownership::Kind;
use crate::disk_space::DiskSpace;
use crate::error::{Class, Code, Result, ServerError};
use crate::query::definitions::definition::{Definition, Source};
use crate::query::definitions::report::{Dropped, dropped_rows};
use crate::query::running::manager::Queries;
use crate::store::{Lsn, ShardId, background};
use crate::task::DesiredState;
use hstream_query::engine::{Context, Query, RowSet};
use hstream_query::{Failure, SnapshotRead};
use hstreamdb_proto::api::TaskStatusPb;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// Maximum wait for a view to start and to catch up with earlier appends.
pub(crate) const VIEW_READ_TIMEOUT: Duration = Duration::from_secs(20);
/// Poll interval while a view's query is not running yet.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval at which a waiting read checks whether a full disk has stalled the view's query.
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The result of a `SELECT` from a view, with the facts that qualify it.
#[derive(Debug)]
pub struct ViewRows {
    /// The rows. They are a snapshot, so a slow reader does not delay the view.
    pub rows: Box<dyn RowSet>,
    /// The source rows that the view's query has dropped, by reason.
    pub dropped: BTreeMap<String, Dropped>,
    /// The state of the view's query, if it is stopped or waits for disk space.
    pub state: Option<TaskStatusPb>,
    /// The reason why the query was aborted, or waits.
    pub trouble: Option<String>,
}

/// The arguments of one read.
#[derive(Clone, Copy)]
struct Read<'a> {
    select: &'a Query,
    context: &'a Context,
    max_bytes: usize,
    held_at: Option<&'a Tails>,
}

impl Queries {
    /// Returns the query that maintains a view. Refreshes the catalog before reporting it missing.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`]; store errors.
    pub async fn view(&self, name: &str) -> Result<Arc<Definition>> {
        let known = || self.context.catalog.read().view(name).cloned();
        if let Some(known) = known() {
            return Ok(known);
        }
        self.context.catalog.catch_up().await?;
        known().ok_or_else(|| ServerError::new(Class::ViewNotFound, name))
    }

    /// Reads a view that this node serves. The rows of a running view reflect all earlier appends. A stopped view returns its
    /// last rows. The snapshot takes at most `max_bytes`. `held_at` has the batches at which the caller holds the view.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`], [`Class::InvalidQuerySql`]; [`Class::StreamNotFound`] if the source was deleted;
    /// [`Class::WrongServer`] if the view moves to another node; [`Class::ServerNotAvailable`] after [`VIEW_READ_TIMEOUT`].
    pub async fn read_view(
        &self,
        view: &str,
        select: &Query,
        context: &Context,
        max_bytes: usize,
        held_at: Option<&Tails>,
    ) -> Result<ViewRows> {
        let (first, read) = (self.view(view).await?, Read { select, context, max_bytes, held_at });
        let mut definition = first.clone();
        let attempts = async {
            loop {
                let rows = match self.stopped_state(&definition).await? {
                    Some(state) => self.read_stopped(&definition, state, read).await?,
                    None => {
                        self.check_table_may_run(&definition)?;
                        tokio::select! {
                            biased;
                            rows = self.read_running(&definition, read) => rows?,
                            () = self.stall_on_full_disk(&definition) => None,
                        }
                    }
                };
                if let Some(rows) = rows {
                    return Ok(rows);
                }
                if self.context.ownership.is_elsewhere(Kind::Query, &definition.id) {
                    return Err(ServerError::new(Class::WrongServer, "View is bound to a different node"));
                }
                sleep(POLL_INTERVAL).await;
                definition = self.view(view).await?;
                // The caller's rights were checked for the sources of the first definition.
                let checked = first.protected_names();
                if !definition.protected_names().iter().all(|name| checked.contains(name)) {
                    let text = format!("view {view} was replaced during the read; try again");
                    return Err(ServerError::new(Class::ServerNotAvailable, text));
                }
            }
        };
        let rows =
            timeout(VIEW_READ_TIMEOUT, attempts).await.map_err(|_| self.not_ready(view, &definition))??;
        *self.view_reads.lock().entry(definition.id.clone()).or_default() += 1;
        Ok(rows)
    }

    /// Refuses a table whose token has lost a right. Its readers need other rights, so they would wait for it in vain.
    fn check_table_may_run(&self, view: &Definition) -> Result<()> {
        if !view.is_table {
            return Ok(());
        }
        view.check_maker(&self.context.tokens).map_err(|why| {
            ServerError::plain(
                Code::FailedPrecondition,
                format!("table {} has stopped: {why}", view.result.name),
            )
        })
    }

    /// Returns the state of a view whose query does not run, or `None` if it runs or is about to.
    async fn stopped_state(&self, definition: &Definition) -> Result<Option<TaskStatusPb>> {
        if definition.intent.wanted == DesiredState::Running && self.deleted_source(definition).is_some() {
            // This node may not know a new stream yet.
            self.context.streams.catch_up().await?;
            self.deleted_source(definition).map_or(Ok(()), Err)?;
        }
        let state = self.report_of(&definition.id).state(definition.intent, definition.terminated);
        let stopped = [TaskStatusPb::TaskPaused, TaskStatusPb::TaskTerminated, TaskStatusPb::TaskAborted];
        Ok((stopped.contains(&state) || self.waits_for_disk_space(definition)).then_some(state))
    }

    /// Whether the query cannot continue until there is space for its journal. It answers no reads meanwhile.
    fn waits_for_disk_space(&self, definition: &Definition) -> bool {
        self.report_of(&definition.id).trouble().is_some()
            && DiskSpace::of(&self.context.journals.figures()) != DiskSpace::Enough
    }

    /// Resolves once the query waits for disk space.
    async fn stall_on_full_disk(&self, definition: &Definition) {
        loop {
            sleep(STALL_POLL_INTERVAL).await;
            if self.waits_for_disk_space(definition) {
                return;
            }
        }
    }

    /// Returns `None` if no run is active, or if the runs end before they answer.
    async fn read_running(&self, definition: &Definition, read: Read<'_>) -> Result<Option<ViewRows>> {
        let Some(queue) = self.manager.known(&definition.id).and_then(|query| query.view_reads()) else {
            return Ok(None);
        };
        let (answer, answered) = oneshot::channel();
        let (select, context, max_bytes) = (read.select.clone(), read.context.clone(), read.max_bytes);
        let awaited = match read.held_at {
            Some(tails) => tails.iter().map(|(shard, tail)| (*shard, *tail)).collect(),
            None => self.appended(definition).await?,
        };
        let request = SnapshotRead { select, context, max_bytes, read: awaited, answer };
        // A request that cannot be sent is dropped, which closes `answered`.
        let _ = queue.send(request).await;
        let Ok(rows) = answered.await else { return Ok(None) };
        let rows = rows.map_err(|error| self.sql_error(&error))?;
        Ok(Some(ViewRows {
            rows,
            dropped: self.report_of(&definition.id).dropped,
            state: None,
            trouble: None,
        }))
    }

    /// Returns `None` if a run changes the journal during the read.
    async fn read_stopped(
        &self,
        definition: &Arc<Definition>,
        state: TaskStatusPb,
        read: Read<'_>,
    ) -> Result<Option<ViewRows>> {
        let (views, context, loaded) = (self.stopped_views.clone(), self.context.clone(), definition.clone());
        let (answer, answered) = oneshot::channel();
        // The replay outlasts a read that times out, so that the next read finds the view in the cache.
        background::spawn(async move {
            let _ = answer.send(views.get(&context, &loaded).await);
        });
        let view = match answered.await {
            Ok(Ok(view)) => view,
            Ok(Err(Failure::Lost)) | Err(_) => return Ok(None),
            Ok(Err(failure)) => return Err(unreadable(definition, state, failure)),
        };
        let rows = match view.snapshot(read.select.clone(), read.context.clone(), read.max_bytes).await {
            Err(Failure::Engine(error)) => return Err(self.sql_error(&error)),
            rows => rows.map_err(|failure| unreadable(definition, state, failure))?,
        };
        let is_intended = [TaskStatusPb::TaskPaused, TaskStatusPb::TaskTerminated].contains(&state);
        let trouble = self.report_of(&definition.id).trouble().filter(|_| !is_intended);
        Ok(Some(ViewRows { rows, dropped: dropped_rows(view.status()), state: Some(state), trouble }))
    }

    fn not_ready(&self, view: &str, definition: &Definition) -> ServerError {
        let report = self.report_of(&definition.id);
        let why = report.trouble().unwrap_or_else(|| {
            let is_running =
                report.state(definition.intent, definition.terminated) == TaskStatusPb::TaskRunning;
            match (is_running && !report.positions.is_empty()).then(|| self.lag(definition, &report).records)
            {
                Some(0) => "its node is busy with other steps and reads".to_owned(),
                Some(rows) => format!("it has about {rows} earlier rows left to read"),
                None => "it is restoring its state from its journal".to_owned(),
            }
        });
        ServerError::new(Class::ServerNotAvailable, format!("view {view} is not ready: {why}; try again"))
    }

    /// Returns the number of reads of a view that this node has answered, by the name of its query.
    pub fn view_reads(&self, id: &str) -> u64 {
        self.view_reads.lock().get(id).copied().unwrap_or(0)
    }

    /// Sets the numbers of [`Queries::view_reads`] to 0.
    pub fn reset_view_reads(&self) {
        self.view_reads.lock().clear();
    }

    /// Returns the last batch of each source shard.
    async fn appended(&self, definition: &Definition) -> Result<Vec<(ShardId, Lsn)>> {
        let log = &self.context.records;
        let shards: Vec<ShardId> = definition.sources.iter().flat_map(Source::shards).collect();
        log.catch_up(&shards).await?;
        Ok(shards.into_iter().filter_map(|shard| Some((shard, log.tail(shard).ok()?))).collect())
    }
}

fn state_name(state: TaskStatusPb) -> String {
    state.as_str_name().trim_start_matches("TASK_").to_lowercase()
}

/// The error for a stopped view whose journal cannot be replayed.
fn unreadable(definition: &Definition, state: TaskStatusPb, failure: Failure) -> ServerError {
    if let Failure::Store(error) = failure {
        return error.into();
    }
    let (view, state) = (&definition.result.name, state_name(state));
    let text = format!("view {view} is {state}, and its last rows cannot be read: {failure}");
    ServerError::plain(Code::FailedPrecondition, text)
}
