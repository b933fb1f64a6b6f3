//! The [parameters](super::Context::parameters) of a statement in a PostgreSQL session. They reach whichever node runs it.
//!
//! They have the form `{"@session":[23,0],"@values":[7,"a"]}`. A statement without `@values` is only being described.

use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::pg_type::PgType;
use std::fmt::Write as _;

/// The first entry. It has the OID of each parameter's type, or 0 if that is unknown.
pub const TYPES: &str = "@session";
/// The entry with the values.
pub const VALUES: &str = "@values";

/// Whether these are the parameters of a session.
pub fn is_session(parameters: &str) -> bool {
    parameters.starts_with("{\"@session\":[")
}

/// Encodes the parameters of a session.
pub fn parameters(types: &[Option<PgType>], values: Option<&[Value<'_>]>) -> String {
    let mut text = String::with_capacity(32 + 24 * types.len());
    let separator = |index| if index == 0 { "" } else { "," };
    text.extend(["{\"", TYPES, "\":["]);
    for (index, pg_type) in types.iter().enumerate() {
        // Writing to a `String` cannot fail.
        let _ = write!(text, "{}{}", separator(index), pg_type.map_or(0, PgType::oid));
    }
    if let Some(values) = values {
        text.extend(["],\"", VALUES, "\":["]);
        for (index, value) in values.iter().enumerate() {
            text.push_str(separator(index));
            value.write_json(&mut text);
        }
    }
    text + "]}"
}
