//! Copies views into the queries that read them, and relates those queries to later changes of the views.
//!
//! A query maintains its copy from the streams and tables behind the view, so it does not depend on the view's own
//! query. The copy keeps its definition when the view is replaced. Users learn of that: a stored query causes a warning
//! and prevents `DROP VIEW`, and a push query ends with an error.

use super::resolving::Resolved;
use crate::auth::Principal;
use crate::error::{Class, Code, Result, ServerError};
use crate::query::definitions::definition::{Definition, start_positions};
use crate::query::definitions::followed::follows_tables;
use crate::query::definitions::inputs::{Input, ViewCopy, flatten};
use crate::query::definitions::recomputed::views_in;
use crate::query::definitions::statement::{invalid_sql, refused};
use crate::query::running::context::QueryContext;
use crate::query::running::manager::Queries;
use crate::store::{Lsn, ShardId};
use crate::task::DesiredState;
use hstream_connectors::view_feed::sink_name;
use hstream_query::engine::{FeatureNames, SqlError};
use hstream_query::{Failure, ViewState};
use hstreamdb_proto::sql_error::SqlState;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Maximum wait for running views to process earlier appends. After that, the new query processes the rest itself.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum attempts to read a journal that its view trims at the same time.
const MAX_LOAD_ATTEMPTS: u32 = 5;
/// Maximum queries that a message names.
const MAX_LISTED_QUERIES: usize = 5;

impl Queries {
    /// Reads the state of each view, and moves its starts to the matching positions. A followed table starts at its
    /// last commit. A view without a state in the result is computed from its tables.
    ///
    /// The caller must then use [`QueryContext::confirm_copies`], because a view may be replaced meanwhile.
    pub(in crate::query) async fn load_views(
        &self,
        resolved: &mut Resolved,
    ) -> Result<BTreeMap<u8, ViewState>> {
        let mut states = BTreeMap::new();
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        for (slot, view) in &resolved.views {
            let Some(input) = resolved.inputs.get_mut(usize::from(*slot)) else { continue };
            let is_followed = matches!(input, Input::View(ViewCopy { log: Some(_), .. }));
            let mut state = None;
            if !is_followed && self.due_rebuild(view).is_none_or(|rebuild| !rebuild.is_from_tables) {
                state =
                    Some(self.load_view(view, deadline).await.map_err(|failure| not_copied(view, failure))?);
            }
            // A copy has other stages and fewer columns than its view, so it must find the failed rows itself.
            state.take_if(|state| {
                resolved.inherits_failures
                    && self.context.is_recomputable(view)
                    && self
                        .context
                        .traits_of(view)
                        .failures_prefix
                        .as_ref()
                        .is_some_and(|key| state.has_entries(key))
            });
            let Some(state) = state else {
                self.start_from_tables(std::slice::from_mut(input)).await?;
                continue;
            };
            input.advance(state.positions());
            states.insert(*slot, state);
        }
        Ok(states)
    }

    async fn load_view(&self, view: &Definition, deadline: Instant) -> Result<ViewState, Failure> {
        let log = &self.context.journals;
        let journal = self.context.journal_of(view)?;
        let mut awaited: Vec<(ShardId, Lsn)> = Vec::new();
        if view.intent.wanted == DesiredState::Running
            && !self.has_failed(view)
            && self.report_of(&view.id).build.is_none()
            && let Ok(Ok(current)) = timeout_at(deadline, self.awaited_by(view)).await
        {
            let starts = start_positions(&view.read_sources());
            let is_new =
                |(shard, last): &(ShardId, Lsn)| starts.get(shard).is_some_and(|start| *last >= start.0);
            awaited.extend(current.batches.into_iter().filter(is_new));
        }
        let mut attempts = 1;
        loop {
            match ViewState::load(log.clone(), journal, &awaited, deadline).await {
                Err(Failure::Lost) if attempts < MAX_LOAD_ATTEMPTS => attempts += 1,
                state => return state,
            }
        }
    }

