//! Gives `CREATE`, `ALTER` and `DROP` PostgreSQL's effect, or refuses them: the setting `checks_definitions`.

mod refusal;
mod stream_columns;

pub(super) use stream_columns::{converts_in_utc, refresh};

use crate::auth::Right;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{
    Action, Defaults, Definition, Parsed, Queries, QueryCreation, QueryTarget, StreamCreation,
};
use hstream_query::engine::{Kind, Query, SchemaKind, ServerOptions, StatePolicy, Warning, quoted_name};
use hstreamdb_proto::sql_error::SqlState;
use refusal::refusal;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The limit for a check, and for the change itself, which may have to wait for a connector program.
pub(super) const TIMEOUT: Duration = Duration::from_secs(150);

/// Checks a statement, and gives it its defaults. Returns the queries to [`refresh`] afterwards. A caller without the
/// right is left to the statement's own refusal.
pub(super) async fn check(
    node: &Access,
    action: &mut Action,
    parsed: &mut Parsed,
) -> Result<Vec<Arc<Definition>>> {
    let queries = queries(node)?;
    let names_table = parsed.outline.names_table;
    let may_manage = |name: &str| node.caller().check(Right::Manage, name).is_ok();
    queries.refresh_names().await;
    match action {
        Action::CreateQuery(QueryCreation { into: QueryTarget::View, query, .. }) if names_table => {
            let table = queries.context().engine().table(query, &parsed.context);
            if table.is_none() {
                let hint = "For a copy, create a table with a primary key and run INSERT INTO … SELECT. To follow changes, use CREATE VIEW.";
                return Err(
                    refusal(SqlState::Unsupported, "CREATE TABLE … AS is not supported").with_hint(hint)
                );
            }
        }
        // The defaults make a view, and the views over it, equal to their `SELECT`.
        Action::CreateQuery(QueryCreation { into: QueryTarget::View, name, query, .. }) => {
            if parsed.outline.replaces && may_manage(name) {
                check_replacement(queries, name, query, parsed.options)?;
            }
            if queries.lacks_start(query, parsed) {
                let defaults = Defaults { from_earliest: true, ..Defaults::default() };
                (*action, *parsed) = queries.with_defaults(node.caller(), parsed, defaults)?;
            }
            if parsed.outline.replaces {
                parsed.options.state.get_or_insert(StatePolicy::Rebuild);
                parsed.options.cascade.get_or_insert(true);
            }
        }
        Action::Drop { kind: kind @ (Kind::Stream | Kind::View), name, .. }
        | Action::DropCascade { kind, name, .. }
            if may_manage(name) =>
        {
            match *kind {
                _ if names_table && view_named(queries, name).is_none() && is_keyless_table(node, name) => {
                    *kind = Kind::Stream
                }
                _ if names_table => check_kind(node, queries, name, "TABLE")?,
                Kind::View => check_kind(node, queries, name, "VIEW")?,
                _ => check_kind(node, queries, name, "STREAM")?,
            }
        }
        // The view would hide the new stream.
        Action::CreateStream(StreamCreation { name, .. })
            if names_table
                && may_manage(name)
                && view_named(queries, name).is_some_and(|view| view.own_stream().is_none()) =>
        {
            return Err(refusal(SqlState::DuplicateTable, format!("relation \"{name}\" already exists")));
        }
        Action::AlterColumns(name, changes) if may_manage(name) => {
            let late = |_| {
                let message =
                    format!("the statement was not applied, because its check took over {TIMEOUT:?}");
                refusal(SqlState::QueryCanceled, message)
                    .with_hint("hstream sql checks only the newest records.")
            };
            let readers = timeout(TIMEOUT, stream_columns::check(node, queries, name, changes))
                .await
                .map_err(late)??;
            parsed.refreshes_readers = !readers.is_empty();
            return Ok(readers);
        }
        _ => {}
    }
    Ok(Vec::new())
}

/// Whether a stream is as `CREATE TABLE` without a primary key would create it.
pub(crate) fn is_keyless_table(node: &Access, name: &str) -> bool {
    let streams = &node.as_server().streams;
    streams.by_name(name).is_some_and(|stream| {
        stream.backlog_secs == 0
            && streams.retention_bytes(&stream) == 0
            && streams.schema(&stream).is_some_and(|schema| schema.kind == SchemaKind::Stream)
    })
}

/// Returns a warning for each view in a `SELECT` that such a table makes inexact.
pub(crate) fn missing_keys(node: &Access, select: &Action) -> Vec<Warning> {
    let Ok(queries) = queries(node) else { return Vec::new() };
    let views = queries.views_of(select).into_iter().flatten();
    views.filter_map(|view| queries.missing_keys(&view, |name| is_keyless_table(node, name))).collect()
}

fn check_replacement(queries: &Queries, name: &str, query: &Query, options: ServerOptions) -> Result<()> {
    let Some(view) = view_named(queries, name).filter(|view| !view.is_table()) else { return Ok(()) };
    let mut streams = view.named_sources();
    streams.retain(|(_, is_view)| !is_view);
    let is_read = |(stream, _): &(&str, bool)| query.sources.iter().any(|source| source == stream);
    // It would keep the counts of its former streams.
    if options.state.is_none() && !streams.is_empty() && !streams.iter().any(is_read) {
        let message = format!("view \"{name}\" cannot be rebuilt from other sources");
        return Err(refusal(SqlState::Unsupported, message).with_hint("Drop the view, and create it again."));
    }
    if options.cascade.is_none() && queries.is_exported(name) {
        let message = format!(
            "cannot replace view \"{name}\", because a sink or a query that writes to a stream reads it"
        );
        return Err(refusal(SqlState::DependentObjects, message).with_hint(
            "WITH (CASCADE = TRUE) refreshes its readers and resets its sinks. With FALSE, they keep the previous definition.",
        ));
    }
    Ok(())
}

/// Refuses to drop a relation under the name of another kind, even with `IF EXISTS`.
fn check_kind(node: &Access, queries: &Queries, name: &str, named: &str) -> Result<()> {
    let streams = &node.as_server().streams;
    let view = view_named(queries, name).map(|view| if view.is_table() { "TABLE" } else { "VIEW" });
    let stream = streams.by_name(name).map(|stream| match streams.schema(&stream) {
        Some(schema) if schema.kind == SchemaKind::Table => "TABLE",
        _ => "STREAM",
    });
    let Some(actual) = view.or(stream).filter(|_| ![view, stream].contains(&Some(named))) else {
        return Ok(());
    };
    let message = format!("\"{name}\" is not a {}", named.to_lowercase());
    Err(refusal(SqlState::WrongObjectType, message)
        .with_hint(&format!("Use DROP {actual} {}.", quoted_name(name))))
}

fn view_named(queries: &Queries, name: &str) -> Option<Arc<Definition>> {
    queries.context().catalog.read().view(name).cloned()
}
