//! The functions that the joins of subqueries call. Statements cannot name them.

use crate::expressions::function_entry::Function;
use crate::state::state_codec;
use crate::values::{Type, Types, Value};
use hstreamdb_proto::sql_error::SqlState;

/// Encodes a row as one value, which a join can hash. NULL equals NULL in it.
pub(super) static ROW_KEY: Function =
    Function::new("ROW KEY", &[Types::ANY], Types::of(Type::Bytes), |row| {
        let mut key = Vec::new();
        row.iter().for_each(|value| state_codec::write(&mut key, value));
        Ok(Value::Bytes(key.into()))
    })
    .variadic()
    .accepting_null();

/// The value of a subquery, from its number of rows and the value of one of them.
pub(super) static ONLY_ROW: Function =
    Function::new("(SELECT …)", &[Types::ANY, Types::ANY], Types::ANY, |of| match of[0].as_integer() {
        Some(rows @ 2..) => Err(SqlState::CardinalityViolation.fault(format!(
            "the subquery has {rows} rows instead of one: use an aggregate, a stricter condition or LIMIT 1"
        ))),
        _ => Ok(of[1].clone()),
    })
    .accepting_null();
