//! Chooses the readers that a statement refreshes, and checks them before anything changes.

use crate::auth::Principal;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Action, Cascade, Definition, DryRun, Parsed, TableChange};
use crate::statement::view_sinks::ViewSink;
use crate::store::now_ms;
use hstream_query::engine::{Kind, StatePolicy};
use hstreamdb_proto::sql_error::SqlState;
use std::sync::Arc;

/// The readers that a statement refreshes.
#[derive(Clone, Copy, PartialEq)]
enum Scope<'a> {
    /// All queries and sinks.
    All,
    /// The views that lose nothing, and that the caller may replace.
    Views,
    /// The views whose results depend on the types of these columns.
    Widened(&'a [(String, bool)]),
}

/// The work of a statement after it has changed its view or table.
pub(super) struct Readers {
    pub cascade: Cascade,
    /// The changed views whose other readers may stay outdated.
    partly_refreshed: Vec<String>,
}

impl Readers {
    /// Checks the caller's rights to the readers, and with `is_online` their statements. Returns `None` if there is
    /// nothing to refresh.
    pub(super) async fn of(
        node: &Access,
        name: &str,
        action: &Action,
        parsed: &Parsed,
        is_online: bool,
    ) -> Result<Option<Readers>> {
        let scope = match (action, parsed.options.cascade) {
            (_, Some(true)) => Scope::All,
            (Action::AlterTable(TableChange { widened, .. }), _) if !widened.is_empty() => {
                Scope::Widened(widened)
            }
            (Action::CreateQuery(_), None) if is_online => Scope::Views,
            _ => return Ok(None),
        };
        let queries = queries(node)?;
        let caller = node.caller();
        let view = match action {
            Action::Refresh(Kind::Query, _) => queries.named(name).await,
            _ => queries.view(name).await,
        };
        let view = match view {
            // `CREATE OR REPLACE` is refused for a table.
            Ok(view) if view.is_view && !(view.is_table() && matches!(action, Action::CreateQuery(_))) => {
                view
            }
            Err(error) if error.class() != Some(Class::ViewNotFound) => return Err(error),
            _ => return Ok(None),
        };
        view.check_change(caller)?;
        let mut readers = scope.readers(node, &view).await?;
        let mut checked = None;
        if is_online && !readers.is_empty() {
            let mut dry_run = DryRun::of(queries, caller, &view, (action, parsed)).await?;
            // Programs repeat their statements at each start, which must not depend on the readers.
            if scope == Scope::Views && !dry_run.changes(&view) {
                return Ok(None);
            }
            scope.check(caller, &mut dry_run, &readers, parsed).await?;
            checked = Some(dry_run);
        }
        readers.retain(|reader| scope.includes(caller, reader));
        let views = [&view].into_iter().chain(&readers).filter(|one| one.is_view);
        let views = Vec::from_iter(views.map(|one| one.result.name.clone()));
        let mut exported = Vec::new();
        let mut partly_refreshed = Vec::new();
        if scope == Scope::All {
            let sinks = ViewSink::of(node, &Vec::from_iter(views.iter().map(String::as_str))).await?;
            if let Some(dry_run) = &checked {
                for sink in &sinks {
                    let outcome = sink.check(node, dry_run, parsed.options.state).await;
                    outcome
                        .map_err(|error| scope.refusal(Some(format!("connector {}", sink.name)), error))?;
                }
            }
            readers.retain(|query| sinks.iter().all(|sink| sink.feed != query.id));
            exported.extend(views.into_iter().filter(|_| !sinks.is_empty()));
        } else {
            partly_refreshed = views;
        }
        if readers.is_empty() && exported.is_empty() {
            return Ok(None);
        }
        let state = |reader: &Definition| scope.state(reader, parsed).map(|state| state.name().to_owned());
        let mut cascade = Cascade {
            created_ms: now_ms(),
            maker: caller.as_maker(),
            view: view.result.name.clone(),
            view_created_ms: view.created_ms,
            queries: readers.iter().map(|reader| (reader.id.clone(), state(reader))).collect(),
            exported,
            keeps_state: parsed.options.state == Some(StatePolicy::Keep),
            is_online,
            ..Cascade::default()
        };
        match action {
            Action::Refresh(..) => {}
            Action::AlterTable(TableChange { statement, .. }) => cascade.await_change(&view, statement),
            _ => cascade.await_change(&view, &parsed.plain_text),
        }
        Ok(Some(Readers { cascade, partly_refreshed }))
    }

