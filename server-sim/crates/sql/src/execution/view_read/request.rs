//! Resolves the columns of a `SELECT` against those of its source.

use crate::expressions::sort_key::SortKey;
use crate::expressions::{Expression, Operation};
use crate::logical::access_path::{AccessPath, Search};
use crate::logical::select::{Grouping, Item, Select};
use crate::operators::results::refused;
use crate::syntax::suggest::nearest;
use crate::values::Value;
use crate::values::record::Column;
use chrono::{DateTime, Utc};
use hstream_query::engine::{Cause, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use std::time::SystemTime;

/// A `SELECT` whose expressions read the rows of the source. With a grouping, `items` and `order` read the groups.
#[derive(Debug)]
pub(crate) struct Request {
    /// The source columns that the expressions read.
    pub(super) needed: Vec<bool>,
    pub(super) filter: Option<Expression>,
    pub(super) grouping: Option<Grouping>,
    pub(super) names: Vec<String>,
    pub(super) items: Vec<Expression>,
    pub(super) is_distinct: bool,
    pub(super) order: Vec<SortKey>,
    /// The number of leading sort keys in whose order the rows arrive.
    pub(super) sorted_keys: usize,
    pub(super) distinct_keys: usize,
    pub(super) offset: u64,
    pub(super) limit: Option<u64>,
}

impl Request {
    /// # Errors
    /// The statement names an unknown column, or has a window.
    pub(crate) fn new(select: Select, source: &[&str]) -> Result<Request, SqlError> {
        let Select {
            query,
            columns,
            items,
            filter,
            mut grouping,
            is_distinct,
            mut order,
            distinct_keys,
            offset,
            limit,
            ..
        } = select;
        let view = query.sources.first().map(String::as_str);
        let mut is_read = vec![false; columns.len()];
        let over_rows: Vec<&Expression> = match &grouping {
            Some(Grouping { by, aggregates, .. }) => {
                let inputs = aggregates.iter().flat_map(|aggregate| &aggregate.inputs);
                by.iter().map(|key| &key.expression).chain(inputs).collect()
            }
            None => {
                let values = items.iter().filter_map(|item| match item {
                    Item::All => None,
                    Item::Key(value) | Item::Field(_, value) => Some(value),
                });
                values.chain(order.iter().map(|key| &key.expression)).collect()
            }
        };
        let condition = filter.iter().map(|(condition, _)| condition);
        condition.chain(over_rows).for_each(|expression| expression.mark(&mut is_read));
        // A name that has turned out to be an alias needs no column.
        let index = |(column, is_read)| if is_read { index_of(column, source, view) } else { Ok(0) };
        let indexes = columns.iter().zip(is_read).map(index).collect::<Result<Vec<_>, _>>()?;
        let now = DateTime::<Utc>::from(SystemTime::now());
        let prepare = |expression: &mut Expression, indexes: Option<&[usize]>| {
            indexes.into_iter().for_each(|indexes| renumber(expression, indexes));
            *expression = std::mem::replace(expression, Expression::Constant(Value::Null)).at(now);
        };
        let mut filter = filter.map(|(condition, _)| condition);
        let mut needed = vec![false; source.len()];
        let mut of_source = |expression: &mut Expression| {
            prepare(expression, Some(&indexes));
            expression.mark(&mut needed);
        };
        filter.iter_mut().for_each(&mut of_source);
        if let Some(Grouping { by, aggregates, having, window, .. }) = &mut grouping {
            if window.is_some() {
                return Err(refused(
                    "a view read cannot use a window: group by a column of the view instead",
                ));
            }
            by.iter_mut().for_each(|key| of_source(&mut key.expression));
            aggregates.iter_mut().flat_map(|aggregate| &mut aggregate.inputs).for_each(&mut of_source);
            having.iter_mut().for_each(|(condition, _)| prepare(condition, None));
        }

        let indexes = grouping.is_none().then_some(indexes.as_slice());
        let is_named =
            |name: &str| items.iter().any(|item| matches!(item, Item::Field(other, _) if other == name));
        let mut results: Vec<(String, Expression)> = Vec::new();
        for item in &items {
            match item {
                Item::All if view.is_none() => return Err(refused("SELECT * needs a FROM clause")),
                Item::All => {
                    let others = source.iter().enumerate().filter(|(_, name)| !is_named(name));
                    results
                        .extend(others.map(|(index, name)| ((*name).to_owned(), Expression::Column(index))));
                }
                Item::Field(name, expression) => {
                    let mut expression = expression.clone();
                    prepare(&mut expression, indexes);
                    results.push((name.clone(), expression));
                }
                // A finite result has no records, so a key has no effect.
                Item::Key(_) => {}
            }
        }
        let has_all = items.contains(&Item::All);
        let (names, items): (Vec<_>, Vec<_>) = results.into_iter().unzip();
        for SortKey { expression, .. } in &mut order {
            match *expression {
                Expression::Constant(Value::Integer(position)) if has_all => {
                    *expression = item_at(position, &items)?
                }
                _ => prepare(expression, indexes),
            }
        }
        if grouping.is_none() {
            items
                .iter()
                .chain(order.iter().map(|key| &key.expression))
                .for_each(|item| item.mark(&mut needed));
        }
        Ok(Request {
            needed,
            filter,
            grouping,
            names,
            items,
            is_distinct,
            order,
            distinct_keys,
            offset,
            limit,
            sorted_keys: 0,
        })
    }

    pub(crate) fn search(&self) -> Search<'_> {
        let order = if self.grouping.is_none() && self.distinct_keys == 0 { &self.order[..] } else { &[] };
        Search { filter: self.filter.as_ref(), order, has_limit: self.limit.is_some() }
    }

    /// Notes that the rows arrive along a path. It removes an `ORDER BY` that the path satisfies.
    pub(super) fn follow(&mut self, path: &AccessPath) {
        if path.sorted_keys == self.order.len() {
            self.order.clear();
        } else {
            self.sorted_keys = path.sorted_keys;
        }
    }
}

