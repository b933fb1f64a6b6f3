//! Supplies PostgreSQL's catalog with the streams, tables and views that the caller may see.

use crate::auth::Right;
use crate::error::{Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use hstream_query::internal::{Relation, RelationKind, Session, SessionFacts, SessionUse, VisibleRelation};
use std::sync::Arc;

/// The start of the statement with which asyncpg looks up the types that it has no codec for.
const RECURSIVE_TYPE_LOOKUP: &str = "WITH RECURSIVE typeinfo_tree(";
/// The same without recursion. Only arrays refer to other types here, so the tree has two levels.
const TYPE_LOOKUP: &str = "\
    SELECT t.oid, 'pg_catalog'::name AS ns, t.typname AS name, t.typtype AS kind, NULL::oid AS basetype, t.typelem AS elemtype, \
        CASE WHEN t.typelem <> 0 THEN t.typdelim END AS elemdelim, NULL::oid AS range_subtype, NULL::oid[] AS attrtypoids, \
        NULL::text[] AS attrnames, tree.depth, NULL::text AS basetype_name, t.typelem::regtype::text AS elemtype_name, \
        NULL::text AS range_subtype_name \
    FROM pg_type t JOIN (SELECT oid, 0 AS depth FROM pg_type WHERE oid = ANY($1::oid[]) \
        UNION SELECT typelem, 1 FROM pg_type WHERE oid = ANY($1::oid[])) tree ON tree.oid = t.oid \
    ORDER BY tree.depth DESC";

/// Replaces the only statement that is recognised by its text.
pub(crate) fn supported_form(sql: &str) -> &str {
    let is_lookup =
        sql.trim_start().starts_with(RECURSIVE_TYPE_LOOKUP) && sql.contains("AS range_subtype_name");
    if is_lookup { TYPE_LOOKUP } else { sql }
}

/// Takes the state that one run of a statement reads.
///
/// # Errors
/// UNIMPLEMENTED if the node has no SQL engine; the error of [`Session::charge`].
pub(crate) async fn session(node: &Access, needs: SessionUse, facts: SessionFacts) -> Result<Arc<Session>> {
    if needs < SessionUse::Relations {
        return Ok(Arc::new(Session::new(facts)));
    }
    queries(node)?.refresh_names().await;
    let node = node.clone();
    // The first call parses every definition.
    let session = tokio::task::spawn_blocking(move || with_relations(&node, facts).map(Arc::new));
    session
        .await
        .map_err(|error| ServerError::plain(Code::Internal, format!("the engine has failed: {error}")))?
}

/// A table or a view hides the stream of the same name, as it does in a `SELECT`.
fn with_relations(node: &Access, facts: SessionFacts) -> Result<Session> {
    let (queries, caller) = (queries(node)?, node.caller());
    let may = |right, name: &str| caller.check(right, name).is_ok();
    let streams = node.as_server().streams.with_prefix("");
    let definitions = Vec::from_iter(queries.context().catalog.read().definitions().cloned());
    let (mut indexes, mut all) = (Vec::new(), Vec::new());
    for stream in &streams {
        let name = stream.name.as_str();
        let visible = node.can_see(name).then(|| {
            let schema = queries.declaration_of(stream);
            let relation = Arc::new(Relation::of_schema(name, RelationKind::Table, schema.as_deref()));
            VisibleRelation { relation, may_read: may(Right::Read, name), may_write: may(Right::Write, name) }
        });
        all.push((stream.created_ms, name, visible));
    }
    for view in definitions.iter().filter(|one| one.is_view && !one.is_deleted() && !one.is_remnant()) {
        let name = view.result.name.as_str();
        let visible = view.check_see(caller).is_ok().then(|| {
            let kind = if view.is_table() { RelationKind::Table } else { RelationKind::View };
            let relation = view.check_see_columns(caller).ok().and_then(|()| queries.relation_of(view));
            let relation = relation.unwrap_or_else(|| Arc::new(Relation::new(name, kind)));
            let may_write = view.own_stream().is_some() && may(Right::Write, name);
            VisibleRelation { relation, may_read: view.check_read(caller).is_ok(), may_write }
        });
        for index in &view.indexes {
            let shown = visible.as_ref().and_then(|view| {
                Some(VisibleRelation { relation: Arc::new(view.relation.index(index)?), ..*view })
            });
            indexes.push((view.created_ms, index.name.as_str(), shown));
        }
        all.push((view.created_ms, name, visible));
    }
    // An index hides no other relation.
    all.splice(..0, indexes);
    Session::new(facts).with_relations(all).map_err(|error| queries.sql_error(&error))
}
