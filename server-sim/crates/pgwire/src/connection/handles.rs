//! Lists the session's prepared statements and cursors for the catalog.

use super::Connection;
use super::prepared::Prepared;
use crate::backend::Handle;
use crate::types::Format;
use hstreamdb_proto::sql_value::Value;

/// Many portals can share one long statement, and each row copies its text.
const MAX_LISTED_CHARS: usize = 1024;

fn common_columns(name: &str, prepared: &Prepared) -> Vec<(&'static str, Value<'static>)> {
    let text = prepared.query.as_ref().and_then(|query| query.text());
    vec![
        ("name", Value::text(name.to_owned())),
        (
            "statement",
            text.map_or(Value::Null, |text| {
                Value::text(String::from_iter(text.chars().take(MAX_LISTED_CHARS)))
            }),
        ),
    ]
}

impl Connection<'_> {
    pub(super) fn handles(&self) -> Vec<Handle> {
        let statements =
            self.statements.iter().filter(|(name, _)| !name.is_empty()).map(|(name, prepared)| {
                let mut columns = common_columns(name, prepared);
                let types = Value::array(prepared.parameters().iter().map(|one| one.oid().to_string()));
                columns
                    .extend([("parameter_types", types), ("from_sql", Value::Boolean(prepared.is_from_sql))]);
                ("pg_prepared_statements", columns)
            });
        let cursors = self.portals.iter().filter(|(name, _)| !name.is_empty()).map(|(name, portal)| {
            let mut columns = common_columns(name, &portal.prepared);
            let is_binary = portal.formats == [Format::Binary];
            columns.extend([
                ("is_holdable", Value::Boolean(portal.hold)),
                ("is_binary", Value::Boolean(is_binary)),
            ]);
            ("pg_cursors", columns)
        });
        statements.chain(cursors).collect()
    }
}
