//! SQL for the server's queries: texts and rows in, results out. It knows no store and no server.
//!
//! The dialect is that of the published server, with standard SQL where that had rules of its own:
//!
//! - A comparison with NULL is NULL, so `x = NULL` holds for no row; `x IS NULL` is the question. `FALSE AND NULL` is FALSE, and
//!   `TRUE OR NULL` is TRUE. A cast of NULL is NULL.
//! - Whole numbers have 64 bits. Results that are larger are FLOATs, and do not wrap around.
//! - A record has four columns besides its members: `@key`, `@id`, `@time` and `@attributes`. `… AS @key` sets the key of a result, which is
//!   that of its row otherwise. A member of such a name is called `"@key"`.
//! - `COUNT(x)` counts what is not NULL. `MIN` and `MAX` take all that has an order, and `AVG` and `TOPK` work.
//! - A result of a group has the values of `GROUP BY` as its key, with commas between them. A group that `HAVING` does not let through any more
//!   gives none.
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

/// The engine for SQL.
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

/// What a query says, if all of it can run.
fn runnable(query: &Query) -> Result<Select, SqlError> {
    let select = parser::select(query)?;
    match select.unsupported {
        None => Ok(select),
        Some(part) => {
            let text = format!("queries with {part} do not run yet: only those of one stream do");
            Err(results::refused(&text))
        }
    }
}
