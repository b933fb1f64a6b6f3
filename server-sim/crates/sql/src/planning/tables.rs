//! Plans a query from its tables upwards: streams, views, subqueries and their joins.

use super::builder::{Builder, Graph};
use super::edge::Edge;
use super::joins::{push_down, qualifying, resolve_names};
use super::top::{ColumnLimit, column_limits};
use crate::binding::{self, Purpose};
use crate::expressions::Expression;
use crate::logical::operator_plans::Role;
use crate::logical::query::{Block, Blocks, Rows};
use crate::operators::materialize;
use crate::operators::node::Mode;
use crate::operators::pipeline::{Clocks, SourceScan, Union, Values};
use crate::operators::results::refused;
use crate::values::Value;
use bytes::Bytes;
use hstream_query::engine::{Context, Source, SqlError};
use std::collections::HashMap;

/// Whether a continuous query needs a pipeline, rather than one operator.
pub(crate) fn is_pipeline(blocks: &Blocks, context: &Context) -> bool {
    !blocks.is_simple() || context.sources.iter().any(|source| matches!(source, Source::View { .. }))
}

/// Adds the stages of a query to a graph. All its state keys start with `prefix`.
pub(super) fn plan(
    graph: &mut Graph,
    blocks: Blocks,
    context: &Context,
    role: Role,
    prefix: Vec<u8>,
) -> Result<Edge, SqlError> {
    let has_slots = role != Role::ViewCopy || is_pipeline(&blocks, context);
    let Blocks { subqueries, root, change_column, plan_version, .. } = blocks;
    let has_keys = subqueries
        .iter()
        .chain([&root])
        .any(|block| block.select.grouping.is_some() || !block.calls.is_empty());
    let mut builder = Builder {
        has_keys,
        graph,
        context,
        plan_version,
        names: root.select.query.sources.clone(),
        options: root.options,
        subqueries: subqueries.into_iter().map(Some).collect(),
        planned: HashMap::new(),
        sources: HashMap::new(),
        prefix,
        next_slot: has_slots.then_some(Builder::FIRST_SLOT),
    };
    let edge = builder.block(root, role, &[])?;
    builder.graph.second_plan_feature = builder.graph.second_plan_feature.or(builder.plan_version.feature());
    builder.graph.schedule.has_changing_results = edge.is_updating || role == Role::View;
    match change_column {
        Some(column) => {
            builder.add(materialize::changelog(column, edge.is_updating), &[&edge], Clocks::default())
        }
        None => Ok(edge),
    }
}

impl Builder<'_> {
    fn block(&mut self, mut block: Block, role: Role, limits: &[ColumnLimit]) -> Result<Edge, SqlError> {
        if self.graph.mode == Mode::Finite {
            let now = self.graph.now;
            block.rewrite(|expression| {
                if expression.uses_now() {
                    *expression = std::mem::replace(expression, Expression::Constant(Value::Null)).at(now);
                }
            });
        }
        let input = match block.tables.first() {
            _ if block.is_joined() => self.joined(&mut block)?,
            None => self.values(vec![Bytes::new()])?,
            Some(table) => {
                let (rows, filter) = (table.rows.clone(), block.select.filter.take());
                let conditions = filter.iter().flat_map(|(condition, _)| condition.clone().conjuncts());
                let limits = column_limits(&mut block, 0, &conditions.collect::<Vec<_>>());
                block.select.filter = filter;
                self.table(rows, &limits)?
            }
        };
        self.select(block, input, role, limits)
    }

    fn joined(&mut self, block: &mut Block) -> Result<Edge, SqlError> {
        resolve_names(block)?;
        let mut joined = None;
        for (index, filter) in push_down(block).into_iter().enumerate() {
            let rows = block.tables[index].rows.clone();
            let is_unnest = matches!(rows, Rows::Unnest(..));
            // A first table that joins nothing starts from one empty row.
            if joined.is_none() && (is_unnest || block.tables[index].join.is_some()) {
                joined = Some(self.values(vec![Bytes::new()])?);
            }
            joined = Some(match &joined {
                Some(left) if is_unnest => self.unnest(block, index, left)?,
                left => {
                    let table = self.table(rows, &column_limits(block, index, &filter))?;
                    let table = self.project(&table, qualifying(block, index, filter))?;
                    left.as_ref()
                        .map_or_else(|| Ok(table.clone()), |left| self.join(block, index, [left, &table]))?
                }
            });
        }
        Ok(joined.unwrap_or_default())
    }

    fn table(&mut self, rows: Rows, limits: &[ColumnLimit]) -> Result<Edge, SqlError> {
        match rows {
            Rows::Source(index) => self.source(index),
            Rows::Values(records) => self.values(records),
            Rows::Unnest(..) => self.values(Vec::new()),
            Rows::Blocks(blocks) if blocks.len() == 1 => self.subquery(blocks[0], limits),
            // A query of `WITH` may be read twice, and its UNION is then planned twice over the same members.
            Rows::Blocks(blocks) => {
                let members = blocks
                    .iter()
                    .map(|block| self.subquery(*block, limits))
                    .collect::<Result<Vec<_>, _>>()?;
                let node = Union::new(members.iter().map(|member| member.is_updating).collect());
                self.graph.schedule.needs_time_order = true;
                self.add(Box::new(node), &members.iter().collect::<Vec<_>>(), Clocks::default())
            }
        }
    }

    fn subquery(&mut self, index: usize, limits: &[ColumnLimit]) -> Result<Edge, SqlError> {
        if let Some(block) = self.subqueries[index].take() {
            let limits = if block.uses == 1 { limits } else { &[] };
            let edge = self.block(block, Role::Subquery, limits)?;
            self.planned.insert(index, edge);
        }
        Ok(self.planned[&index].clone())
    }

    fn values(&mut self, records: Vec<Bytes>) -> Result<Edge, SqlError> {
        let (clock, mode) = (self.add_scan(SourceScan::default())?, self.graph.mode);
        let edge = self.add(Box::new(Values::new(records, mode)), &[&clock], Clocks::default())?;
        Ok(Edge { is_updating: mode == Mode::Continuous, is_view: true, ..edge })
    }

    fn source(&mut self, index: usize) -> Result<Edge, SqlError> {
        if let Some(edge) = self.sources.get(&index) {
            return Ok(edge.clone());
        }
        let scan = |source: usize| SourceScan {
            source: Some(source),
            name: self.names[index].clone(),
            ..SourceScan::default()
        };
        let edge = match (self.context.sources.get(index), self.graph.mode) {
            (None, _) => self.add_scan(scan(index))?,
            (Some(Source::Stream { index, start }), _) => {
                let start = start.iter().map(|(shard, lsn, record)| (*shard, (*lsn, *record))).collect();
                self.add_scan(SourceScan { start, ..scan(*index) })?
            }
            (Some(Source::ViewRows { index, .. }), Mode::Finite) => {
                Edge { is_view: true, lacks_time: true, ..self.add_scan(scan(*index))? }
            }
            (Some(Source::View { query, context }), Mode::Continuous) => {
                let (blocks, prefix) =
                    (binding::blocks(query, context, Purpose::View)?, self.prefix_of(index)?);
                plan(self.graph, blocks, context, Role::ViewCopy, prefix)?
            }
            _ => return Err(refused(&format!("this kind of query cannot read {}", self.names[index]))),
        };
        self.sources.insert(index, edge.clone());
        Ok(edge)
    }
}
