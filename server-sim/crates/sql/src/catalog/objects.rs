//! The schemas and relations that a session sees. The catalog's own have the columns and OIDs of PostgreSQL 15.

use hstream_query::engine::{Relation, RelationColumn, RelationKind, Session};
use hstreamdb_proto::sql_value::pg_type::PgType;
use std::collections::BTreeMap;
use std::sync::LazyLock;

pub(crate) const PG_CATALOG: &str = "pg_catalog";
pub(crate) const INFORMATION_SCHEMA: &str = "information_schema";
pub(super) const PUBLIC: &str = "public";
pub(super) const NAMESPACES: [(u32, &str); 3] =
    [(11, PG_CATALOG), (2200, PUBLIC), (13_200, INFORMATION_SCHEMA)];
/// The only role. It has the session's user name, and owns everything.
pub(super) const ROLE: u32 = 10;

/// An entry of `relations.txt`.
pub(crate) struct Declared {
    pub(crate) oid: u32,
    pub(crate) relation: Relation,
    /// Whether it is the result of a function without arguments.
    is_function: bool,
    /// Whether it hides a user's relation of its name. Only those of release 0.8 do.
    hides: bool,
    /// Whether it has no rows, although the server has such objects.
    pub(crate) is_unlisted: bool,
}

static DECLARED: LazyLock<BTreeMap<u32, Declared>> = LazyLock::new(|| {
    include_str!("relations.txt").split("\n\n").filter_map(declaration).map(|one| (one.oid, one)).collect()
});

/// By schema, name, and whether it is a function.
type Names<'a> = BTreeMap<(&'a str, &'a str, bool), &'static Declared>;

static BY_NAME: LazyLock<Names<'static>> = LazyLock::new(|| {
    DECLARED
        .values()
        .map(|one| ((one.relation.namespace, one.relation.name.as_str(), one.is_function), one))
        .collect()
});

/// Parses a line `schema.name oid table|view|function [hides] [unlisted]`, and lines of `column:type`.
fn declaration(text: &'static str) -> Option<Declared> {
    let (head, columns) = text.split_once('\n')?;
    let mut words = head.split(' ');
    let (namespace, name) = words.next()?.split_once('.')?;
    let oid = words.next()?.parse().ok()?;
    let has = |wanted: &str| words.clone().any(|word| word == wanted);
    let kind = if has("table") { RelationKind::Table } else { RelationKind::View };
    let columns = columns.split_whitespace().map(|column| {
        let (name, type_name) = column.split_once(':')?;
        let pg_type = PgType::listed_by_name(type_name)?;
        // The only time in a table is the expiry of a password.
        let not_null = kind == RelationKind::Table && pg_type.length() > 0 && type_name != "timestamptz";
        Some(RelationColumn { name: name.to_owned(), pg_type, not_null, default: None })
    });
    let relation =
        Relation { namespace, columns: columns.collect::<Option<_>>()?, ..Relation::new(name, kind) };
    Some(Declared {
        oid,
        relation,
        is_function: has("function"),
        hides: has("hides"),
        is_unlisted: has("unlisted"),
    })
}

fn find(namespace: &str, name: &str, is_function: bool) -> Option<&'static Declared> {
    // Every statement asks for its tables, which must not load the declarations.
    if namespace == PG_CATALOG && !name.starts_with("pg_") {
        return None;
    }
    let names: &Names<'_> = &BY_NAME;
    names.get(&(namespace, name, is_function)).copied()
}

/// Looks up a relation of the catalog.
pub(crate) fn declared(namespace: &str, name: &str) -> Option<&'static Declared> {
    find(namespace, name, false)
}

/// Looks up a function that is read like a relation.
pub(crate) fn table_function(name: &str) -> Option<&'static Declared> {
    find(PG_CATALOG, name, true)
}

/// Whether `pg_catalog` has a relation of this name that gives way to a user's.
pub(crate) fn yields(name: &str) -> bool {
    declared(PG_CATALOG, name).is_some_and(|one| !one.hides)
}

/// The relations of the schema `public`.
pub(super) fn own_relations(session: &Session) -> impl Iterator<Item = (u32, &Relation)> {
    session.relations.iter().map(|(oid, visible)| (*oid, &*visible.relation))
}

pub(super) fn relations(session: &Session) -> impl Iterator<Item = (u32, &Relation)> {
    let declared = DECLARED.values().filter(|one| !one.is_function);
    own_relations(session).chain(declared.map(|one| (one.oid, &one.relation)))
}

pub(super) fn relation(session: &Session, oid: u32) -> Option<&Relation> {
    match session.relations.get(&oid) {
        Some(visible) => Some(&visible.relation),
        None => DECLARED.get(&oid).filter(|one| !one.is_function).map(|one| &one.relation),
    }
}

/// The relations that a view reads, as far as the session may know.
pub(super) fn sources<'a>(session: &'a Session, view: &'a Relation) -> impl Iterator<Item = (u32, &'a str)> {
    let names = view.sources.iter().filter(|name| view.definition.is_some() && **name != view.name);
    names.filter_map(|name| Some((session.oid_of(name)?, name.as_str())))
}

/// The schemas of `search_path` that exist.
pub(super) fn search_path(session: &Session) -> Vec<&'static str> {
    let Some(settings) = &session.facts.settings else { return vec![PUBLIC] };
    let mut path = Vec::new();
    for name in settings.search_path() {
        let schema =
            NAMESPACES.into_iter().find(|(_, known)| *known == name.as_str() && !path.contains(known));
        path.extend(schema.map(|(_, known)| known));
    }
    path
}

/// Returns the OID of the relation that a name without a schema means.
pub(super) fn unqualified(session: &Session, name: &str) -> Option<u32> {
    let own = session.oid_of(name).filter(|_| search_path(session).contains(&PUBLIC));
    declared(PG_CATALOG, name).filter(|one| one.hides || own.is_none()).map(|one| one.oid).or(own)
}

/// Whether the name of a relation needs no schema.
pub(super) fn is_on_search_path(session: &Session, wanted: &Relation) -> bool {
    let found = unqualified(session, &wanted.name).and_then(|oid| relation(session, oid));
    found.is_some_and(|found| found.namespace == wanted.namespace)
}

/// pgAdmin hides a database with the OID of a built-in object, unless its name is `postgres`.
pub(super) fn database_oid(session: &Session) -> u32 {
    if session.facts.database == "postgres" { 5 } else { 16_384 }
}

pub(super) fn namespace_oid(name: &str) -> Option<u32> {
    NAMESPACES.iter().find(|(_, known)| *known == name).map(|(oid, _)| *oid)
}
