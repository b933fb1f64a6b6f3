//! The rows of the views `pg_stat_…` and `pg_statio_…`. They name their objects, and every counter is NULL.

use super::objects::{self, PUBLIC, ROLE, database_oid};
use super::rows::{Rows, UNSET, number, text};
use crate::values::Value;
use hstream_query::engine::{Relation, RelationKind, Session};

pub(super) fn fill(name: &str, session: &Session, rows: &mut Rows<'_>) {
    match Vec::from_iter(name.split('_').skip(2))[..] {
        // Other sessions may have other tokens, so a session sees only itself.
        ["activity" | "ssl" | "gssapi"] | ["database", ..] => rows.add(&|column| of_session(session, column)),
        ["archiver" | "bgwriter" | "wal"] | ["recovery", "prefetch"] => rows.add(&|_| UNSET),
        [.., scope, kind @ ("tables" | "indexes")] => {
            for (oid, relation) in objects::relations(session) {
                let table = match (kind, relation.kind) {
                    _ if scope != "all" && (scope == "user") != (relation.namespace == PUBLIC) => None,
                    ("tables", RelationKind::Table) => Some((oid, relation)),
                    ("indexes", RelationKind::Index) => table_of(session, oid, relation),
                    _ => None,
                };
                let Some((table_oid, table)) = table else { continue };
                rows.add(&|column| match column {
                    "schemaname" => text(table.namespace),
                    "relid" => number(table_oid),
                    "relname" => text(&table.name),
                    "indexrelid" => number(oid),
                    "indexrelname" => text(&relation.name),
                    _ => UNSET,
                });
            }
        }
        _ => {}
    }
}

fn table_of<'a>(session: &'a Session, oid: u32, index: &Relation) -> Option<(u32, &'a Relation)> {
    let oid = match &index.index_of {
        Some((table, _)) => session.oid_of(&table.name)?,
        None => oid - Session::INDEX,
    };
    Some((oid, objects::relation(session, oid)?))
}

fn of_session<'a>(session: &'a Session, column: &str) -> Value<'a> {
    let facts = &session.facts;
    match column {
        "datid" => number(database_oid(session)),
        "datname" => text(&facts.database),
        "pid" => number(facts.process_id),
        "usesysid" => number(ROLE),
        "usename" => text(&facts.user),
        "application_name" => session.setting(column).map_or(UNSET, Value::text),
        "state" => text("active"),
        "query" => text(&facts.statement),
        "backend_type" => text("client backend"),
        "ssl" => Value::Boolean(facts.uses_tls),
        _ => UNSET,
    }
}
