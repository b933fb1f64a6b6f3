//! Quotes and parses identifiers, and converts between names and OIDs.

use super::keywords;
use super::objects::{self, NAMESPACES, PG_CATALOG, PUBLIC, ROLE};
use super::pg_types::FUNCTIONS;
use crate::values::Value;
use hstream_query::engine::{IndexDefinition, Relation, Session};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};

/// `quote_ident`
pub(crate) fn identifier(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
        && !keywords::needs_quotes(name);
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

pub(crate) fn oid(value: &Value<'_>) -> Result<u32, Fault> {
    let oid = match value {
        Value::Text(digits) => digits.trim().parse().ok(),
        other => other.as_integer().and_then(|number| number.try_into().ok()),
    };
    oid.ok_or_else(|| value.type_error("an OID"))
}

/// Returns the OID for a number or a name.
pub(super) fn reference(session: &Session, kind: Base, value: &Value<'_>) -> Result<u32, Fault> {
    match (oid(value), value) {
        (Err(_), Value::Text(name)) if kind.is_reference() => {
            oid_of(session, kind, name).ok_or_else(|| missing(kind, name))
        }
        (oid, _) => oid,
    }
}

/// Looks up the OID for the text of a type such as `regclass`.
pub(super) fn oid_of(session: &Session, kind: Base, text: &str) -> Option<u32> {
    if kind == Base::RegType {
        return PgType::listed_by_name(text).map(PgType::oid);
    }
    let (parts, _) = parts(text).filter(|(_, rest)| rest.is_empty())?;
    match (kind, &parts.iter().map(String::as_str).collect::<Vec<_>>()[..]) {
        (Base::RegClass, [name]) => objects::unqualified(session, name),
        (Base::RegClass, [PUBLIC, name]) => session.oid_of(name),
        (Base::RegClass, [schema, name]) => objects::declared(schema, name).map(|one| one.oid),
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
        Base::RegClass => objects::relation(session, oid)
            .map(|relation| relation_name(relation, objects::is_on_search_path(session, relation))),
        Base::RegType => PgType::listed_by_oid(oid).map(|pg_type| pg_type.to_string()),
        Base::RegNamespace => among(&NAMESPACES),
        Base::RegRole => among(&[(ROLE, &session.facts.user)]),
        _ => FUNCTIONS.get(&oid).cloned(),
    };
    name.unwrap_or_else(|| oid.to_string())
}

fn relation_name(relation: &Relation, is_short: bool) -> String {
    let name = identifier(&relation.name);
    if is_short { name } else { format!("{}.{name}", relation.namespace) }
}

pub(super) fn key_list(table: &Relation) -> String {
    table.key_columns().map(|column| identifier(&column.name)).collect::<Vec<_>>().join(", ")
}

pub(super) fn index_definition(table: &Relation, is_short: bool) -> String {
    let index = identifier(&table.key_name());
    let name = relation_name(table, is_short);
    format!("CREATE UNIQUE INDEX {index} ON {name} USING btree ({})", key_list(table))
}

/// Like [`index_definition`], for the result of `CREATE INDEX`.
pub(super) fn created_index(table: &Relation, index: &IndexDefinition, is_short: bool) -> String {
    let name = identifier(&index.name);
    let table = relation_name(table, is_short);
    format!("CREATE INDEX {name} ON {table} USING btree ({})", index.column_list(identifier))
}