    /// Returns the line of `EXPLAIN` for the copy of a view with these columns, or with all.
    pub(super) fn describe_copy(
        &self,
        name: &str,
        columns: Option<Vec<String>>,
        features: &FeatureNames,
    ) -> String {
        let view = self.context.catalog.read().view(name).cloned();
        let kind = if view.as_ref().is_some_and(|view| view.is_table) { "table" } else { "view" };
        let columns = match columns {
            None => "all columns".to_owned(),
            Some(columns) if columns.is_empty() => "only its key".to_owned(),
            Some(columns) => format!("the columns {}", columns.join(", ")),
        };
        if kind == "table" && follows_tables(features) {
            return format!("\nFollows the table {name} with {columns}, without a copy.");
        }
        let behind = view.as_ref().map(|view| views_in(&view.inputs())).unwrap_or_default();
        let behind = match behind.is_empty() {
            true => String::new(),
            false => format!(
                " That includes its copies of {}, which the query also recomputes.",
                behind.join(", ")
            ),
        };
        let size = view.map(|view| self.report_of(&view.id).held_bytes.div_ceil(1 << 10));
        let size = size.map(|size| format!(" The {kind} holds {size} KiB now.")).unwrap_or_default();
        format!("\nCopies the {kind} {name} with {columns}.{size}{behind}")
    }

    /// Refuses to drop a view that a stored query reads. A terminated query has released its views.
    pub(in crate::query) async fn check_unread(&self, caller: &Principal, view: &Definition) -> Result<()> {
        self.context.catalog.catch_up().await?;
        let name = &view.result.name;
        let readers = self.readers_of(name, |reader, _| !reader.terminated);
        let Some(readers) = query_list(caller, &readers) else { return Ok(()) };
        let (noun, kind) = if view.is_table { ("table", "TABLE") } else { ("view", "VIEW") };
        let text = format!(
            "{noun} {name} is read by {readers}; run TERMINATE QUERY or DROP VIEW for each reader first, or use DROP {kind} {name} CASCADE"
        );
        Err(ServerError::plain(Code::FailedPrecondition, text).with_state(SqlState::DependentObjects))
    }

    /// Like [`Queries::outdated_readers`], unless a stored cascade is about to refresh the readers. Its statement then
    /// warns of those that it leaves. The catalog must be up to date.
    pub(in crate::query) fn readers_left_outdated(
        &self,
        caller: &Principal,
        view: &Definition,
    ) -> Option<String> {
        let is_in_cascade =
            self.context.catalog.read().cascades.values().any(|(cascade, _)| cascade.changes(view));
        if is_in_cascade { None } else { self.outdated_readers(caller, view) }
    }

    /// Returns the warning for a replaced view whose readers keep an earlier definition.
    pub(crate) fn outdated_readers(&self, caller: &Principal, view: &Definition) -> Option<String> {
        let name = &view.result.name;
        let current = view.is_view.then(|| view.to_copy())?;
        let engine = self.context.engine();
        let readers = self.readers_of(name, |reader, copy| {
            !copy.is_same(&current, engine) && !self.context.is_unaffected(reader, copy, view)
        });
        let remedy = match readers.iter().filter(|reader| reader.is_feed()).count() {
            0 => "replace each reader, or create it again",
            sinks if sinks == readers.len() => "reset each sink with `hstream connector reset`",
            _ => "reset each sink with `hstream connector reset` and replace each other reader",
        };
        let readers = query_list(caller, &readers)?;
        let noun = if view.is_table { "table" } else { "view" };
        Some(format!(
            "the previous definition of {noun} {name} is still used by {readers}; {remedy}, or run \
             REFRESH {} {} WITH (CASCADE = TRUE)",
            noun.to_uppercase(),
            hstream_query::engine::quoted_name(name)
        ))
    }

