//! Gives `CREATE`, `ALTER` and `DROP` PostgreSQL's effect, or refuses them. The other ports only warn, but drivers hide notices.

use super::errors::pg_error;
use super::{keyless_tables, stream_columns};
use crate::auth::Right;
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Definition, Queries};
use crate::statement::Prepared;
use hstream_pgwire::{Error, Result, code};
use hstream_query::engine::{Command, Kind, Query, Statement};
use hstream_query::internal::{CatalogCommand, SchemaKind, quoted_name};
use hstreamdb_proto::parse::sql::{self, with_option};
use std::sync::Arc;

/// The additions that a statement needs.
#[derive(Default)]
pub(super) struct Amendments {
    /// The statement to run instead, such as with this port's default options.
    pub sql: Option<String>,
    /// The queries to refresh afterwards.
    pub readers: Vec<Arc<Definition>>,
}

/// Checks a statement with this text and command tag. A caller without the right is left to the statement's own refusal.
pub(super) async fn check(node: &Access, statement: &Prepared, text: &str, tag: &str) -> Result<Amendments> {
    let queries = queries(node).map_err(|error| pg_error(&error, ""))?;
    let may_manage = |name: &str| node.caller().check(Right::Manage, name).is_ok();
    let ((command, context), mut amendments) = (statement.parts(), Amendments::default());
    queries.refresh_names().await;
    match command {
        Command::Statement(Statement::CreateView { name, query, or_replace, .. })
        | Command::IfNotExists(Statement::CreateView { name, query, or_replace, .. }) => {
            if tag == "CREATE VIEW" {
                if *or_replace && may_manage(name) {
                    check_replacement(queries, name, query, text)?;
                }
                amendments.sql = Some(with_view_defaults(queries, text, query, *or_replace));
            } else if queries.context().engine().is_ok_and(|engine| engine.table(query, context).is_none()) {
                return Err(Error::new(code::FEATURE_NOT_SUPPORTED, "CREATE TABLE … AS is not supported").with_hint(
                    "For a copy, create a table with a primary key and run INSERT INTO … SELECT. To follow changes, use CREATE VIEW.",
                ));
            }
        }
        Command::Statement(Statement::Drop { kind: Kind::Stream | Kind::View, name, .. })
        | Command::Catalog(CatalogCommand::DropCascade { name, .. })
            if may_manage(name) =>
        {
            if tag == "DROP TABLE"
                && view_named(queries, name).is_none()
                && keyless_tables::exists(node, name)
            {
                amendments.sql = keyless_tables::for_stream(text);
            } else {
                check_kind(node, queries, name, tag.trim_start_matches("DROP "))?;
            }
        }
        // The view would hide the new stream.
        Command::Catalog(CatalogCommand::CreateStream { name, .. })
            if tag == "CREATE TABLE"
                && may_manage(name)
                && view_named(queries, name).is_some_and(|view| view.own_stream().is_none()) =>
        {
            return Err(Error::new(code::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
        }
        Command::Catalog(CatalogCommand::AlterColumns(name, changes)) if may_manage(name) => {
            amendments.readers = stream_columns::check(node, queries, name, changes).await?;
        }
        _ => {}
    }
    Ok(amendments)
}

/// Makes a view, and the views over it, equal to their `SELECT`.
fn with_view_defaults(queries: &Queries, text: &str, query: &Query, replaces: bool) -> String {
    let reads_stream = query.sources.iter().any(|name| queries.view_as_source(name).is_none());
    // `with_option` sees only the options at the end.
    let head = Vec::from_iter(sql::code(text).take_while(|token| !token.is("AS")));
    let is_set = |name: &str| head.windows(2).any(|pair| pair[0].is(name) && pair[1].is("="));
    [("START", "EARLIEST", reads_stream), ("STATE", "REBUILD", replaces), ("CASCADE", "TRUE", replaces)]
        .into_iter()
        .filter(|(name, _, applies)| *applies && !is_set(name))
        .fold(text.to_owned(), |text, (name, value, _)| with_option(&text, name, value))
}

fn check_replacement(queries: &Queries, name: &str, query: &Query, text: &str) -> Result<()> {
    let Some(view) = view_named(queries, name).filter(|view| !view.is_table()) else { return Ok(()) };
    let (options, mut streams) = (queries.options_of(text), view.named_sources());
    streams.retain(|(_, is_view)| !is_view);
    let is_read = |(stream, _): &(&str, bool)| query.sources.iter().any(|source| source == stream);
    // It would keep the counts of its former streams.
    if options.state.is_none() && !streams.is_empty() && !streams.iter().any(is_read) {
        let message = format!("view \"{name}\" cannot be rebuilt from other sources");
        return Err(
            Error::new(code::FEATURE_NOT_SUPPORTED, message).with_hint("Drop the view, and create it again.")
        );
    }
    if options.cascade.is_none() && queries.is_exported(name) {
        let message = format!(
            "cannot replace view \"{name}\", because a sink or a query that writes to a stream reads it"
        );
        return Err(Error::new(code::DEPENDENT_OBJECTS_STILL_EXIST, message).with_hint(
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
    Err(Error::new(code::WRONG_OBJECT_TYPE, message)
        .with_hint(format!("Use DROP {actual} {}.", quoted_name(name))))
}

fn view_named(queries: &Queries, name: &str) -> Option<Arc<Definition>> {
    queries.context().catalog.read().view(name).cloned()
}
