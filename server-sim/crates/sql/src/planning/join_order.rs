//! Orders the tables of a `SELECT` so that an equality connects each with the earlier ones.
//!
//! The order depends only on the statement and its declarations, because it is part of the stored state of a continuous
//! query. A change to these rules needs a new [feature](crate::logical::feature_use).

use super::builder::Builder;
use super::implied::{
    self, JOIN_CONDITION, add_conditions, equated, factored, inner_conditions, tested_column,
};
use super::join_tree::{fixed_tables, is_unnest, kind_of, tables_of};
use crate::expressions::Expression;
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::{Block, Join, Rows, Table};
use crate::operators::node::Mode;
use hstream_query::engine::{Context, Source, feature};
use std::collections::BTreeSet;

/// An equality between a value of one table and a value of others.
struct Link {
    /// The tables of the other value.
    others: BTreeSet<usize>,
    /// The column that is the table's own value.
    column: Option<String>,
}

/// What the order depends on, for one table.
#[derive(Default)]
struct Vertex {
    /// `None` for an inner join. Otherwise the tables that must come first.
    requires: Option<BTreeSet<usize>>,
    /// Whether it is a semi-join by equalities alone, which can only remove rows and does so cheaply.
    is_early: bool,
    links: Vec<Link>,
    primary_key: Vec<String>,
    /// The columns that must equal a constant.
    constants: Vec<String>,
    is_filtered: bool,
}

impl Vertex {
    /// The equalities with the tables that are joined already.
    fn keys<'v>(&'v self, joined: &'v [usize]) -> impl Iterator<Item = &'v Link> {
        self.links.iter().filter(|link| link.others.iter().all(|other| joined.contains(other)))
    }

    /// Higher is better: a join cannot add rows if it determines the primary key, and a filter removes some.
    fn merit(&self, joined: &[usize]) -> (bool, bool, bool, bool, usize) {
        let is_known = |column: &String| {
            self.constants.contains(column)
                || self.keys(joined).any(|link| link.column.as_ref() == Some(column))
        };
        let is_unique = !self.primary_key.is_empty() && self.primary_key.iter().all(is_known);
        let keys = self.keys(joined).count();
        (keys > 0, is_unique, !self.constants.is_empty(), self.is_filtered, keys)
    }
}

struct JoinGraph {
    tables: Vec<Vertex>,
    /// See [`fixed_tables`].
    fixed: usize,
}

impl JoinGraph {
    fn new(
        block: &Block,
        conditions: &[Expression],
        primary_key: impl Fn(&Rows) -> Vec<String>,
    ) -> JoinGraph {
        let read = |expression: &Expression| tables_of(expression, &block.owners);
        let name = |column: usize| Some(block.owners[column].as_ref()?.1.name().to_owned());
        let vertex = |(index, table): (usize, &Table)| {
            let own = table.join.iter().flat_map(|join| &join.conditions);
            let array = if let Rows::Unnest(array, _) = &table.rows { Some(array) } else { None };
            let is_key = |condition: &Expression| {
                let sides =
                    equated(condition).map(|operands| operands.map(|operand| read(operand).contains(&index)));
                read(condition).len() > 1 && matches!(sides, Some([true, false] | [false, true]))
            };
            let columns = own.clone().chain(array).flat_map(Expression::columns);
            let others = columns.filter_map(|column| Some(block.owners[column].as_ref()?.0));
            Vertex {
                requires: (kind_of(table) != JoinKind::Inner || is_unnest(table))
                    .then(|| others.filter(|other| *other != index).collect()),
                is_early: kind_of(table) == JoinKind::Semi
                    && own.clone().any(is_key)
                    && own.clone().all(|condition| is_key(condition) || read(condition).len() == 1),
                primary_key: primary_key(&table.rows),
                ..Vertex::default()
            }
        };
        let mut tables: Vec<Vertex> = block.tables.iter().enumerate().map(vertex).collect();
        let only = |expression: &Expression| {
            let tables = read(expression);
            tables.first().copied().filter(|_| tables.len() == 1)
        };
        for condition in conditions {
            if let Some(table) = only(condition) {
                tables[table].is_filtered = true;
                tables[table]
                    .constants
                    .extend(equated(condition).and(tested_column(condition)).and_then(name));
            }
            for [own, other] in
                equated(condition).into_iter().flat_map(|[one, other]| [[one, other], [other, one]])
            {
                let others = read(other);
                if let Some(table) = only(own).filter(|table| !others.is_empty() && !others.contains(table)) {
                    let column = if let Expression::Column(column) = own { name(*column) } else { None };
                    tables[table].links.push(Link { others, column });
                }
            }
        }
        JoinGraph { tables, fixed: fixed_tables(&block.tables) }
    }

