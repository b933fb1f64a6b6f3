//! The server's SQL engine. It parses statements and turns rows into results, independently of storage and the server.
//!
//! | Stage | Modules |
//! | --- | --- |
//! | Parse | `syntax` turns text into syntax trees. |
//! | Bind | `binder` resolves names, checks types with `typing`, and builds `blocks`, each with a `plan`. |
//! | Run one `SELECT` over one stream | `projection`, `group_by` and `limit` are the operators. |
//! | Run any other query | `planner` builds a `pipeline` of nodes: `join`, `grouped`, `over`, `unnest`, `sort` and `materialize`. |
//! | Run once | `stored` runs a pipeline over stored records. `finite` reads a view, or evaluates a `SELECT` without a source. |
//!
//! `docs/sql-differences.md` lists the differences from PostgreSQL and from the upstream server.

mod aggregates;
mod binder;
mod blocks;
mod changes;
mod evaluator;
mod event_time;
mod explain;
mod expression;
mod finite;
mod flow;
mod functions;
mod group_by;
mod grouped;
mod interval;
mod join;
mod limit;
mod materialize;
mod node;
mod node_plans;
mod number;
mod over;
mod pipeline;
mod plan;
mod planner;
mod projection;
mod record;
mod results;
mod scan;
mod select_list;
mod sort;
mod sort_key;
mod state_codec;
mod stored;
mod struct_codec;
mod suggest;
mod syntax;
#[cfg(test)]
mod testing;
mod time;
mod typing;
mod unnest;
mod value;
mod watermark;
mod window;

use binder::Purpose;
use group_by::GroupBy;
use hstream_query::engine::{
    Command, Context, Dialect, Engine, FiniteQuery, FunctionInfo, Operator, Query, RowSet, SqlError,
    Statement,
};
use limit::Limit;
use pipeline::Continuous;
use plan::Select;
use projection::Projection;
use results::refused;

/// Maximum size of the rows of a `SELECT` without a source.
const MAX_CONSTANT_BYTES: usize = 16 << 20;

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
        let blocks = binder::blocks(query, context, Purpose::Stream)?;
        let limit = blocks.root.select.limit;
        let operator: Box<dyn Operator> = if planner::is_pipeline(&blocks, context) {
            let (pipeline, schedule) = planner::continuous(blocks, context)?;
            Box::new(Continuous::new(pipeline, schedule, bind_read))
        } else if blocks.root.select.grouping.is_some() {
            Box::new(GroupBy::new(blocks.root.select, binder::identity_of).with_reader(bind_read))
        } else if query.is_view {
            return Err(refused(blocks::VIEW_NEEDS_GROUPS));
        } else {
            Box::new(Projection::new(blocks.root.select))
        };
        Ok(match limit {
            Some(limit) => Box::new(Limit::new(operator, limit)),
            None => operator,
        })
    }

    fn is_pipeline(&self, query: &Query, context: &Context) -> bool {
        binder::blocks(query, context, Purpose::Stream)
            .is_ok_and(|blocks| planner::is_pipeline(&blocks, context))
    }

    fn is_view_read(&self, select: &Query, context: &Context) -> bool {
        let has_window =
            |select: &Select| select.grouping.as_ref().is_some_and(|grouping| grouping.window.is_some());
        let blocks = binder::blocks(select, context, Purpose::Read);
        select.sources.len() == 1
            && blocks.is_ok_and(|blocks| blocks.is_simple() && !has_window(&blocks.root.select))
    }

    fn describe_plan(&self, query: &Query, context: &Context) -> Result<String, SqlError> {
        explain::describe(query, context)
    }

    fn columns(&self, query: &Query, context: &Context) -> Result<Vec<(String, String)>, SqlError> {
        binder::columns(query, context)
    }

    fn key_columns(&self, view: &Query, context: &Context) -> Result<Option<Vec<String>>, SqlError> {
        binder::blocks(view, context, Purpose::View).map(|blocks| planner::key_columns(&blocks))
    }

    fn keeps_groups(&self, old: (&Query, &Context), new: (&Query, &Context)) -> bool {
        if self.is_pipeline(old.0, old.1) || self.is_pipeline(new.0, new.1) {
            let form = |(query, context): (&Query, &Context)| {
                Some((
                    binder::canonical_text(query, context).ok()?,
                    context.dialect,
                    context.parameters.clone(),
                ))
            };
            return form(old).is_some() && form(old) == form(new);
        }
        let [old, new] = [old, new].map(|(query, context)| binder::select(query, context, Purpose::Stream));
        old.ok().zip(new.ok()).is_some_and(|(old, new)| group_by::keeps_groups(&old, &new))
    }

    fn evaluate(&self, select: &Query, context: &Context) -> Result<Box<dyn RowSet>, SqlError> {
        if binder::blocks(select, context, Purpose::Read)?.is_simple() {
            return finite::run(bind_read(select, context)?, None, MAX_CONSTANT_BYTES);
        }
        stored::evaluate(stored::query(select, context, MAX_CONSTANT_BYTES)?, MAX_CONSTANT_BYTES)
    }

    fn plan_finite(
        &self,
        select: &Query,
        context: &Context,
        max_bytes: usize,
    ) -> Result<Box<dyn FiniteQuery>, SqlError> {
        stored::query(select, context, max_bytes)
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
