//! Plans the joins of a `SELECT`: qualifies the fields of each table, and picks the join algorithm.

use super::builder::Builder;
use super::edge::Edge;
use super::join_condition::{Interval, Sides};
use super::join_tree::{is_unnest, kind_of, tables_of};
use crate::expressions::functions;
use crate::expressions::{Comparison, Expression, Operation};
use crate::logical::operator_plans::{JoinKind, JoinPlan, JoinSide, ProjectionPlan, Star, UnnestPlan};
use crate::logical::query::{Block, FIRST_CALL, Join, Rows, Table};
use crate::logical::select::Item;
use crate::logical::series::is_series;
use crate::operators::join;
use crate::operators::node::Mode;
use crate::operators::pipeline::{Clocks, Stage};
use crate::operators::results::refused;
use crate::operators::unnest;
use crate::state::watermark::GRACE_MS;
use crate::values::record::{Column, hidden_field};
use hstream_query::engine::SqlError;
use std::ops::Range;

/// Replaces each name that several streams may have with an expression over their fields.
pub(super) fn resolve_names(block: &mut Block) -> Result<(), SqlError> {
    let is_open =
        |table: &Table| table.columns.is_none() && !matches!(kind_of(table), JoinKind::Semi | JoinKind::Anti);
    let streams: Vec<usize> =
        (0..block.tables.len()).filter(|table| is_open(&block.tables[*table])).collect();
    let mut candidates = vec![None; block.select.columns.len()];
    for (index, candidates) in candidates.iter_mut().enumerate() {
        let (Column::Field(name), None) = (block.select.columns[index].clone(), &block.owners[index]) else {
            continue;
        };
        let fields = streams.iter().map(|table| {
            let column = Column::Field(format!("{}.{name}", block.tables[*table].alias));
            let known = block.select.columns.iter().position(|known| *known == column);
            let index = known.unwrap_or(block.select.columns.len());
            if known.is_none() {
                block.select.columns.push(column);
                block.owners.push(None);
            }
            block.owners[index] = Some((*table, Column::Field(name.clone())));
            Expression::Column(index)
        });
        let label = Expression::Constant(crate::values::Value::text(name.clone()));
        let arguments = [label].into_iter().chain(fields).collect();
        *candidates = Expression::call(Operation::Function(&functions::UNQUALIFIED), arguments);
    }
    for join in block.tables.iter().filter_map(|table| table.join.as_ref()) {
        let mut columns = join.conditions.iter().flat_map(Expression::columns);
        if let Some(column) = columns.find(|column| candidates.get(*column).is_some_and(Option::is_some)) {
            return Err(needs_qualifier(block, block.select.columns[column].name(), &streams));
        }
    }
    let mut resolve =
        |column: usize| candidates.get(column).cloned().flatten().unwrap_or(Expression::Column(column));
    block.row_expressions().into_iter().for_each(|expression| expression.substitute(&mut resolve));
    for table in &mut block.tables {
        if let Rows::Unnest(array, _) = &mut table.rows {
            array.substitute(&mut resolve);
        }
    }
    Ok(())
}

fn needs_qualifier(block: &Block, name: &str, streams: &[usize]) -> SqlError {
    let choices: Vec<String> =
        streams.iter().map(|table| format!("{}.{name}", block.tables[*table].alias)).collect();
    let text = format!(
        "streams have no schema, so a join condition must name the stream of {name}: write {}",
        choices.join(" or ")
    );
    SqlError { class: "Bind", at: None, text }
}

