//! Supplies PostgreSQL's catalog with the streams, tables and views that the caller may see.

use crate::auth::Right;
use crate::error::{Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use hstream_query::engine::{Relation, RelationKind, Session, SessionFacts, SessionUse, VisibleRelation};
use hstreamdb_proto::parse::sql::{Token, TokenKind, code};
use std::borrow::Cow;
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

/// The lookup of the session's role with which pgAdmin connects, without its recursion over memberships.
const ROLE_LOOKUP: &str = "\
    SELECT oid AS id, rolname AS name, rolsuper AS is_superuser, rolcreaterole AS can_create_role, \
        rolcreatedb AS can_create_db, FALSE AS can_signal_backend FROM pg_roles";

/// Replaces the two statements that are recognised by their text, and applies [`with_own_names`] to the others.
pub(crate) fn supported_form<'a>(node: &Access, sql: &'a str) -> Cow<'a, str> {
    if sql.trim_start().starts_with(RECURSIVE_TYPE_LOOKUP) && sql.contains("AS range_subtype_name") {
        TYPE_LOOKUP.into()
    } else if sql.ends_with("rolname = current_user")
        && sql.contains("ARRAY(WITH RECURSIVE")
        && sql.contains("as can_signal_backend")
    {
        ROLE_LOOKUP.into()
    } else {
        with_own_names(node, sql).map_or(sql.into(), Cow::Owned)
    }
}

/// Marks the names of the caller's relations that `pg_catalog` has too, such as a stream `pg_locks`, so that they keep
/// the meaning that they have in release 0.8. Returns `None` if there are none.
fn with_own_names(node: &Access, sql: &str) -> Option<String> {
    if !sql.contains("g_") && !sql.contains("G_") {
        return None;
    }
    let queries = queries(node).ok()?;
    let engine = queries.context().engine();
    let own_name = |token: &Token<'_>| {
        token.text.trim_start_matches('"').get(..3).filter(|start| start.eq_ignore_ascii_case("pg_"))?;
        let name =
            if token.kind == TokenKind::Word { token.text.to_ascii_lowercase() } else { token.name()? };
        let is_own = engine.catalog_yields(&name)
            && match queries.view_as_source(&name) {
                Some(view) => view.check_see(node.caller()).is_ok(),
                None => node.can_see(&name) && node.as_server().streams.by_name(&name).is_some(),
            };
        is_own.then_some(name)
    };
    code(sql).find_map(|token| own_name(&token))?;
    // Only in this spelling is every string one token.
    let plain = engine.plain_spelling(sql);
    let sql = plain.as_deref().unwrap_or(sql);
    let mut marked = String::new();
    let mut end = 0;
    for token in code(sql) {
        if let Some(name) = own_name(&token) {
            marked.extend([&sql[end..token.start], "`", &name, "`"]);
            end = token.start + token.text.len();
        }
    }
    Some(marked + &sql[end..])
}

/// Takes the state that one run of a statement reads.
///
/// # Errors
/// The error of [`Session::charge`].
pub(crate) async fn session(node: &Access, needs: SessionUse, facts: SessionFacts) -> Result<Arc<Session>> {
    let session = Session::new(facts, node.caller().rights().allow_somewhere(Right::Manage));
    if needs < SessionUse::Relations {
        return Ok(Arc::new(session));
    }
    queries(node)?.refresh_names().await;
    let node = node.clone();
    // The first call parses every definition.
    let session = tokio::task::spawn_blocking(move || with_relations(&node, session).map(Arc::new));
    session
        .await
        .map_err(|error| ServerError::plain(Code::Internal, format!("the engine has failed: {error}")))?
}

/// A table or a view hides the stream of the same name, as it does in a `SELECT`.
fn with_relations(node: &Access, session: Session) -> Result<Session> {
    let queries = queries(node)?;
    let caller = node.caller();
    let may = |right, name: &str| caller.check(right, name).is_ok();
    let streams = node.as_server().streams.with_prefix("");
    let definitions = Vec::from_iter(queries.context().catalog.read().definitions().cloned());
    let mut indexes = Vec::new();
    let mut all = Vec::new();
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
        let visible = (view.is_granted_to(caller) || view.check_see(caller).is_ok()).then(|| {
            let kind = if view.is_table() { RelationKind::Table } else { RelationKind::View };
            let relation = match view.check_see_columns(caller) {
                Ok(()) => queries.relation_of(view),
                Err(_) if view.is_granted_to(caller) => queries.relation_of(view).map(|whole| {
                    Arc::new(Relation { columns: whole.columns.clone(), ..Relation::new(name, kind) })
                }),
                Err(_) => None,
            };
            let relation = relation.unwrap_or_else(|| Arc::new(Relation::new(name, kind)));
            let may_write = view.own_stream().is_some() && may(Right::Write, name);
            VisibleRelation { relation, may_read: view.check_select(caller).is_ok(), may_write }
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
    session.with_relations(all).map_err(|error| queries.sql_error(&error))
}
