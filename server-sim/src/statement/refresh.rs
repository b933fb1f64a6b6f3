//! `REFRESH`, and the option `CASCADE`, which refreshes the readers of a view or a table one at a time.

use super::cascade::RunStep;
use super::outcome::Reply;
use super::view_sinks::ViewSink;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::detached::run_detached;
use crate::operations::query::queries;
use crate::query::Definition;
use crate::routing::placement::without_redirect;
use hstream_query::engine::{Command, Kind, Statement};
use hstream_query::internal::{OUTDATED_READERS, ServerOptions, StatePolicy, quoted_name};
use std::sync::Arc;

/// Refreshes a query or a view that this node serves.
pub(super) async fn refresh(
    node: &Access,
    kind: Kind,
    name: String,
    state: Option<StatePolicy>,
) -> Result<Reply> {
    let id = if kind == Kind::View { queries(node)?.view(&name).await?.id.clone() } else { name };
    let refreshed = run_detached(node, async move |node| {
        let warnings = queries(&node)?.refresh(node.caller(), &id, state).await?;
        Ok(Reply::row("refreshed_query", id).with_warnings(warnings))
    });
    refreshed.await
}

/// The queries and sinks that a statement refreshes after it has changed their view or table.
pub(super) struct Readers {
    view: String,
    queries: Vec<Arc<Definition>>,
    sinks: Vec<ViewSink>,
    state: Option<StatePolicy>,
    /// Whether other readers may stay outdated.
    is_partial: bool,
}

impl Readers {
    /// Checks the caller's rights to the readers. Returns `None` without `CASCADE`, or if the statement changes no
    /// view.
    pub(super) async fn of(
        node: &Access,
        command: &Command,
        options: ServerOptions,
    ) -> Result<Option<Readers>> {
        let (Command::Statement(Statement::CreateView { name, .. })
        | Command::AlterTable { name, .. }
        | Command::Refresh(_, name)) = command
        else {
            return Ok(None);
        };
        let queries = queries(node)?;
        let view = match command {
            Command::AlterTable { widened, .. } if options.cascade != Some(true) && !widened.is_empty() => {
                return Readers::of_widened(node, name, widened).await.map(Some);
            }
            _ if options.cascade != Some(true) => return Ok(None),
            Command::Refresh(Kind::Query, _) => queries.named(name).await,
            _ => queries.view(name).await,
        };
        let view = match view {
            Ok(view) if view.is_view => view,
            Err(error) if error.class() != Some(Class::ViewNotFound) => return Err(error),
            _ => return Ok(None),
        };
        view.check_change(node.caller())?;
        let mut queries = queries.readers_in_order(node.caller(), &view).await?;
        let views: Vec<&str> = queries
            .iter()
            .chain([&view])
            .filter(|one| one.is_view)
            .map(|one| one.result.name.as_str())
            .collect();
        let sinks = ViewSink::of(node, &views).await?;
        queries.retain(|query| sinks.iter().all(|sink| sink.feed != query.id));
        Ok(Some(Readers {
            view: view.result.name.clone(),
            queries,
            sinks,
            state: options.state,
            is_partial: false,
        }))
    }

    /// Returns the views that wider columns need refreshed, also without `CASCADE`.
    async fn of_widened(node: &Access, table: &str, widened: &[(String, bool)]) -> Result<Readers> {
        queries(node)?.view(table).await?.check_change(node.caller())?;
        let views = queries(node)?.views_to_rebuild(table, widened);
        if views.iter().any(|view| {
            view.check_change(node.caller()).and_then(|()| view.check_create(node.caller())).is_err()
        }) {
            let text =
                format!("a view reads this column of table {table}, and the token may not replace that view");
            return Err(ServerError::new(Class::PermissionDenied, text));
        }
        Ok(Readers {
            view: table.to_owned(),
            queries: views,
            sinks: Vec::new(),
            state: None,
            is_partial: true,
        })
    }

    /// Refreshes the outdated readers, and adds their warnings to the reply of the statement.
    pub(super) async fn refresh(self, node: &Access, mut reply: Reply, run_step: RunStep) -> Result<Reply> {
        let option = self.state.map(|state| format!(" WITH (STATE = {})", state.name())).unwrap_or_default();
        reply.warnings =
            reply.warnings.iter().filter_map(|text| still_true(text)).map(str::to_owned).collect();
        for query in &self.queries {
            let interrupted = |error| self.interrupted(&query.reader_id().to_string(), error);
            if !queries(node)?.is_outdated(&query.id).await.map_err(interrupted)? {
                continue;
            }
            if let Some(obstacle) = query.refresh_obstacle() {
                reply.warnings.push(obstacle);
                continue;
            }
            let step = run_step(node, format!("REFRESH QUERY {}{option};", quoted_name(&query.id)));
            let warnings = step.await.map_err(interrupted)?.warnings;
            let warnings = warnings.iter().filter_map(|text| still_true(text));
            reply.warnings.extend(warnings.map(|text| format!("{}: {text}", query.reader_id())));
        }
        for sink in &self.sinks {
            let interrupted = |error| self.interrupted(&format!("connector {}", sink.name), error);
            reply.warnings.extend(sink.refresh(node, self.state).await.map_err(interrupted)?);
        }
        if self.is_partial {
            let mut changed = vec![&self.view];
            changed.extend(self.queries.iter().map(|view| &view.result.name));
            for name in changed {
                if let Ok(view) = queries(node)?.view(name).await {
                    reply.warnings.extend(queries(node)?.outdated_readers(node.caller(), &view));
                }
            }
        }
        Ok(reply)
    }

    /// The result has no JSON body, because a body tells clients that nothing was applied.
    fn interrupted(&self, reader: &str, error: ServerError) -> ServerError {
        let (error, view) = (without_redirect(error), quoted_name(&self.view));
        let text = format!(
            "{view} has its new definition, but {reader} and the readers after it keep the previous one; REFRESH VIEW {view} WITH \
             (CASCADE = TRUE) continues once this is corrected: {}",
            error.detail()
        );
        ServerError::plain(error.code(), text)
    }
}

/// Returns a warning without its part about outdated readers.
fn still_true(warning: &str) -> Option<&str> {
    let rest = warning.split(OUTDATED_READERS).next()?.trim_end_matches("; ");
    (!rest.is_empty()).then_some(rest)
}