/// The projection before a join. It selects the needed columns of a table under their qualified names.
pub(super) fn qualifying(block: &mut Block, table: usize, filter: Vec<Expression>) -> ProjectionPlan {
    let mut needed = vec![false; block.owners.len()];
    let mut mark = |expression: &Expression| {
        expression
            .columns()
            .into_iter()
            .filter(|column| *column < FIRST_CALL)
            .for_each(|column| needed[column] = true)
    };
    block.row_expressions().into_iter().for_each(|expression| mark(expression));
    block.tables.iter().flat_map(|table| &table.join).flat_map(|join| &join.conditions).for_each(&mut mark);
    let mut array = None;
    for (index, later) in block.tables.iter().enumerate() {
        match &later.rows {
            Rows::Unnest(own, _) if index == 1 && table == 0 => array = Some(own.clone()),
            Rows::Unnest(other, _) if index > 1 => mark(other),
            _ => {}
        }
    }
    let owned = block.owners.iter().enumerate().filter_map(|(index, owner)| {
        owner.as_ref().filter(|(owner, _)| *owner == table).map(|(_, column)| (index, column))
    });
    let mut plan = ProjectionPlan::default();
    let mut indexes = vec![0; needed.len()];
    for (index, column) in owned {
        indexes[index] = plan.columns.len();
        plan.columns.push(column.clone());
        let field = block.select.columns[index].field().filter(|_| needed[index]);
        plan.items.extend(field.map(|field| Item::Field(field, Expression::Column(indexes[index]))));
    }
    let mut own = |mut expression: Expression| {
        expression.substitute(&mut |column| match &block.owners[column] {
            Some(_) => Expression::Column(indexes[column]),
            None => {
                plan.columns.push(block.select.columns[column].clone());
                Expression::Column(plan.columns.len() - 1)
            }
        });
        expression
    };
    let filter = Expression::all(filter).map(&mut own);
    let array = array.map(own);
    let alias = &block.tables[table].alias;
    plan.filter = filter.map(|condition| (condition, format!("the condition on {alias}")));
    plan.items.extend(array.map(|array| Item::Field(hidden_field(unnest::ARRAY_FIELD), array)));
    if block.starred.contains(&table) {
        plan.items.push(Item::All);
        plan.star = Star { qualifier: format!("{alias}."), ..Star::default() };
    }
    plan
}

/// The projection that drops the columns which only the joins of the tables before `next` need. `None` if there are
/// none.
pub(super) fn pruning(block: &mut Block, next: usize) -> Option<ProjectionPlan> {
    let mut needed: Vec<usize> = block.row_expressions().into_iter().flat_map(|one| one.columns()).collect();
    let read = |table: &Table| {
        let array = if let Rows::Unnest(array, _) = &table.rows { Some(array) } else { None };
        let conditions = table.join.iter().flat_map(|join| &join.conditions);
        conditions.chain(array).flat_map(Expression::columns).collect::<Vec<_>>()
    };
    needed.extend(block.tables[next..].iter().flat_map(read));
    let is_present = |column: &usize| block.owners[*column].as_ref().is_some_and(|(table, _)| *table < next);
    let last = &block.tables[next - 1];
    // The result of a semi-join has no fields of its right side.
    let is_emitted = |column: &usize| {
        block.owners[*column].as_ref().is_some_and(|(table, _)| {
            !matches!(kind_of(&block.tables[*table]), JoinKind::Semi | JoinKind::Anti)
        })
    };
    let has_unused = read(last).iter().any(|column| is_emitted(column) && !needed.contains(column));
    if !has_unused || !block.starred.is_empty() {
        return None;
    }
    let mut plan = ProjectionPlan::default();
    for column in (0..block.owners.len()).filter(|column| is_present(column) && needed.contains(column)) {
        let column = &block.select.columns[column];
        plan.items
            .extend(column.field().map(|field| Item::Field(field, Expression::Column(plan.columns.len()))));
        plan.columns.push(column.clone());
    }
    Some(plan)
}

/// Refuses an expression of a nested join that reads a table outside it.
fn check_reach(block: &Block, expression: &Expression, tables: &[Range<usize>]) -> Result<(), SqlError> {
    let is_outside = |table: &usize| !tables.iter().any(|tables| tables.contains(table));
    match tables_of(expression, &block.owners).into_iter().find(is_outside) {
        None => Ok(()),
        Some(table) => Err(refused(format!(
            "a join in parentheses, or a right or full join after a comma, cannot refer to {}, which is outside it: \
             move the condition to the outer join or to WHERE",
            block.tables[table].alias
        ))),
    }
}

/// The keys of a join as text. It is empty unless all are plain columns.
fn keys_text([left, right]: &[Vec<Expression>; 2], columns: &[Column]) -> String {
    let equalities = left.iter().zip(right).map(|keys| match keys {
        (Expression::Column(left), Expression::Column(right)) => {
            Some(format!("{} = {}", columns[*left].name(), columns[*right].name()))
        }
        _ => None,
    });
    equalities.collect::<Option<Vec<_>>>().unwrap_or_default().join(" AND ")
}