    /// Lists the stored queries that name a view and pass `is_listed`.
    fn readers_of(
        &self,
        view: &str,
        is_listed: impl Fn(&Definition, &ViewCopy) -> bool,
    ) -> Vec<Arc<Definition>> {
        let catalog = self.context.catalog.read();
        let readers = catalog.definitions().filter(|one| {
            !one.is_push()
                && !one.is_deleted()
                && one.copies().any(|copy| copy.name == view && is_listed(one, copy))
        });
        readers.cloned().collect()
    }
}

/// Returns a phrase for some queries, or `None` if there are none. It has only the names that the caller may list.
pub(crate) fn query_list(caller: &Principal, queries: &[Arc<Definition>]) -> Option<String> {
    let visible = queries.iter().filter(|query| query.check_see(caller).is_ok());
    let names = visible.take(MAX_LISTED_QUERIES).map(|query| match sink_name(&query.id) {
        Some(sink) if query.is_feed() => format!("{} (of sink {sink})", query.id),
        _ => query.id.clone(),
    });
    let names: Vec<String> = names.collect();
    Some(match (&names[..], queries.len() - names.len()) {
        ([], 0) => return None,
        ([], 1) => "a query that this token cannot list".to_owned(),
        ([], _) => "queries that this token cannot list".to_owned(),
        ([name], 0) => format!("query {name}"),
        (names, 0) => format!("queries {}", names.join(", ")),
        (names, more) => format!("queries {} and {more} more", names.join(", ")),
    })
}

impl QueryContext {
    /// Checks that no view was dropped or replaced while it was being copied.
    ///
    /// # Errors
    /// [`Class::ServerNotAvailable`]; store errors.
    pub(in crate::query) async fn confirm_copies(&self, copies: &[ViewCopy]) -> Result<()> {
        if !copies.is_empty() {
            self.catalog.catch_up().await?;
        }
        let changed = copies.iter().find(|copy| self.change_of(copy).is_some());
        changed.map_or(Ok(()), |copy| Err(changed_during_copy(&copy.name)))
    }

    /// Returns the error that ends a push query after one of its views was dropped or replaced.
    pub(in crate::query) async fn changed_view(&self, copies: &[ViewCopy]) -> Option<ServerError> {
        let copy = copies.iter().find(|copy| self.change_of(copy).is_some())?;
        // This node's catalog may be behind that of the node that made the copy.
        self.catalog.catch_up().await.ok()?;
        let text = format!("view {} was {}, so the query has ended", copy.name, self.change_of(copy)?);
        Some(ServerError::explained(Class::ViewNotFound, text))
    }
}

/// Refuses a view that would read itself.
pub(crate) fn check_view_cycle(view: &Definition) -> Result<()> {
    let name = &view.result.name;
    for copy in view.copies().filter(|_| view.is_view) {
        if copy.name == *name {
            return Err(refused(format!("view {name} would read itself")));
        }
        if flatten(&copy.inputs).into_iter().filter_map(Input::as_view).any(|inner| inner.name == *name) {
            return Err(refused(format!("view {name} would read itself, through view {}", copy.name)));
        }
    }
    Ok(())
}

fn not_copied(view: &Definition, failure: Failure) -> ServerError {
    let name = &view.result.name;
    match failure {
        Failure::Store(error) => error.into(),
        Failure::Lost | Failure::NoJournal => changed_during_copy(name),
        Failure::Engine(error) => {
            let text = format!("the rows of view {name} cannot be copied: {}", error.text);
            invalid_sql(&SqlError { text, ..error })
        }
        _ => {
            let text = format!("the rows of view {name} cannot be copied: {failure}; create the view again");
            ServerError::plain(Code::FailedPrecondition, text)
        }
    }
}

fn changed_during_copy(view: &str) -> ServerError {
    let text = format!("view {view} changed while its rows were being copied; try again");
    ServerError::new(Class::ServerNotAvailable, text)
}