/// Decides each choice between a field and a result column of the same name, now that the source's columns are known.
pub(crate) fn resolve_aliases(condition: &mut Expression, columns: &[Column], source: &[&str]) {
    let Expression::Call { operation, arguments, .. } = condition else { return };
    if let (Operation::Case, [Expression::Column(test), field, alias]) = (&*operation, &arguments[..])
        && let Some(Column::Presence(name)) = columns.get(*test)
    {
        *condition = if source.contains(&name.as_str()) { field.clone() } else { alias.clone() };
    } else {
        arguments.iter_mut().for_each(|argument| resolve_aliases(argument, columns, source));
    }
}

fn index_of(column: &Column, source: &[&str], view: Option<&str>) -> Result<usize, SqlError> {
    let name = column.name();
    let index = source
        .iter()
        .position(|known| *known == name)
        .filter(|_| matches!(column, Column::Field(_) | Column::Declared(_) | Column::Row));
    index.ok_or_else(|| {
        Cause::Bind.error(match view {
            None => SqlState::UndefinedColumn
                .fault(format!("there is no column {name}, because the SELECT has no FROM clause")),
            Some(view) => {
                let near = nearest(name, source.iter().copied());
                SqlState::UndefinedColumn.fault(format!(
                    "the view {view} has no column {name}: it has {}{near}",
                    source.join(", ")
                ))
            }
        })
    })
}

/// Resolves `ORDER BY 2`.
fn item_at(position: i64, items: &[Expression]) -> Result<Expression, SqlError> {
    let item = usize::try_from(position).ok().and_then(|position| items.get(position.checked_sub(1)?));
    item.cloned().ok_or_else(|| {
        Cause::Bind.error(format!(
            "ORDER BY {position} is not a position in the select list: use 1 to {}",
            items.len()
        ))
    })
}

/// Replaces each column number with the index of that column in the source.
fn renumber(expression: &mut Expression, indexes: &[usize]) {
    match expression {
        Expression::Constant(_) => {}
        Expression::Column(column) => *column = indexes[*column],
        Expression::Call { arguments, .. } => {
            arguments.iter_mut().for_each(|argument| renumber(argument, indexes))
        }
    }
}