impl Builder<'_> {
    /// Adds the join that belongs to the table `right`. `edges` are the rows of `tables`.
    pub(super) fn join(
        &mut self,
        block: &Block,
        right: usize,
        tables: [Range<usize>; 2],
        edges: [&Edge; 2],
    ) -> Result<Edge, SqlError> {
        let Some(Join { kind, conditions, text, within_ms, .. }) = &block.tables[right].join else {
            return Ok(edges[0].clone());
        };
        let columns = &block.select.columns;
        let is_continuous = self.graph.mode == Mode::Continuous;
        conditions.iter().try_for_each(|condition| check_reach(block, condition, &tables))?;
        let sides = Sides { edges, columns, owners: &block.owners, tables: &tables };
        let aliases =
            |tables: &[Table]| tables.iter().map(|table| table.alias.as_str()).collect::<Vec<_>>().join(", ");
        let names = tables.clone().map(|side| aliases(&block.tables[side]));
        let has_table = edges.iter().any(|edge| edge.is_updating || edge.is_view);
        let interval = match within_ms {
            Some(_) if has_table => {
                return Err(refused(format!(
                    "the join of {} with {} needs no WITHIN, because it reads the current rows of a view or a grouped subquery",
                    names[0], names[1]
                )));
            }
            Some(within) => Some(Interval { times: [None, None], bounds: (-within, *within) }),
            None if has_table => None,
            None => sides.interval(conditions),
        };
        if interval.is_none() && is_continuous && !has_table {
            return Err(refused(format!(
                "the join of {} with {} would keep every record: add WITHIN (INTERVAL …) after its condition, limit \
                 the difference of two times with BETWEEN, or join a view",
                names[0], names[1]
            )));
        }
        let mut keys = [Vec::new(), Vec::new()];
        let mut rest = Vec::new();
        for condition in conditions {
            match sides.equality(condition) {
                Some(operands) => {
                    keys.iter_mut().zip(operands).for_each(|(keys, key)| keys.push(key.clone()))
                }
                None => rest.push(condition.clone()),
            }
        }
        check_condition(block, &rest, keys[0].is_empty())?;

        let (times, bounds) =
            interval.map_or(([None, None], None), |interval| (interval.times, Some(interval.bounds)));
        let event_sides = || (0..2).filter(|side| times[*side].is_some()).map(|side| edges[side]);
        let mut clocks = Clocks::default();
        event_sides().for_each(|edge| clocks.add(&edge.clocks));
        let has_event_time = event_sides().next().is_some();
        let options =
            self.options_for(block.options, event_sides().map(|edge| edge.disorder_ms).max().unwrap_or(0));
        let side = |side: usize| JoinSide {
            name: names[side].clone(),
            keys: keys[side].clone(),
            time: times[side].clone(),
            is_updating: edges[side].is_updating,
        };
        let plan = JoinPlan {
            kind: *kind,
            columns: columns.clone(),
            sides: [side(0), side(1)],
            condition: Expression::all(rest),
            interval_ms: bounds,
            options,
            text: if text.is_empty() { keys_text(&keys, columns) } else { text.clone() },
        };
        self.check_join(&plan, block, edges);
        self.add_lookups(block, &plan, edges)?;
        let (node, is_updating) = match self.following {
            Some(_) => join::paged_node(plan)?,
            None => join::node(plan, self.graph.mode)?,
        };
        let added = match bounds {
            Some(_) => self.add(node, &edges, clocks)?,
            None => self.add_record_wise(node, &edges, clocks)?,
        };
        let mut edge = Edge { is_updating, ..added };
        self.graph.schedule.needs_time_order = true;
        match (bounds, edges.map(|edge| edge.is_updating)) {
            (Some((low, high)), _) => {
                let waits = has_event_time && !matches!(kind, JoinKind::Inner | JoinKind::Semi);
                let wait = if waits { options.grace.unwrap_or(GRACE_MS) } else { 0 };
                let width = low.saturating_abs().max(high.saturating_abs());
                edge.disorder_ms = edge.disorder_ms.saturating_add(width).saturating_add(wait);
                if !has_event_time {
                    self.graph.ordered.extend(&edge.sources);
                }
                if !has_event_time && width == 0 {
                    if let Some(Stage::Operation(operation)) = self.graph.stages.last_mut() {
                        operation.joins_windows =
                            is_continuous && edges.iter().all(|edge| !edge.windows.is_empty());
                    }
                    let is_kept = [
                        !matches!(kind, JoinKind::Right | JoinKind::Full),
                        matches!(kind, JoinKind::Inner | JoinKind::Right),
                    ];
                    edge.windows = (0..2)
                        .filter(|side| is_kept[*side])
                        .flat_map(|side| edges[side].windows.clone())
                        .collect();
                }
            }
            (None, [left, right]) if left != right => {
                let (table, stream) = if left { (edges[0], edges[1]) } else { (edges[1], edges[0]) };
                self.graph.schedule.leading.extend(&table.sources);
                self.graph.schedule.probing.extend(&stream.sources);
                edge = Edge { stage: edge.stage, sources: edge.sources, ..stream.clone() };
            }
            (None, _) => {}
        }
        Ok(edge)
    }

    /// Joins the rows of the `earlier` tables with the elements of the array that follows them.
    pub(super) fn unnest(
        &mut self,
        block: &Block,
        earlier: Range<usize>,
        input: &Edge,
    ) -> Result<Edge, SqlError> {
        let table = earlier.end;
        let Table { alias, rows: Rows::Unnest(array, text), columns: Some(names), join } =
            &block.tables[table]
        else {
            return Ok(input.clone());
        };
        if earlier.start > 0 {
            check_reach(block, array, &[earlier])?;
        }
        let is_series = is_series(array);
        let is_outer = kind_of(&block.tables[table]) == JoinKind::Left;
        let mut columns = block.select.columns.clone();
        let is_projected = table == 1 && !is_unnest(&block.tables[0]);
        let array = if is_projected { Expression::Column(columns.len()) } else { array.clone() };
        columns.push(Column::Hidden(unnest::ARRAY_FIELD.to_owned()));
        let mut fields = names.iter().map(|name| format!("{alias}.{name}"));
        let plan = UnnestPlan {
            columns,
            array,
            is_series,
            element: fields.next().unwrap_or_default(),
            ordinal: fields.next(),
            is_outer,
            has_updating_input: input.is_updating,
            text: text.clone(),
        };
        if join.as_ref().is_some_and(|join| !join.conditions.is_empty()) {
            return Err(refused(
                "the condition of a join with UNNEST must be TRUE: use WHERE to filter the elements",
            ));
        }
        let stage = self.add_record_wise(unnest::node(plan)?, &[input], Clocks::default())?.stage;
        Ok(Edge { stage, ..input.clone() })
    }
}

