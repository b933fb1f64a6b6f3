//! Moves conditions to the earliest operator that can apply them: to a join, to a table, or into a subquery.

use super::builder::Builder;
use super::implied::{add_conditions, is_stable};
use super::join_tree::{Owners, is_padded, is_unnest, kind_of, sides_of, tables_of};
use crate::expressions::functions::tuples;
use crate::expressions::{Expression, Operation};
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::{Block, Rows, Table};
use crate::logical::select::Item;
use crate::values::Value;
use crate::values::record::Column;

/// Distributes `WHERE` and `ON`. Returns the conditions that filter each table before its join.
///
/// The order of the conditions of a join is that of its stored keys.
pub(super) fn push_down(block: &mut Block) -> Vec<Vec<Expression>> {
    let Block { select, tables, owners, .. } = block;
    let all = 0..tables.len();
    let mut filters = vec![Vec::new(); tables.len()];
    let (condition, text) = select.filter.take().unzip();
    let mut rest = Vec::new();
    for condition in condition.into_iter().flat_map(Expression::conjuncts) {
        let read = tables_of(&condition, owners);
        let target = read.first().zip(read.last()).and_then(|(first, last)| {
            let (target, part) = match first == last {
                true => (*last, *last..last + 1),
                false => (first + 1..=*last).find_map(|join| {
                    let [left, right] = sides_of(tables, join);
                    (left.contains(first) && right.contains(last)).then_some((join, left.start..right.end))
                })?,
            };
            (!is_unnest(&tables[target]) && !is_padded(tables, part, all.clone())).then_some(target)
        });
        match target {
            Some(table) if read.len() == 1 => filters[table].push(condition),
            Some(table) if kind_of(&tables[table]) == JoinKind::Inner => match &mut tables[table].join {
                Some(join) => join.conditions.push(condition),
                None => rest.push(condition),
            },
            _ => rest.push(condition),
        }
    }
    guard_json_functions(tables, owners, &rest);
    select.filter = Expression::all(rest).zip(text);
    for index in 1..tables.len() {
        let kind = kind_of(&tables[index]);
        let [left, right] = sides_of(tables, index);
        let conditions = tables[index].join.as_mut().map(|join| std::mem::take(&mut join.conditions));
        let is_allowed = |table: usize| {
            let side = match kind {
                JoinKind::Inner | JoinKind::Left | JoinKind::Semi | JoinKind::Anti if table >= index => {
                    &right
                }
                JoinKind::Inner | JoinKind::Right | JoinKind::Semi => &left,
                _ => return false,
            };
            side.contains(&table)
                && !is_unnest(&tables[table])
                && !is_padded(tables, table..table + 1, side.clone())
        };
        let mut kept = Vec::new();
        for condition in conditions.into_iter().flatten() {
            let read = tables_of(&condition, owners);
            match read.first().copied().filter(|only| read.len() == 1 && is_allowed(*only)) {
                Some(only) => filters[only].push(condition),
                None => kept.push(condition),
            }
        }
        if let Some(join) = &mut tables[index].join {
            join.conditions = kept;
        }
    }
    filters
}

/// Keeps a function that takes JSON apart from the rows that `WHERE` excludes, because it fails for a wrong shape.
fn guard_json_functions(tables: &mut [Table], owners: &Owners, conditions: &[Expression]) {
    let mut joins = tables.iter().flat_map(|table| &table.join);
    if joins.any(|join| join.nested > 0 || matches!(join.kind, JoinKind::Right | JoinKind::Full)) {
        return;
    }
    for (index, table) in tables.iter_mut().enumerate() {
        let is_decided = |one: &&Expression| {
            is_stable(one) && tables_of(one, owners).last().is_some_and(|last| *last < index)
        };
        if let Rows::Unnest(array, _) = &mut table.rows
            && matches!(&*array, Expression::Call { operation: Operation::Function(function), .. }
                if [&tuples::ELEMENTS, &tuples::FIELDS].contains(function))
            && let Some(guard) =
                Expression::all(Vec::from_iter(conditions.iter().filter(is_decided).cloned()))
            && let Some(guarded) = Expression::call(
                Operation::Case,
                vec![guard, array.clone(), Expression::Constant(Value::Null)],
            )
        {
            *array = guarded;
        }
    }
}

/// The column of a subquery's input that a result column copies, if filtering by it before the subquery keeps the other
/// results.
fn input_column(subquery: &mut Block, name: &str) -> Option<usize> {
    let is_joined = subquery.is_joined();
    let select = &mut subquery.select;
    let item = select.items.iter().find_map(|item| match item {
        Item::Field(own, expression) if own == name => Some(expression),
        _ => None,
    });
    match (item, &select.grouping) {
        (Some(Expression::Column(column)), None) => Some(*column),
        (Some(Expression::Column(key)), Some(grouping)) => match grouping.by.get(*key)?.expression {
            Expression::Column(column) if grouping.window.is_none() => Some(column),
            _ => None,
        },
        (None, None) if !is_joined && select.items.contains(&Item::All) => {
            let column = Column::Field(name.to_owned());
            if !select.columns.contains(&column) {
                select.columns.push(column.clone());
                subquery.owners.push(None);
            }
            select.columns.iter().position(|known| *known == column)
        }
        _ => None,
    }
}

impl Builder<'_> {
    /// Copies the conditions on a table into its subqueries, where they may reach a source or a join.
    pub(super) fn push_into_subqueries(&mut self, block: &Block, table: usize, conditions: &[Expression]) {
        let Rows::Blocks(members) = &block.tables[table].rows else { return };
        let name = |column: usize| match block
            .owners
            .get(column)?
            .as_ref()
            .map_or(&block.select.columns[column], |(_, own)| own)
        {
            Column::Field(name) => Some(name),
            _ => None,
        };
        for member in members {
            // Fewer rows of a stream would advance the event time of its operators differently.
            let is_timeless = !self.is_stream(&Rows::Blocks(vec![*member]));
            let Some(subquery) = self.subqueries[*member].as_mut() else { continue };
            let select = &subquery.select;
            let is_whole = !select.is_ranked() && select.distinct_keys == 0;
            if !(is_timeless && is_whole && subquery.uses == 1 && subquery.calls.is_empty()) {
                continue;
            }
            let copies = conditions.iter().filter(|condition| is_stable(condition)).filter_map(|condition| {
                let mut copy = condition.clone();
                let mut is_complete = !condition.columns().is_empty();
                copy.substitute(&mut |column| {
                    let input = name(column).and_then(|name| input_column(subquery, name));
                    is_complete &= input.is_some();
                    Expression::Column(input.unwrap_or_default())
                });
                is_complete.then_some(copy)
            });
            let copies: Vec<Expression> = copies.collect();
            if let (Some((_, text)), false) = (&mut subquery.select.filter, copies.is_empty()) {
                *text = format!("({text}) AND {OUTER}");
            }
            add_conditions(&mut subquery.select.filter, copies, OUTER);
        }
    }
}

/// The text of a condition that was copied into a subquery.
const OUTER: &str = "the condition of the outer query";
