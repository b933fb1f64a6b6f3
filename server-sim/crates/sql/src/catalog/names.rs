//! Quotes and parses identifiers, and converts between names and OIDs.

use super::objects::{self, NAMESPACES, PG_CATALOG, PUBLIC, ROLE};
use super::pg_types::FUNCTIONS;
use crate::values::Value;
use hstream_query::internal::{IndexDefinition, Relation, Session};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// The keywords that PostgreSQL quotes.
const KEYWORDS: &str = "\
    all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both case cast \
    char character check coalesce collate collation column concurrently constraint create cross current_catalog \
    current_date current_role current_schema current_time current_timestamp current_user dec decimal default deferrable \
    desc distinct do else end except exists extract false fetch float for foreign freeze from full grant greatest group \
    grouping having ilike in initially inner inout int integer intersect interval into is isnull join lateral leading \
    least left like limit localtime localtimestamp national natural nchar none normalize not notnull null nullif \
    numeric offset on only or order out outer overlaps overlay placing position precision primary real references \
    returning right row select session_user setof similar smallint some substring symmetric table tablesample then time \
    timestamp to trailing treat trim true union unique user using values varchar variadic verbose when where window \
    with xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize \
    xmltable";

/// `quote_ident`
pub(super) fn identifier(name: &str) -> String {
    static RESERVED: LazyLock<BTreeSet<&str>> = LazyLock::new(|| KEYWORDS.split(' ').collect());
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && !RESERVED.contains(name);
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// Splits a qualified name, and also returns the text after it. Parts without quotes are folded to lower case.
pub(super) fn parts(mut text: &str) -> Option<(Vec<String>, &str)> {
    let mut parts = Vec::new();
    loop {
        text = text.trim_start();
        let mut pieces = Vec::new();
        while let Some(quoted) = text.strip_prefix('"') {
            let (piece, rest) = quoted.split_once('"')?;
            pieces.push(piece);
            text = rest;
        }
        let mut part = pieces.join("\"");
        if pieces.is_empty() && !text.starts_with(|first: char| first.is_ascii_digit() || first == '$') {
            let rest =
                text.trim_start_matches(|c: char| !c.is_ascii() || c.is_alphanumeric() || "_$".contains(c));
            (part, text) = (text.strip_suffix(rest)?.to_ascii_lowercase(), rest);
        }
        parts.push(Some(part).filter(|part| !part.is_empty())?);
        match text.trim_start().strip_prefix('.') {
            Some(rest) => text = rest,
            None => return Some((parts, text.trim_start())),
        }
    }
}

/// Looks up the OID for the text of a type such as `regclass`.
pub(super) fn oid_of(session: &Session, kind: Base, text: &str) -> Option<u32> {
    if kind == Base::RegType {
        return PgType::named(text).map(PgType::oid);
    }
    let (parts, _) = parts(text).filter(|(_, rest)| rest.is_empty())?;
    let declared = |schema: &str, name: &str| objects::declared(schema, name).map(|(oid, _)| oid);
    match (kind, &parts.iter().map(String::as_str).collect::<Vec<_>>()[..]) {
        (Base::RegClass, [name]) => declared(PG_CATALOG, name).or_else(|| session.oid_of(name)),
        (Base::RegClass, [PUBLIC, name]) => session.oid_of(name),
        (Base::RegClass, [schema, name]) => declared(schema, name),
        (Base::RegNamespace, [name]) => objects::namespace_oid(name),
        (Base::RegRole, [name]) => (*name == session.facts.user).then_some(ROLE),
        (Base::RegProc, [name] | [PG_CATALOG, name]) => {
            FUNCTIONS.iter().find(|(_, known)| known.as_str() == *name).map(|(oid, _)| *oid)
        }
        _ => None,
    }
}

/// The error for a name that [`oid_of`] does not find.
pub(super) fn missing(kind: Base, name: &str) -> Fault {
    let (state, noun) = match kind {
        Base::RegClass => (SqlState::UndefinedTable, "relation"),
        Base::RegType => (SqlState::UndefinedObject, "type"),
        Base::RegNamespace => (SqlState::UndefinedSchema, "schema"),
        Base::RegRole => (SqlState::UndefinedObject, "role"),
        _ => (SqlState::UndefinedFunction, "function"),
    };
    Value::text(name).input_error(state, &format!("the name of a {noun}"))
}

/// Returns the text of a type such as `regclass`.
pub(super) fn name_of(session: &Session, kind: Base, oid: u32) -> String {
    let among =
        |all: &[(u32, &str)]| all.iter().find(|(known, _)| *known == oid).map(|(_, name)| identifier(name));
    let name = match kind {
        _ if oid == 0 => Some("-".to_owned()),
        Base::RegClass => objects::relation(session, oid).map(|relation| relation_name(relation, true)),
        Base::RegType => PgType::of_oid(oid).map(|pg_type| pg_type.to_string()),
        Base::RegNamespace => among(&NAMESPACES),
        Base::RegRole => among(&[(ROLE, &session.facts.user)]),
        _ => FUNCTIONS.get(&oid).cloned(),
    };
    name.unwrap_or_else(|| oid.to_string())
}

fn relation_name(relation: &Relation, is_short: bool) -> String {
    let name = identifier(&relation.name);
    if is_short && objects::is_on_search_path(relation) {
        name
    } else {
        format!("{}.{name}", relation.namespace)
    }
}

pub(super) fn key_list(table: &Relation) -> String {
    table.key_columns().map(|column| identifier(&column.name)).collect::<Vec<_>>().join(", ")
}

pub(super) fn index_definition(table: &Relation, is_short: bool) -> String {
    let (index, name) = (identifier(&table.key_name()), relation_name(table, is_short));
    format!("CREATE UNIQUE INDEX {index} ON {name} USING btree ({})", key_list(table))
}

/// Like [`index_definition`], for the result of `CREATE INDEX`.
pub(super) fn created_index(table: &Relation, index: &IndexDefinition, is_short: bool) -> String {
    let (name, table) = (identifier(&index.name), relation_name(table, is_short));
    format!("CREATE INDEX {name} ON {table} USING btree ({})", index.column_list(identifier))
}