    /// Returns the warnings about the readers that the statement has not refreshed.
    pub(super) async fn left_outdated(&self, node: &Access) -> Result<Vec<String>> {
        let queries = queries(node)?;
        let mut warnings = Vec::new();
        queries.refresh_names().await;
        for name in &self.partly_refreshed {
            if let Ok(view) = queries.view(name).await {
                warnings.extend(queries.outdated_readers(node.caller(), &view));
            }
        }
        Ok(warnings)
    }
}

impl Scope<'_> {
    /// Lists the readers to check. Each follows the views that it reads.
    async fn readers(self, node: &Access, view: &Definition) -> Result<Vec<Arc<Definition>>> {
        let queries = queries(node)?;
        let name = &view.result.name;
        let views = match self {
            Scope::All => return queries.readers_in_order(node.caller(), view).await,
            Scope::Views => return queries.readers_in_order(&Principal::anonymous(), view).await,
            Scope::Widened(columns) => queries.views_to_rebuild(name, columns),
        };
        if !views.iter().all(|view| may_replace(node.caller(), view)) {
            let text =
                format!("a view reads this column of table {name}, and the token may not replace that view");
            return Err(ServerError::new(Class::PermissionDenied, text));
        }
        Ok(views)
    }

    /// Whether the statement refreshes one of those readers.
    fn includes(self, caller: &Principal, reader: &Definition) -> bool {
        self != Scope::Views || (reader.is_view && reader.names_no_stream() && may_replace(caller, reader))
    }

    /// Returns the option `STATE` for a reader.
    fn state(self, reader: &Definition, parsed: &Parsed) -> Option<StatePolicy> {
        let state = match self {
            Scope::All if reader.takes_state_default() => parsed.options.state,
            Scope::All => parsed.outline.options.state,
            Scope::Views => Some(StatePolicy::Rebuild),
            Scope::Widened(_) => None,
        };
        // A step has no default, and a node of release 0.9 may finish the stored cascade.
        state.filter(|state| *state != StatePolicy::Warn)
    }

    async fn check(
        self,
        caller: &Principal,
        dry_run: &mut DryRun<'_>,
        readers: &[Arc<Definition>],
        parsed: &Parsed,
    ) -> Result<()> {
        for reader in readers {
            if reader.terminated || !dry_run.outdates(reader) {
                continue;
            }
            let checked = match self.includes(caller, reader) && reader.refresh_obstacle().is_none() {
                true => dry_run.refresh(reader, self.state(reader, parsed)).await,
                false => dry_run.bind(reader).await,
            };
            checked.map_err(|error| self.refusal(visible_name(caller, reader), error))?;
        }
        let Some((table, cause)) = dry_run.misfit_tables.pop() else { return Ok(()) };
        Err(self.refusal(visible_name(caller, &table), ServerError::new(Class::InvalidQuerySql, cause)))
    }

    fn refusal(self, reader: Option<String>, error: ServerError) -> ServerError {
        if error.code() == Code::Unavailable {
            return error;
        }
        let (subject, cause) = match reader {
            Some(reader) => (reader, format!(": {}", error.sentence())),
            None => ("a reader that this token cannot list".to_owned(), String::new()),
        };
        let alternative = match self {
            Scope::Widened(_) => "",
            _ => ", or let all readers keep the previous definition WITH (CASCADE = FALSE)",
        };
        let text = format!(
            "nothing was changed, because {subject} cannot take the new definition{cause}; replace or drop that \
             reader first{alternative}"
        );
        ServerError::new(Class::InvalidQuerySql, text).with_state(SqlState::DependentObjects)
    }
}

fn may_replace(caller: &Principal, view: &Definition) -> bool {
    view.check_change(caller).and_then(|()| view.check_create(caller)).is_ok()
}

fn visible_name(caller: &Principal, reader: &Definition) -> Option<String> {
    reader.check_see_columns(caller).is_ok().then(|| reader.reader_id().to_string())
}