    /// The number of inner joins without an equality.
    fn cross_products(&self, order: &[usize]) -> usize {
        let lacks_keys = |position: &usize| {
            let table = &self.tables[order[*position]];
            table.requires.is_none() && table.keys(&order[..*position]).next().is_none()
        };
        (self.fixed.max(1)..order.len()).filter(lacks_keys).count()
    }

    fn is_ready(&self, table: usize, joined: &[usize]) -> bool {
        !joined.is_empty() && self.tables[table].requires.iter().flatten().all(|other| joined.contains(other))
    }

    /// Builds an order. `choose` picks the next table from the remaining ones, unless a semi-join can come first.
    fn order(&self, choose: impl Fn(&[usize], &[usize]) -> Option<usize>) -> Vec<usize> {
        let (mut joined, mut rest): (Vec<usize>, Vec<usize>) =
            (0..self.tables.len()).partition(|table| *table < self.fixed);
        while let Some(first) = rest.first().copied() {
            let early = rest
                .iter()
                .copied()
                .find(|table| self.tables[*table].is_early && self.is_ready(*table, &joined));
            let next = early.or_else(|| choose(&joined, &rest)).unwrap_or(first);
            rest.retain(|table| *table != next);
            joined.push(next);
        }
        joined
    }

    /// The best table to join next. Among equals, it is the first that is written.
    fn choose(&self, joined: &[usize], rest: &[usize], start: Option<usize>) -> Option<usize> {
        let inner = || rest.iter().copied().filter(|table| self.tables[*table].requires.is_none());
        if let Some(start) = start.filter(|start| joined.is_empty() && inner().any(|table| table == *start)) {
            return Some(start);
        }
        let best = inner().rev().max_by_key(|table| self.tables[*table].merit(joined))?;
        if self.tables[best].keys(joined).next().is_some() {
            return Some(best);
        }
        // An outer join or an UNNEST may lead to a table with an equality.
        let is_awaited = |other: &usize| {
            inner().flat_map(|table| &self.tables[table].links).any(|link| link.others.contains(other))
        };
        let dependent = rest.iter().copied().filter(|table| self.tables[*table].requires.is_some());
        dependent.filter(|table| self.is_ready(*table, joined)).find(is_awaited).or(Some(best))
    }

    /// The written order with early semi-joins, unless another has fewer cross products.
    fn best_order(&self, start: Option<usize>) -> Vec<usize> {
        let written = self.order(|_, _| None);
        let chosen = self.order(|joined, rest| self.choose(joined, rest, start));
        if self.cross_products(&chosen) < self.cross_products(&written) { chosen } else { written }
    }
}

/// Rearranges the tables of a block. `order` has the current index of each.
pub(super) fn permute(block: &mut Block, order: &[usize]) {
    let positions = inverse(order);
    let mut tables: Vec<_> = block.tables.drain(..).map(Some).collect();
    block.tables = order.iter().filter_map(|table| tables[*table].take()).collect();
    let indexes = block.owners.iter_mut().flatten().map(|(table, _)| table).chain(&mut block.starred);
    indexes.for_each(|table| *table = positions[*table]);
}

