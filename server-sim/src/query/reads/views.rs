//! Reads of the views and tables that this node serves.

use super::held_views::Tails;
use super::stack_warnings::keep_current;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::report::{Dropped, dropped_rows, failing_rows};
use crate::query::running::followed_tables::Awaited;
use crate::query::running::manager::Queries;
use crate::store::background;
use crate::task::DesiredState;
use hstream_query::engine::{Context, Query, RowSet, Warning};
use hstream_query::{Failure, Notice, Published, SnapshotRead, snapshot_limit};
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
pub struct ViewRows<R = Box<dyn RowSet>> {
    /// The rows. They are a snapshot, so a slow reader does not delay the view.
    pub rows: R,
    /// The source rows that the view's query has dropped, by reason.
    pub dropped: BTreeMap<String, Dropped>,
    /// The state of the view's query, if it is stopped or waits for disk space.
    pub state: Option<TaskStatusPb>,
    /// The reason why the query was aborted, or waits. Without a `state`, a table is full.
    pub trouble: Option<String>,
    /// Whether that reason is a failed row.
    pub stopped_at_row: bool,
    /// The reasons why the tables behind these rows may be wrong.
    pub notices: Vec<Notice>,
    /// The warnings about stopped tables whose writes the rows lack. Those tables may have resumed since.
    pub stopped_tables: Vec<Warning>,
}

impl ViewRows {
    /// Replaces the counters of the view's operators with the failures that still affect its rows, if the view tracks
    /// those.
    fn with_current_failures(mut self, view: &Definition) -> ViewRows {
        if let Some(failures) = self.rows.view_failures() {
            keep_current(view, &mut self.dropped, failing_rows(failures.to_vec()));
        }
        self
    }
}

/// The arguments of one read.
#[derive(Clone, Copy)]
struct Read<'a> {
    select: &'a Query,
    context: &'a Context,
    max_bytes: usize,
    held_at: Option<&'a Tails>,
}

