//! The schemas and relations that a session sees. The catalog's own have the columns and OIDs of PostgreSQL 15.

use hstream_query::internal::{Relation, RelationColumn, RelationKind, Session};
use hstreamdb_proto::sql_value::pg_type::PgType;
use std::sync::LazyLock;

pub(crate) const PG_CATALOG: &str = "pg_catalog";
pub(crate) const INFORMATION_SCHEMA: &str = "information_schema";
pub(super) const PUBLIC: &str = "public";
pub(super) const NAMESPACES: [(u32, &str); 3] =
    [(11, PG_CATALOG), (2200, PUBLIC), (13_200, INFORMATION_SCHEMA)];
/// The only role. It has the session's user name, and owns everything.
pub(super) const ROLE: u32 = 10;

static DECLARED: LazyLock<Vec<(u32, Relation)>> =
    LazyLock::new(|| include_str!("relations.txt").split("\n\n").filter_map(declaration).collect());

/// Parses `schema.name oid kind column:type …`.
fn declaration(text: &'static str) -> Option<(u32, Relation)> {
    let mut words = text.split_whitespace();
    let ((namespace, name), oid) = (words.next()?.split_once('.')?, words.next()?.parse().ok()?);
    let kind = if words.next()? == "view" { RelationKind::View } else { RelationKind::Table };
    let columns = words.map(|column| {
        let (name, type_name) = column.split_once(':')?;
        let pg_type = PgType::named(type_name)?;
        let not_null = kind == RelationKind::Table && pg_type.length() > 0;
        Some(RelationColumn { name: name.to_owned(), pg_type, not_null, default: None })
    });
    Some((oid, Relation { namespace, columns: columns.collect::<Option<_>>()?, ..Relation::new(name, kind) }))
}

fn all_declared<'a>() -> impl Iterator<Item = (u32, &'a Relation)> {
    DECLARED.iter().map(|(oid, relation)| (*oid, relation))
}

/// Looks up a relation of the catalog.
pub(crate) fn declared(namespace: &str, name: &str) -> Option<(u32, &'static Relation)> {
    all_declared().find(|(_, relation)| relation.name == name && relation.namespace == namespace)
}

pub(super) fn relations(session: &Session) -> impl Iterator<Item = (u32, &Relation)> {
    session.relations.iter().map(|(oid, visible)| (*oid, &*visible.relation)).chain(all_declared())
}

pub(super) fn relation(session: &Session, oid: u32) -> Option<&Relation> {
    match session.relations.get(&oid) {
        Some(visible) => Some(&visible.relation),
        None => all_declared().find(|(known, _)| *known == oid).map(|(_, relation)| relation),
    }
}

/// Whether the name of a relation needs no schema.
pub(super) fn is_on_search_path(relation: &Relation) -> bool {
    relation.namespace == PG_CATALOG
        || (relation.namespace == PUBLIC && declared(PG_CATALOG, &relation.name).is_none())
}

pub(super) fn namespace_oid(name: &str) -> Option<u32> {
    NAMESPACES.iter().find(|(_, known)| *known == name).map(|(oid, _)| *oid)
}