/// The order that undoes another.
pub(super) fn inverse(order: &[usize]) -> Vec<usize> {
    let mut positions = vec![0; order.len()];
    order.iter().enumerate().for_each(|(position, table)| positions[*table] = position);
    positions
}

/// For each subquery, whether its rows certainly are those of a table, which can change.
pub(super) fn updating_subqueries(subqueries: &[Block], context: &Context) -> Vec<bool> {
    let groupings = || subqueries.iter().filter_map(|block| block.select.grouping.as_ref());
    let has_windows = groupings().any(|grouping| grouping.window.is_some());
    let mut updating = Vec::new();
    for block in subqueries {
        let has_groups = block.select.grouping.as_ref().is_some_and(|grouping| !grouping.is_distinct);
        let reads_tables = block.tables.iter().all(|table| is_updating(&table.rows, &updating, context));
        updating.push(reads_tables || (has_groups && !has_windows));
    }
    updating
}

fn is_updating(rows: &Rows, subqueries: &[bool], context: &Context) -> bool {
    match rows {
        Rows::Source(index) => {
            matches!(context.sources.get(*index), Some(Source::View { .. } | Source::TableLog { .. }))
        }
        Rows::Blocks(members) => members.iter().all(|member| subqueries.get(*member) == Some(&true)),
        Rows::Values(..) | Rows::Catalog(_) | Rows::Unnest(..) => true,
    }
}

impl Builder<'_> {
    /// Whether these may be the rows of a stream in a continuous query, whose joins depend on time.
    pub(super) fn is_stream(&self, rows: &Rows) -> bool {
        self.graph.mode == Mode::Continuous && !is_updating(rows, &self.updating_subqueries, self.context)
    }

    fn join_graph(&self, block: &Block, conditions: &[Expression]) -> JoinGraph {
        JoinGraph::new(block, conditions, |rows| {
            let name = if let Rows::Source(index) = rows { self.names.get(*index) } else { None };
            let schema = name.and_then(|name| self.context.schemas.get(name));
            schema.map(|schema| schema.primary_key.clone()).unwrap_or_default()
        })
    }

    /// Adds the implied conditions, and puts the tables into a good order. Returns the written position of each table,
    /// or `None` if the joins have the first plan.
    pub(super) fn order_joins(&mut self, block: &mut Block) -> Option<Vec<usize>> {
        let written: Vec<usize> = (0..block.tables.len()).collect();
        let mut streams = written.iter().copied().filter(|table| self.is_stream(&block.tables[*table].rows));
        // A single stream comes first, and looks up the other tables. Several are joined within intervals, which have
        // an order.
        let (start, None) = (streams.next(), streams.next()) else { return None };
        if !self.is_optimised {
            let conditions = inner_conditions(block);
            let before = self.join_graph(block, &conditions).cross_products(&written);
            let graph = self.join_graph(block, &factored(conditions, &block.owners));
            if graph.cross_products(&graph.best_order(start)) >= before
                || !self.features.try_use(feature::REORDERED_JOIN)
            {
                return None;
            }
        }
        implied::add(block);
        let graph = self.join_graph(block, &inner_conditions(block));
        let order = graph.best_order(start);
        if order != written {
            // `push_down` gives each condition to its new join.
            let mut conditions = Vec::new();
            for (table, vertex) in block.tables.iter_mut().zip(&graph.tables).skip(graph.fixed) {
                if vertex.requires.is_none() {
                    let kind = JoinKind::Inner;
                    let text = String::new();
                    let plain = Join { kind, conditions: Vec::new(), text, within_ms: None, nested: 0 };
                    conditions.extend(table.join.replace(plain).into_iter().flat_map(|join| join.conditions));
                }
            }
            add_conditions(&mut block.select.filter, conditions, JOIN_CONDITION);
            permute(block, &order);
            if graph.fixed == 0 {
                block.tables[0].join = None;
            }
        }
        Some(order)
    }
}