/// Refuses what a join cannot evaluate, and equalities that it would have to test for every pair of rows.
fn check_condition(block: &Block, conditions: &[Expression], lacks_keys: bool) -> Result<(), SqlError> {
    let mut columns = conditions.iter().flat_map(Expression::columns);
    if let Some(column) = columns.find(|column| block.owners[*column].is_none()) {
        let name = block.select.columns[column].name();
        return Err(refused(format!(
            "a join condition must name the table of {name}, as in {}.{name}",
            block.tables[0].alias
        )));
    }
    let unqualified = |operand: &Expression| match operand {
        Expression::Call { operation: Operation::Function(function), arguments, .. }
            if *function == &functions::UNQUALIFIED =>
        {
            if let Some(Expression::Constant(name)) = arguments.first() {
                Some(name.to_text().into_owned())
            } else {
                None
            }
        }
        _ => None,
    };
    let name = conditions.iter().filter(|_| lacks_keys).find_map(|condition| match condition {
        Expression::Call { operation: Operation::Compare(Comparison::Equal), arguments, .. }
            if arguments.iter().all(|operand| !operand.columns().is_empty()) =>
        {
            arguments.iter().find_map(unqualified)
        }
        _ => None,
    });
    let streams: Vec<usize> =
        (0..block.tables.len()).filter(|table| block.tables[*table].columns.is_none()).collect();
    name.map_or(Ok(()), |name| Err(needs_qualifier(block, &name, &streams)))
}
