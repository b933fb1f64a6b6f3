//! The server's SQL engine. It parses statements and turns rows into results, independently of storage and the server.
//!
//! | Stage | Modules |
//! | --- | --- |
//! | Parse | `syntax` turns text into syntax trees. |
//! | Bind | `binder` resolves names, checks types with `typing`, and builds a `plan`. |
//! | Run continuously | `projection`, `group_by` and `limit` are the operators. |
//! | Run once | `finite` reads a view, or evaluates a `SELECT` without a source. |
//!
//! `docs/sql-differences.md` lists the differences from PostgreSQL and from the upstream server.

mod aggregates;
mod binder;
mod changes;
mod evaluator;
mod event_time;
mod flow;
mod explain;
mod expression;
mod finite;
mod functions;
mod group_by;
mod grouped;
mod interval;
mod join;
mod materialize;
mod over;
mod sort;
mod unnest;
mod limit;
mod node;
mod node_plans;
mod number;
mod plan;
mod projection;
mod record;
mod results;
mod scan;
mod select_list;
mod sort_key;
mod state_codec;
mod struct_codec;
mod suggest;
mod syntax;
#[cfg(test)]
mod testing;
mod time;
mod typing;
mod value;
mod watermark;
mod window;

use binder::Purpose;
use group_by::GroupBy;
use hstream_query::engine::{
    Command, Context, Dialect, Engine, FunctionInfo, Operator, Query, RowSet, SqlError, Statement,
};
use limit::Limit;
use plan::Select;
use projection::Projection;
use results::refused;

/// Maximum size of the one row of a `SELECT` without a source.
const MAX_CONSTANT_ROW_BYTES: usize = 16 << 20;

/// The SQL implementation of [`Engine`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Sql;

impl Engine for Sql {
    fn version(&self) -> String {
        format!("hstream-sql {}", env!("CARGO_PKG_VERSION"))
    }

    fn dialect(&self) -> Dialect {
        Dialect::STANDARD
    }

    fn read(&self, text: &str) -> Result<Statement, SqlError> {
        match self.parse(text, &Context::new(self.dialect()))? {
            Command::Statement(statement) => Ok(statement),
            _ => Err(refused("Engine::read cannot return this kind of statement: use Engine::parse")),
        }
    }

    fn begin(&self, query: &Query) -> Result<Box<dyn Operator>, SqlError> {
        self.plan(query, &Context::new(self.dialect()))
    }

    fn explain(&self, query: &Query) -> Result<String, SqlError> {
        self.describe_plan(query, &Context::new(self.dialect()))
    }

    fn parse(&self, text: &str, context: &Context) -> Result<Command, SqlError> {
        binder::statement(text, context)
    }

    fn plan(&self, query: &Query, context: &Context) -> Result<Box<dyn Operator>, SqlError> {
        let select = binder::select(query, context, Purpose::Stream)?;
        let limit = select.limit;
        let operator: Box<dyn Operator> = match select.grouping {
            Some(_) => Box::new(GroupBy::new(select, binder::identity_of).with_reader(bind_read)),
            None => Box::new(Projection::new(select)),
        };
        Ok(match limit {
            Some(limit) => Box::new(Limit::new(operator, limit)),
            None => operator,
        })
    }

    fn describe_plan(&self, query: &Query, context: &Context) -> Result<String, SqlError> {
        let select =
            binder::select(query, context, Purpose::Stream).or_else(|_| bind_read(query, context))?;
        Ok(explain::explain(&select))
    }

    fn columns(&self, query: &Query, context: &Context) -> Result<Vec<(String, String)>, SqlError> {
        binder::columns(query, context)
    }

    fn keeps_groups(&self, old: (&Query, &Context), new: (&Query, &Context)) -> bool {
        let [old, new] = [old, new].map(|(query, context)| binder::select(query, context, Purpose::Stream));
        old.ok().zip(new.ok()).is_some_and(|(old, new)| group_by::keeps_groups(&old, &new))
    }

    fn evaluate(&self, select: &Query, context: &Context) -> Result<Box<dyn RowSet>, SqlError> {
        finite::run(bind_read(select, context)?, None, MAX_CONSTANT_ROW_BYTES)
    }

    fn functions(&self) -> Vec<FunctionInfo> {
        functions::infos()
    }
}

/// Binds a `SELECT` that runs once.
fn bind_read(query: &Query, context: &Context) -> Result<Select, SqlError> {
    let select = binder::select(query, context, Purpose::Read)?;
    match select.grouping.as_ref().and_then(|grouping| grouping.window.as_ref()) {
        Some(_) => Err(refused("a view read cannot use TUMBLE, HOP or SESSION: use GROUP BY DATE_TRUNC(…)")),
        None => Ok(select),
    }
}
