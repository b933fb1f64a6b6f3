//! Expresses the rights of a token as PostgreSQL's privileges.

use super::names::{self, oid, reference};
use super::objects::{self, PUBLIC, ROLE};
use crate::expressions::function_entry::Outcome;
use crate::values::Value;
use hstream_query::engine::Session;
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_type::Base::{RegClass, RegNamespace, RegRole};

/// Each privilege that a relation can have, and whether the session has it.
fn of_relation(session: &Session, oid: u32) -> [(&'static str, bool); 7] {
    let own = session.relations.get(&oid);
    let (may_read, may_write) = own.map_or((true, false), |own| (own.may_read, own.may_write));
    let may_change = may_write && own.is_some_and(|own| !own.relation.primary_key.is_empty());
    [
        ("SELECT", may_read),
        ("INSERT", may_write),
        ("UPDATE", may_read && may_change),
        ("DELETE", may_read && may_change),
        ("TRUNCATE", may_change),
        ("REFERENCES", false),
        ("TRIGGER", false),
    ]
}

/// The privileges of the session on a relation that it sees.
pub(super) fn on_relation(session: &Session, oid: u32) -> impl Iterator<Item = &'static str> {
    of_relation(session, oid).into_iter().filter(|(_, is_held)| *is_held).map(|(name, _)| name)
}

/// Checks the optional role of a question about privileges. Returns the object, and the privileges in upper case.
fn after_role<'a>(session: &Session, of: &'a [Value<'a>]) -> Result<(&'a Value<'a>, String), Fault> {
    let [role @ .., object, privileges] = of else { return Err("wrong number of arguments".into()) };
    match role.iter().find(|role| role.to_text() != session.facts.user && oid(role) != Ok(ROLE)) {
        Some(other) => Err(names::missing(RegRole, &other.to_text())),
        None => Ok((object, privileges.to_text().to_ascii_uppercase())),
    }
}

/// Any of the listed privileges suffices. None can be granted to others.
fn has_any(listed: &str, known: &[(&str, bool)]) -> Outcome<'static> {
    let mut has_any = false;
    for privilege in listed.split(',').map(str::trim).filter(|one| !one.ends_with(" OPTION")) {
        let unknown =
            || Value::text(privilege).input_error(SqlState::InvalidParameterValue, "the name of a privilege");
        has_any |= known.iter().find(|(name, _)| *name == privilege).ok_or_else(unknown)?.1;
    }
    Ok(Value::Boolean(has_any))
}

pub(super) fn has_on_table(session: &Session, of: &[Value<'_>]) -> Outcome<'static> {
    let (relation, listed) = after_role(session, of)?;
    let oid = reference(session, RegClass, relation)?;
    objects::relation(session, oid).map_or(Ok(Value::Null), |_| has_any(&listed, &of_relation(session, oid)))
}

/// A column has the privileges of its relation.
pub(super) fn has_on_column(session: &Session, of: &[Value<'_>]) -> Outcome<'static> {
    let [role @ .., table, column, listed] = of else { return Err("wrong number of arguments".into()) };
    let Some(relation) = objects::relation(session, reference(session, RegClass, table)?) else {
        return Ok(Value::Null);
    };
    match column {
        Value::Text(name) if relation.columns.iter().all(|own| own.name != *name) => {
            Err(column.input_error(SqlState::UndefinedColumn, "the name of a column"))
        }
        Value::Integer(position) if !(1..=relation.columns.len() as i64).contains(position) => {
            Ok(Value::Null)
        }
        _ => has_on_table(session, &Vec::from_iter(role.iter().chain([table, listed]).cloned())),
    }
}

pub(super) fn has_on_schema(session: &Session, of: &[Value<'_>]) -> Outcome<'static> {
    let (schema, listed) = after_role(session, of)?;
    let is_public = Some(reference(session, RegNamespace, schema)?) == objects::namespace_oid(PUBLIC);
    has_any(&listed, &[("USAGE", true), ("CREATE", is_public && session.may_create)])
}

/// No session can create a schema or a temporary table.
pub(super) fn has_on_database(session: &Session, of: &[Value<'_>]) -> Outcome<'static> {
    has_any(
        &after_role(session, of)?.1,
        &[("CONNECT", true), ("CREATE", false), ("TEMP", false), ("TEMPORARY", false)],
    )
}

pub(super) fn has_role(session: &Session, of: &[Value<'_>]) -> Outcome<'static> {
    let (role, listed) = after_role(session, of)?;
    let is_own = role.to_text() == session.facts.user || oid(role) == Ok(ROLE);
    has_any(&listed, &[("MEMBER", is_own), ("USAGE", is_own)])
}