impl Read<'_> {
    /// The memory limit of the result. A read can copy or sort a whole view, if the node has the memory.
    fn limit_for(self, view_bytes: usize) -> usize {
        self.max_bytes.max(view_bytes.saturating_mul(2))
    }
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

    /// Reads a view that this node serves. The rows of a running view reflect all earlier appends. A stopped view
    /// returns its last rows. The caller must [advance](RowSet::advance) the result, which can hold `max_bytes`, or
    /// more for a large view. `held_at` has the batches at which the caller holds the view.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`], [`Class::InvalidQuerySql`]; [`Class::StreamNotFound`] if the source was deleted;
    /// [`Class::WrongServer`] if the view moves to another node; [`Class::ServerNotAvailable`] after
    /// [`VIEW_READ_TIMEOUT`].
    pub async fn read_view(
        &self,
        view: &str,
        select: &Query,
        context: &Context,
        max_bytes: usize,
        held_at: Option<&Tails>,
    ) -> Result<ViewRows> {
        let mut streaming = context.clone();
        streaming.streams_rows = true;
        let first = self.view(view).await?;
        let read = Read { select, context: &streaming, max_bytes, held_at };
        let mut definition = first.clone();
        let attempts = async {
            loop {
                let rows = match self.stopped_state(&definition).await? {
                    Some(state) => self.read_stopped(&definition, state, read).await?,
                    None => {
                        self.check_may_run(&definition)?;
                        tokio::select! {
                            biased;
                            rows = self.read_running(&definition, read) => rows?,
                            rows = self.read_during_migration(&definition, read), if held_at.is_none() => rows?,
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
        self.finish_read(&definition, context, rows).await
    }

    /// Counts a read, and applies the state of the view's sources and its failed rows.
    pub(super) async fn finish_read(
        &self,
        definition: &Definition,
        context: &Context,
        mut rows: ViewRows,
    ) -> Result<ViewRows> {
        self.add_source_states(definition, &mut rows.notices).await;
        self.count_read(definition);
        if !context.skips_errors() {
            definition.check_failures(rows.rows.view_failures().unwrap_or_default())?;
        }
        Ok(rows.with_current_failures(definition))
    }

    pub(super) fn count_read(&self, view: &Definition) {
        *self.view_reads.lock().entry(view.id.clone()).or_default() += 1;
    }

    /// Refuses a view or a table whose token has lost a right. Its readers would wait for it in vain.
    pub(super) fn check_may_run(&self, view: &Definition) -> Result<()> {
        view.check_maker(&self.context.tokens).map_err(|why| {
            ServerError::plain(Code::FailedPrecondition, format!("{} has stopped: {why}", view.reader_id()))
        })
    }

    /// Returns the state of a view whose query does not run, or `None` if it runs or is about to.
    pub(super) async fn stopped_state(&self, definition: &Definition) -> Result<Option<TaskStatusPb>> {
        if definition.intent.wanted == DesiredState::Running && self.deleted_source(definition).is_some() {
            // This node may not know a new stream yet.
            self.context.streams.catch_up().await?;
            self.deleted_source(definition).map_or(Ok(()), Err)?;
        }
        let state = self.report_of(&definition.id).state(definition.intent, definition.terminated);
        let stopped = [TaskStatusPb::TaskPaused, TaskStatusPb::TaskTerminated, TaskStatusPb::TaskAborted];
        Ok((stopped.contains(&state) || self.waits_for_disk_space(definition)).then_some(state))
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
        if definition.is_table {
            return self.read_table(definition, read).await;
        }
        let Some(queue) = self.manager.known(&definition.id).and_then(|query| query.view_reads()) else {
            return Ok(None);
        };
        let (answer, answered) = oneshot::channel();
        let select = read.select.clone();
        let context = read.context.clone();
        let max_bytes = read.limit_for(self.report_of(&definition.id).held_bytes as usize);
        let Awaited { batches, is_stale } = match read.held_at {
            Some(tails) => Awaited { batches: tails.clone(), is_stale: false },
            None => self.awaited_by(definition).await?,
        };
        let request =
            SnapshotRead { select, context, max_bytes, read: batches.into_iter().collect(), answer };
        // A request that cannot be sent is dropped, which closes `answered`.
        let _ = queue.send(Box::new(request)).await;
        let Ok(rows) = answered.await else { return Ok(None) };
        let stopped_tables = if is_stale { self.stopped_tables(definition) } else { Vec::new() };
        // The table has resumed, so no warning would say that the rows are out of date.
        if is_stale && stopped_tables.is_empty() {
            return Ok(None);
        }
        let rows = rows.map_err(|error| self.sql_error(&error))?;
        Ok(Some(ViewRows {
            notices: rows.notices().to_vec(),
            stopped_tables,
            ..self.running_rows(definition, rows)
        }))
    }

    async fn read_during_migration(&self, view: &Definition, read: Read<'_>) -> Result<Option<ViewRows>> {
        self.slow_migration(view).await;
        Box::pin(self.read_running(view, Read { held_at: Some(&Tails::new()), ..read })).await
    }

    /// Reads the published rows of a table, without its run. Returns `None` if no run is active.
    async fn read_table(&self, table: &Definition, read: Read<'_>) -> Result<Option<ViewRows>> {
        let Some(published) = self.published(table, read.held_at).await? else { return Ok(None) };
        let max_bytes = snapshot_limit(read.limit_for(published.rows.held_bytes()));
        let rows = published.rows.select(read.select, read.context, max_bytes);
        Ok(Some(self.table_rows(table, &published, rows.map_err(|error| self.sql_error(&error))?)))
    }

    fn running_rows<R>(&self, view: &Definition, rows: R) -> ViewRows<R> {
        ViewRows {
            rows,
            dropped: self.report_of(&view.id).dropped,
            state: None,
            trouble: None,
            stopped_at_row: false,
            notices: Vec::new(),
            stopped_tables: Vec::new(),
        }
    }

    pub(super) fn table_rows<R>(&self, table: &Definition, published: &Published, rows: R) -> ViewRows<R> {
        let trouble = published.passed.is_some().then(|| {
            let subject = table.reader_id().to_string();
            match self.report_of(&table.id).full {
                Some(full) => full.describe(&subject),
                None if self.waits_for_disk_space(table) => {
                    format!("{subject} has changes that wait for disk space")
                }
                None => format!("{subject} was full, and has yet to apply the changes that waited"),
            }
        });
        ViewRows { trouble, notices: published.notices.clone(), ..self.running_rows(table, rows) }
    }

    /// Returns `None` if a run changes the journal during the read.
    async fn read_stopped(
        &self,
        definition: &Arc<Definition>,
        state: TaskStatusPb,
        read: Read<'_>,
    ) -> Result<Option<ViewRows>> {
        let views = self.stopped_views.clone();
        let context = self.context.clone();
        let loaded = definition.clone();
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
        if !view.is_complete(definition.followed().count()) {
            let is_stalled = matches!(state, TaskStatusPb::TaskRunning | TaskStatusPb::TaskResuming);
            let subject = definition.reader_id();
            let id = &definition.id;
            let state = state_name(state);
            let report = self.report_of(id);
            let trouble = report.trouble();
            let (cause, remedy) = definition.cause_and_remedy(trouble.as_deref(), report.is_stopped_at_row());
            let (state, remedy) = if is_stalled {
                ("stalled", "it continues when the disk has space")
            } else {
                (&*state, &*remedy)
            };
            let cause = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
            let text = format!(
                "{subject} is {state}{cause}, and has only a part of a table's rows or of a statement's changes; {remedy}"
            );
            return Err(ServerError::plain(Code::FailedPrecondition, text));
        }
        let max_bytes = read.limit_for(view.status().held_bytes);
        let rows = match view.snapshot(read.select.clone(), read.context.clone(), max_bytes).await {
            Err(Failure::Engine(error)) => return Err(self.sql_error(&error)),
            rows => rows.map_err(|failure| unreadable(definition, state, failure))?,
        };
        let is_intended = [TaskStatusPb::TaskPaused, TaskStatusPb::TaskTerminated].contains(&state);
        let report = self.report_of(&definition.id);
        let trouble = if is_intended { None } else { report.trouble() };
        let notices = rows.notices().to_vec();
        Ok(Some(ViewRows {
            rows,
            dropped: dropped_rows(view.status()),
            state: Some(state),
            trouble,
            stopped_at_row: report.is_stopped_at_row(),
            notices,
            stopped_tables: Vec::new(),
        }))
    }

    fn not_ready(&self, view: &str, definition: &Definition) -> ServerError {
        let report = self.report_of(&definition.id);
        let why = report.trouble().or_else(|| self.wait_for_tables(definition)).unwrap_or_else(|| {
            let is_running =
                report.state(definition.intent, definition.terminated) == TaskStatusPb::TaskRunning;
            match (is_running && !report.positions.is_empty()).then(|| self.lag(definition, &report).records)
            {
                Some(0) => "its node is busy with other steps and reads".to_owned(),
                Some(rows) => format!("it has about {rows} earlier rows left to read"),
                None => "it is restoring its state from its journal".to_owned(),
            }
        });
        view_not_ready(view, &why)
    }

    /// Returns the number of reads of a view that this node has answered, by the name of its query.
    pub fn view_reads(&self, id: &str) -> u64 {
        self.view_reads.lock().get(id).copied().unwrap_or(0)
    }

    /// Sets the numbers of [`Queries::view_reads`] to 0.
    pub fn reset_view_reads(&self) {
        self.view_reads.lock().clear();
    }
}

/// Returns the error for a read of a view that has timed out. `why` is a clause.
pub(crate) fn view_not_ready(view: &str, why: &str) -> ServerError {
    // Nodes of release 0.9 look for the start of this text.
    ServerError::explained(Class::ServerNotAvailable, format!("view {view} is not ready: {why}; try again"))
}

fn state_name(state: TaskStatusPb) -> String {
    state.as_str_name().trim_start_matches("TASK_").to_lowercase()
}

/// The error for a stopped view whose journal cannot be replayed.
fn unreadable(definition: &Definition, state: TaskStatusPb, failure: Failure) -> ServerError {
    if let Failure::Store(error) = failure {
        return error.into();
    }
    let view = definition.reader_id();
    let state = state_name(state);
    let text = format!("{view} is {state}, and its last rows cannot be read: {failure}");
    ServerError::plain(Code::FailedPrecondition, text)
}
