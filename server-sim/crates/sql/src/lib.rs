//! The server's SQL engine. It parses statements and turns rows into results, independently of storage and the server.
//!
//! The dialect is that of the upstream server, but follows standard SQL where upstream deviates from it:
//!
//! - A comparison with NULL is NULL, so `x = NULL` matches no row. Use `x IS NULL`. `FALSE AND NULL` is FALSE, and `TRUE OR NULL`
//!   is TRUE. A cast of NULL is NULL.
//! - Integers have 64 bits. A result that overflows becomes a FLOAT instead of wrapping around.
//! - A record has four columns besides its fields: `@key`, `@id`, `@time` and `@attributes`. `… AS @key` sets the key of a
//!   result, which defaults to the key of its row. To refer to a field with such a name, quote it: `"@key"`.
//! - `COUNT(x)` counts non-NULL values. `MIN` and `MAX` accept any ordered type. `AVG` and `TOPK` are implemented.
//! - The key of a group's result is its comma-separated `GROUP BY` values. A group that no longer satisfies `HAVING` emits
//!   nothing.
//!
//! `parser`, `functions` and `projection` list the smaller differences.

mod aggregates;
mod evaluator;
mod explain;
mod expression;
mod functions;
mod group_by;
mod interval;
mod number;
mod parser;
mod projection;
mod record;
mod results;
mod scan;
mod select_list;
mod state_codec;
mod struct_codec;
#[cfg(test)]
mod testing;
mod value;
mod window;

use group_by::GroupBy;
use hstream_query::engine::{Engine, Operator, Query, SqlError, Statement};
use parser::Select;
use projection::Projection;

/// The SQL implementation of [`Engine`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Sql;

impl Engine for Sql {
    fn version(&self) -> String {
        format!("hstream-sql {}", env!("CARGO_PKG_VERSION"))
    }

    fn read(&self, text: &str) -> Result<Statement, SqlError> {
        parser::statement(text)
    }

    fn begin(&self, query: &Query) -> Result<Box<dyn Operator>, SqlError> {
        let select = runnable(query)?;
        Ok(match select.grouping {
            Some(_) => Box::new(GroupBy::new(select)),
            None => Box::new(Projection::new(select)),
        })
    }

    fn explain(&self, query: &Query) -> Result<String, SqlError> {
        runnable(query).map(|select| explain::explain(&select))
    }
}

/// Parses a query and rejects features that cannot run yet.
fn runnable(query: &Query) -> Result<Select, SqlError> {
    let select = parser::select(query)?;
    match select.unsupported {
        None => Ok(select),
        Some(part) => {
            let text = format!("queries with {part} do not run yet: a query can read only one stream");
            Err(results::refused(&text))
        }
    }
}
