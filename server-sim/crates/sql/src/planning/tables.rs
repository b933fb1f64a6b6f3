//! Plans a query from its tables upwards: streams, views, subqueries and their joins.

use super::builder::{Builder, Graph};
use super::copied_columns::read_columns;
use super::edge::Edge;
use super::following::Following;
use super::join_order::{inverse, permute, updating_subqueries};
use super::join_tree::{is_unnest, sides_of};
use super::joins::{pruning, qualifying, resolve_names};
use super::push_down::push_down;
use super::top::{ColumnLimit, column_limits};
use super::upkeep;
use super::whole_records::{self, check_whole_records};
use crate::binding::{self, Purpose};
use crate::expressions::Expression;
use crate::logical::operator_plans::Role;
use crate::logical::query::{Block, Blocks, Rows};
use crate::logical::series::is_series;
use crate::operators::join::Arrange;
use crate::operators::materialize;
use crate::operators::node::{Mode, Node};
use crate::operators::pipeline::{CatalogRows, Clocks, SourceScan, Union, Values};
use crate::operators::results::refused;
use crate::values::Value;
use bytes::Bytes;
use chrono::{DateTime, Utc};
use hstream_query::engine::{Context, Source, SqlError, feature};
use std::collections::HashMap;
use std::ops::Range;

/// The stack space that must be left for planning one subquery, and the size of a further stack.
const STACK_BYTES: (usize, usize) = (512 << 10, 4 << 20);

/// The joins of a block, after their conditions have been distributed.
struct Joins {
    /// The conditions on each table that is not planned yet.
    filters: Vec<Vec<Expression>>,
    /// The table that is written first.
    first: usize,
    is_optimised: bool,
}

/// Replaces `NOW()` with a constant.
fn fix_now(expression: &mut Expression, now: DateTime<Utc>) {
    let is_series = is_series(expression);
    match expression {
        // A folded series would look like an array.
        Expression::Call { arguments, .. } if is_series => {
            arguments.iter_mut().for_each(|one| fix_now(one, now))
        }
        _ if expression.uses_now() => {
            *expression = std::mem::replace(expression, Expression::Constant(Value::Null)).at(now);
        }
        _ => {}
    }
}

/// Whether a continuous query needs a pipeline, rather than one operator.
pub(crate) fn is_pipeline(blocks: &Blocks, context: &Context) -> bool {
    !blocks.is_simple()
        || upkeep::needs_pipeline(blocks)
        || context
            .sources
            .iter()
            .any(|source| matches!(source, Source::View { .. } | Source::TableLog { .. }))
}

/// Adds the stages of a query to a graph. All its state keys start with `prefix`.
pub(super) fn plan(
    graph: &mut Graph,
    mut blocks: Blocks,
    context: &Context,
    role: Role,
    prefix: Vec<u8>,
) -> Result<Edge, SqlError> {
    let is_finite = graph.mode == Mode::Finite;
    let has_slots = !is_finite && (role != Role::ViewCopy || is_pipeline(&blocks, context));
    // A view and its copies must agree on this, so it depends only on the binder.
    let is_optimised = is_finite || blocks.features.first().is_some();
    let read_columns = read_columns(&mut blocks);
    let following = Following::of(&mut blocks, context, role);
    graph.stack.note_blocks(&blocks, role == Role::ViewCopy);
    let is_grouped = blocks.root.select.grouping.is_some();
    upkeep::prepare(&mut blocks, context, role);
    let Blocks { subqueries, root, change_column, change_key, features, table, .. } = blocks;
    let has_keys = subqueries
        .iter()
        .chain([&root])
        .any(|block| block.select.grouping.is_some() || !block.calls.is_empty());
    let mut builder = Builder {
        has_keys,
        following,
        read_columns,
        is_optimised,
        updating_subqueries: updating_subqueries(&subqueries, context),
        graph,
        context,
        features,
        names: root.select.query.sources.clone(),
        options: root.options,
        subqueries: subqueries.into_iter().map(Some).collect(),
        planned: HashMap::new(),
        sources: HashMap::new(),
        prefix,
        next_slot: has_slots.then_some(Builder::FIRST_SLOT),
    };
    let edge = match table {
        Some(table) => builder.stored_table(table, role)?,
        None => builder.block(root, role, &[])?,
    };
    builder.graph.second_plan_feature = builder.graph.second_plan_feature.or(builder.features.first());
    if role != Role::ViewCopy {
        builder.graph.own_features = builder.features.names_to_store();
    }
    builder.graph.schedule.has_changing_results = edge.is_updating || role == Role::View;
    match role {
        Role::View => builder.track_failures()?,
        Role::ViewCopy if is_grouped => builder.graph.stack.copied_groups.push(edge.stage),
        _ => {}
    }
    let edge = if role == Role::Results { builder.whole_commits(edge)? } else { edge };
    match change_column {
        Some(column) => builder.changelog(&edge, column, change_key),
        None => Ok(edge),
    }
}

