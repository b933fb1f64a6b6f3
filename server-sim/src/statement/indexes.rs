//! `CREATE INDEX`, `DROP INDEX`, and the indexes in `EXPLAIN`.

use super::definitions::is_keyless_table;
use super::outcome::Reply;
use crate::auth::Right;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::detached::run_detached;
use crate::operations::query::queries;
use crate::query::{Action, Definition, Parsed, invalid_sql, missing_column, without_stalling};
use hstream_query::engine::{Cause, CreateIndex, DropIndex, IndexedSource, Query};
use hstreamdb_proto::sql_error::SqlState;
use std::sync::Arc;

fn view_named(node: &Access, name: &str) -> Option<Arc<Definition>> {
    queries(node).ok()?.context().catalog.read().view(name).cloned()
}

/// Whether a statement is a `CREATE INDEX` that only warns, and so stores nothing.
pub(crate) fn is_skipped_index(node: &Access, action: &Action) -> bool {
    matches!(action, Action::CreateIndex(CreateIndex { relation, .. })
        if view_named(node, relation).is_none() && is_keyless_table(node, relation))
}

/// Returns the query whose owner creates an index. Without one, any node can answer.
pub(super) fn creating_query(node: &Access, new: &CreateIndex) -> Result<Option<String>> {
    let queries = queries(node)?;
    let caller = node.caller();
    caller.check(Right::Manage, &new.relation)?;
    let is_free = new.name.as_ref().is_none_or(|name| !queries.is_relation_name(caller, name));
    let view = view_named(node, &new.relation).filter(|_| is_free);
    Ok(view.map(|view| view.id.clone()))
}

/// Returns the query whose owner drops an index, if that exists.
pub(super) fn dropping_query(
    node: &Access,
    DropIndex { name, relation, .. }: &DropIndex,
) -> Result<Option<String>> {
    let queries = queries(node)?;
    let mut views = queries.with_index(node.caller(), name);
    views.retain(|view| relation.as_ref().is_none_or(|relation| view.result.name == *relation));
    match &views[..] {
        [] => Ok(None),
        [view] => view.check_change(node.caller()).map(|()| Some(view.id.clone())),
        [one, other, ..] => {
            let (one, other) = (&one.result.name, &other.result.name);
            let text =
                format!("both {one} and {other} have an index {name}; choose one with DROP INDEX … ON");
            Err(ServerError::plain(Code::FailedPrecondition, text))
        }
    }
}

pub(super) async fn create(node: &Access, new: CreateIndex, parsed: &Parsed) -> Result<Reply> {
    if let Some(id) = creating_query(node, &new)? {
        let new = new.clone();
        let created = run_detached(node, async move |node| {
            queries(&node)?.create_index(node.caller(), &id, &new).await
        });
        if let Some((name, warning)) = created.await? {
            return Ok(Reply::row("created_index", name).with_warnings(warning));
        }
    }
    let (Some(view), Some(name)) = (view_named(node, &new.relation), &new.name) else {
        return skip(node, &new);
    };
    let wanted = || new.columns.iter().map(|(column, _)| column.name.to_ascii_lowercase());
    let is_same = view.indexes.iter().any(|index| {
        index.name == *name && wanted().eq(index.key().iter().map(|column| column.to_ascii_lowercase()))
    });
    let is_accepted = parsed.accepts_existing() && (is_same || !parsed.refuses_differences());
    if !new.if_not_exists && !is_accepted {
        let text = format!("relation \"{name}\" already exists");
        return Err(ServerError::plain(Code::AlreadyExists, text));
    }
    Ok(Reply::default().with_warnings(
        (!is_same).then(|| format!("no index was created, because {name} exists with another definition")),
    ))
}

/// Answers for a stream. pandas indexes a table without a key before it sends the rows, so a refusal would leave a
/// replaced table empty.
fn skip(node: &Access, CreateIndex { relation, columns, .. }: &CreateIndex) -> Result<Reply> {
    let streams = &node.as_server().streams;
    let refused = |fault| Err(invalid_sql(&Cause::Bind.error(fault)));
    let stream =
        streams.by_name(relation).ok_or_else(|| ServerError::new(Class::ViewNotFound, relation.as_str()))?;
    let Some(schema) = streams.schema(&stream).filter(|_| is_keyless_table(node, relation)) else {
        let text = format!(
            "indexes on streams are not supported: create a table or a view from {relation}, and index that"
        );
        return refused(SqlState::Unsupported.fault(text));
    };
    if let Some((column, _)) =
        columns.iter().find(|(column, _)| schema.position(&column.name, false).is_none())
    {
        return refused(missing_column(&column.name));
    }
    let warning = format!(
        "no index was created, so each read scans all of \"{relation}\"; for reads by key, create a table with a primary key"
    );
    Ok(Reply::default().with_warnings([warning]))
}

pub(super) async fn drop(node: &Access, index: DropIndex) -> Result<Reply> {
    match dropping_query(node, &index)? {
        Some(id) => {
            run_detached(node, async move |node| {
                queries(&node)?.drop_index(node.caller(), &id, &index.name).await
            })
            .await?
        }
        None if index.if_exists => {}
        None => {
            let text = format!("index \"{}\" does not exist", index.name);
            return Err(ServerError::plain(Code::NotFound, text));
        }
    }
    Ok(Reply::default())
}

/// Returns the plan of an explained `SELECT`, if it can use an index.
pub(super) fn plan(
    node: &Access,
    select: &Query,
    Parsed { outline, context, .. }: &Parsed,
) -> Option<String> {
    let queries = queries(node).ok().filter(|_| !outline.stores_query)?;
    let visible =
        |name: &String| view_named(node, name).filter(|view| view.check_see_columns(node.caller()).is_ok());
    let views = Vec::from_iter(select.sources.iter().map(visible));
    views.iter().flatten().find(|view| !view.indexes.is_empty())?;
    let sources = views.into_iter().map(|view| {
        let (query, context) = queries.stored(view.as_ref()?).ok()?;
        Some(IndexedSource { query, context, indexes: view?.indexes.clone() })
    });
    let engine = queries.context().engine();
    without_stalling(&select.text, context, || engine.indexed_plan(select, context, &Vec::from_iter(sources)))
}