impl Builder<'_> {
    fn changelog(&mut self, results: &Edge, column: String, key: Vec<String>) -> Result<Edge, SqlError> {
        if !key.is_empty() && !self.features.try_use(feature::CHANGE_KEY) {
            return Err(refused("this query cannot use CHANGE_KEY"));
        }
        let node = match results.is_updating {
            true if !key.is_empty() => materialize::keyed_changelog(column, key),
            true if self.has_old_rows(results) => materialize::stateless_changelog(column),
            is_updating => materialize::changelog(column, is_updating),
        };
        self.add_record_wise(node, &[results], Clocks::default())
    }

    fn block(&mut self, mut block: Block, role: Role, limits: &[ColumnLimit]) -> Result<Edge, SqlError> {
        if self.graph.mode == Mode::Finite {
            let now = self.graph.now;
            block.rewrite(|expression| fix_now(expression, now));
        }
        let input = match block.tables.first() {
            _ if block.is_joined() => self.joined(&mut block)?,
            None => self.values(vec![Bytes::new()])?,
            Some(table) => {
                let rows = table.rows.clone();
                let filter = block.select.filter.take();
                let conditions = filter.iter().flat_map(|(condition, _)| condition.clone().conjuncts());
                let conditions: Vec<Expression> = conditions.collect();
                let limits = column_limits(&mut block, 0, &conditions);
                if self.is_optimised {
                    self.push_into_subqueries(&block, 0, &conditions);
                }
                block.select.filter = filter;
                check_whole_records(&mut block, self.context);
                self.table(rows, &limits)?
            }
        };
        self.select(block, input, role, limits)
    }

    fn joined(&mut self, block: &mut Block) -> Result<Edge, SqlError> {
        resolve_names(block)?;
        let order = self.order_joins(block);
        let written = order.as_deref().map(inverse);
        let first = written.as_ref().map_or(0, |positions| positions[0]);
        let joins = &mut Joins { filters: push_down(block), first, is_optimised: order.is_some() };
        let edge = self.join_tables(block, 0..block.tables.len(), joins)?;
        let Some(written) = written.filter(|positions| !positions.is_sorted()) else { return Ok(edge) };
        permute(block, &written);
        if block.starred.is_empty() {
            return Ok(edge);
        }
        let prefixes = block.tables.iter().map(|table| format!("{}.", table.alias)).collect();
        self.add_stateless(Box::new(Arrange { prefixes }), &edge)
    }

    /// Joins all tables of a block, or those on the right side of one of its joins.
    fn join_tables(
        &mut self,
        block: &mut Block,
        tables: Range<usize>,
        joins: &mut Joins,
    ) -> Result<Edge, SqlError> {
        let start = tables.start;
        let first = &block.tables[tables.start];
        let (mut joined, mut next) = match (start, is_unnest(first)) {
            (1.., true) => {
                return Err(refused(
                    "a nested join cannot begin with UNNEST or a series: move that into a subquery",
                ));
            }
            // A first table that joins nothing starts from one empty row.
            (0, is_unnest) if is_unnest || first.join.is_some() => (self.values(vec![Bytes::new()])?, 0),
            _ => (self.join_input(block, start, joins)?, start + 1),
        };
        while next < tables.end {
            let [left, right] = sides_of(&block.tables, next);
            let index = next;
            let end = right.end;
            joined = if is_unnest(&block.tables[index]) && right.len() == 1 {
                self.unnest(block, left, &joined)?
            } else {
                let input = match right.len() {
                    1 => self.join_input(block, index, joins)?,
                    _ => self.join_tables(block, right.clone(), joins)?,
                };
                // A result has the key of its left row, which must be that of the table that is written first.
                match index > 0 && index == joins.first {
                    true => self.join(block, index, [right, left], [&input, &joined])?,
                    false => self.join(block, index, [left, right], [&joined, &input])?,
                }
            };
            next = end;
            if joins.is_optimised
                && start == 0
                && (2..tables.end).contains(&next)
                && let Some(plan) = pruning(block, next)
            {
                joined = self.project(&joined, plan)?;
            }
        }
        Ok(joined)
    }

    /// Plans the rows of one table of a join, with their filter and their qualified names.
    fn join_input(&mut self, block: &mut Block, table: usize, joins: &mut Joins) -> Result<Edge, SqlError> {
        let filter = std::mem::take(&mut joins.filters[table]);
        if joins.is_optimised {
            self.push_into_subqueries(block, table, &filter);
        }
        let rows = self.table(block.tables[table].rows.clone(), &column_limits(block, table, &filter))?;
        let mut plan = qualifying(block, table, filter);
        if let Some(schema) = whole_records::declaration(block, table, self.context) {
            whole_records::read_all(schema, &mut plan.columns, &mut plan.filter);
        }
        self.project_table(&rows, plan, &block.select.view)
    }

    fn table(&mut self, rows: Rows, limits: &[ColumnLimit]) -> Result<Edge, SqlError> {
        match rows {
            Rows::Source(index) => self.source(index),
            Rows::Values(records, _) => self.values(records),
            Rows::Catalog(scan) => self.constant_rows(Box::new(CatalogRows::new(
                scan,
                self.context.session.clone(),
                self.graph.mode,
            )?)),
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
                let inputs = Vec::from_iter(&members);
                // Later operators cannot tell the records from the rows of an updating member.
                if members.iter().any(|member| member.is_updating) {
                    self.add(Box::new(node), &inputs, Clocks::default())
                } else {
                    self.add_record_wise(Box::new(node), &inputs, Clocks::default())
                }
            }
        }
    }

    fn subquery(&mut self, index: usize, limits: &[ColumnLimit]) -> Result<Edge, SqlError> {
        if let Some(block) = self.subqueries[index].take() {
            let limits = if block.uses == 1 { limits } else { &[] };
            let edge = stacker::maybe_grow(STACK_BYTES.0, STACK_BYTES.1, || {
                self.block(block, Role::Subquery, limits)
            })?;
            self.planned.insert(index, edge);
        }
        Ok(self.planned[&index].clone())
    }

    fn values(&mut self, records: Vec<Bytes>) -> Result<Edge, SqlError> {
        self.constant_rows(Box::new(Values::new(records, self.graph.mode)))
    }

    fn constant_rows(&mut self, rows: Box<dyn Node>) -> Result<Edge, SqlError> {
        let clock = self.add_scan(SourceScan::default())?;
        let mode = self.graph.mode;
        let edge = self.add_record_wise(rows, &[&clock], Clocks::default())?;
        Ok(Edge { is_updating: mode == Mode::Continuous, is_view: true, ..edge })
    }

    pub(super) fn source(&mut self, index: usize) -> Result<Edge, SqlError> {
        if let Some(edge) = self.sources.get(&index) {
            return Ok(edge.clone());
        }
        let scan = |source: usize| SourceScan {
            source: Some(source),
            name: self.names[index].clone(),
            ..SourceScan::default()
        };
        let by_shard = |start: &[(u64, u64, u32)]| {
            start.iter().map(|(shard, lsn, record)| (*shard, (*lsn, *record))).collect()
        };
        let edge = match (self.context.sources.get(index), self.graph.mode) {
            (None, _) => self.add_scan(scan(index))?,
            (Some(Source::Stream { index, start }), _) => {
                self.add_scan(SourceScan { start: by_shard(start), ..scan(*index) })?
            }
            (Some(Source::TableLog { index: log, start, initial, query, .. }), Mode::Continuous) => {
                let scan = SourceScan { start: by_shard(start), initial: Some(*initial), ..scan(*log) };
                self.table_log(index, query, scan)?
            }
            (Some(Source::ViewRows { index, .. }), Mode::Finite) => {
                Edge { is_view: true, lacks_time: true, ..self.add_scan(scan(*index))? }
            }
            (Some(Source::View { query, context }), Mode::Continuous) => {
                let blocks = binding::blocks(query, context, Purpose::View)?;
                let prefix = self.prefix_of(index)?;
                let first = self.graph.stages.len();
                let edge = self.narrow_copy(index, blocks, |builder, blocks| {
                    plan(builder.graph, blocks, context, Role::ViewCopy, prefix)
                })?;
                if !self.is_copy() {
                    self.graph.stack.copies.push((index, first..self.graph.stages.len()));
                }
                edge
            }
            _ => return Err(refused(format!("this kind of query cannot read {}", self.names[index]))),
        };
        self.sources.insert(index, edge.clone());
        Ok(edge)
    }
}
