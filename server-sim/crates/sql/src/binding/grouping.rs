//! Binds `GROUP BY`, and rewrites expressions over rows as expressions over groups.

use super::bound::Bound;
use super::identity;
use super::scope::Binder;
use super::window::Windowed;
use crate::expressions::adapted::corrected_parts;
use crate::expressions::typing::Types;
use crate::expressions::{Expression, Operation};
use crate::logical::query::{FIRST_CALL, has_call};
use crate::logical::select::{GroupKey, Grouping, Item, WINDOW};
use crate::syntax::ast::Located;
use crate::values::record::Column;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{self, Expr};
use std::ops::Range;

const MAX_GROUP_BY_VALUES: usize = 100;

/// A select item over rows, with the tokens of its expression.
#[derive(Debug)]
pub(super) struct Selected {
    /// See [`Known::label`](super::visible::Known::label).
    pub(super) label: Option<String>,
    pub(super) item: Item,
    pub(super) types: Types,
    pub(super) tokens: Range<usize>,
}

impl Selected {
    pub(super) fn bound(&self) -> Option<Bound> {
        self.expression().map(|expression| Bound { expression: expression.clone(), types: self.types })
    }

    pub(super) fn expression(&self) -> Option<&Expression> {
        match &self.item {
            Item::All => None,
            Item::Key(expression) | Item::Field(_, expression) => Some(expression),
        }
    }
}

/// Whether any part of an expression passes a test.
pub(super) fn contains(expression: &Expression, test: &impl Fn(&Expression) -> bool) -> bool {
    test(expression)
        || matches!(expression, Expression::Call { arguments, .. } if arguments.iter().any(|argument| contains(argument, test)))
}

pub(super) fn has_aggregate(expression: &Expression) -> bool {
    contains(expression, &|part| matches!(part, Expression::Call { operation: Operation::Aggregate(_), .. }))
}

/// The number in `GROUP BY 2` or `ORDER BY 2`.
pub(super) fn ordinal(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => {
            Some(digits.parse().unwrap_or(0))
        }
        _ => None,
    }
}

impl Binder<'_> {
    /// Binds the values of `GROUP BY`. A window among them goes to `window`.
    pub(super) fn group_by(
        &mut self,
        keys: &[Located],
        items: &[Selected],
        window: &mut Option<Windowed>,
    ) -> Result<Vec<GroupKey>, SqlError> {
        if let Some(extra) = keys.get(MAX_GROUP_BY_VALUES) {
            return Err(self.error(
                extra.tokens.start,
                format!("a query groups by at most {MAX_GROUP_BY_VALUES} values"),
            ));
        }
        let mut by = Vec::new();
        for key in keys {
            let at = key.tokens.start;
            if let Some(windowed) = self.group_window(key)? {
                if window.replace(windowed).is_some() {
                    return Err(self.error(at, "a query can have only one window"));
                }
            } else if let Some(number) = ordinal(&key.expr).filter(|_| self.rules.groups_by_select_list) {
                let item = self.item_at(at, "GROUP BY", number, items)?;
                if item.expression().is_some_and(|item| has_aggregate(item) || has_call(item)) {
                    return Err(self.error(at, format!("GROUP BY {number} refers to an aggregate")));
                }
                by.extend(self.key_of_item(item));
            } else if keys.len() == 1 && self.means_all(key, items) {
                return self.keys_of_items(at, items);
            } else {
                self.no_aggregates = Some("aggregates are not allowed in GROUP BY");
                let bound = self.located(key)?;
                self.no_aggregates = None;
                by.push(self.key(bound, key.tokens.clone()));
            }
        }
        Ok(by)
    }

    pub(super) fn item_at<'i>(
        &self,
        at: usize,
        clause: &str,
        number: usize,
        items: &'i [Selected],
    ) -> Result<&'i Selected, SqlError> {
        let message = || {
            SqlState::InvalidColumnReference.fault(format!(
                "{clause} takes a position from 1 to {}, the number of selected columns",
                items.len()
            ))
        };
        number.checked_sub(1).and_then(|index| items.get(index)).ok_or_else(|| self.error(at, message()))
    }

    /// `GROUP BY ALL` names a column, unless the select list has other columns outside of aggregates.
    fn means_all(&self, key: &Located, items: &[Selected]) -> bool {
        let is_all = |name: &str| name.eq_ignore_ascii_case("ALL");
        let is_other = |part: &Expression| self.column_name(part).is_some_and(|name| !is_all(name));
        let is_alias = |item: &Selected| matches!(&item.item, Item::Field(name, _) if is_all(name));
        self.rules.groups_by_select_list
            && is_all(self.source.text(&key.tokens))
            && !items.iter().any(is_alias)
            && items.iter().filter_map(Selected::expression).any(|expression| contains(expression, &is_other))
    }

    /// One key for each item that is neither a constant nor contains an aggregate.
    pub(super) fn keys_of_items(&self, at: usize, items: &[Selected]) -> Result<Vec<GroupKey>, SqlError> {
        let varies = |key: &GroupKey| {
            !has_aggregate(&key.expression)
                && !has_call(&key.expression)
                && !matches!(key.expression, Expression::Constant(_))
                && corrected_parts(&key.expression).is_none()
        };
        let keys: Vec<_> = items.iter().filter_map(|item| self.key_of_item(item)).filter(varies).collect();
        match keys.len() {
            ..=MAX_GROUP_BY_VALUES => Ok(keys),
            _ => Err(self.error(at, format!("a query groups by at most {MAX_GROUP_BY_VALUES} values"))),
        }
    }

    fn key_of_item(&self, item: &Selected) -> Option<GroupKey> {
        Some(self.key(item.bound()?, item.tokens.clone()))
    }

    fn key(&self, bound: Bound, tokens: Range<usize>) -> GroupKey {
        let number_type = self.number_type(&bound);
        let text =
            self.column_name(&bound.expression).map_or_else(|| self.source.compact(tokens), str::to_owned);
        let expression = if self.scope.has_grouping_sets { bound.expression } else { self.as_key(bound) };
        GroupKey { identity: identity::of(&expression, &self.columns), expression, text, number_type }
    }

    pub(super) fn column_name(&self, expression: &Expression) -> Option<&str> {
        match expression {
            Expression::Column(index) => self.columns.get(*index).map(Column::name),
            _ => None,
        }
    }

    /// The text of a key. For a column of a join, it is the name without the table.
    pub(super) fn plain_name<'k>(&'k self, key: &'k GroupKey) -> &'k str {
        self.field_name(key.interval().unwrap_or(&key.expression)).unwrap_or(&key.text)
    }

    /// The name that a column has in its table.
    pub(super) fn field_name(&self, expression: &Expression) -> Option<&str> {
        match expression {
            Expression::Column(index) if self.scope.owners.contains_key(index) => {
                Some(self.scope.owners[index].1.name())
            }
            _ => self.column_name(expression),
        }
    }

    /// Lets `GROUP BY minutes` refer to the alias in `delay / 60 AS minutes`.
    pub(super) fn resolve_aliases(&self, grouping: &mut Grouping, items: &[Selected]) {
        for Selected { item, tokens, types, .. } in items {
            if let Item::Field(name, expression) = item
                && !has_aggregate(expression)
                && !has_call(expression)
                && self.of_groups(expression, grouping).is_err()
                && let Some(key) = grouping
                    .by
                    .iter_mut()
                    .find(|key| key.interval().is_none() && self.plain_name(key) == name)
            {
                let identity = identity::of(expression, &self.columns);
                *key = GroupKey {
                    expression: expression.clone(),
                    text: self.source.compact(tokens.clone()),
                    identity,
                    number_type: self.number_type(&Bound { expression: expression.clone(), types: *types }),
                };
            }
        }
    }

    /// Rewrites an expression in terms of groups.
    pub(super) fn grouped(
        &self,
        at: usize,
        expression: &Expression,
        grouping: &mut Grouping,
    ) -> Result<Expression, SqlError> {
        let mut expression = expression.clone();
        self.aggregate_determined(at, &mut expression, grouping)?;
        self.of_groups(&expression, grouping).map_err(|name| {
            let is_of = |table: &usize| {
                let field = name.strip_prefix(&self.scope.tables[*table].table.alias);
                field.is_some_and(|field| field.starts_with('.'))
            };
            let message = match WINDOW.contains(&name) {
                _ if self.scope.scalars.values().any(is_of) => {
                    "without GROUP BY, a subquery cannot be used beside aggregates: move the aggregates into a subquery too".into()
                }
                true => SqlState::GroupingError.fault(format!("{name} needs a window such as TUMBLE, or must appear in GROUP BY")),
                false => SqlState::GroupingError.fault(format!("{name} must appear in GROUP BY or in an aggregate such as MAX({name})")),
            };
            self.error(at, message)
        })
    }

    /// The error is the name of an ungrouped column.
    fn of_groups(&self, expression: &Expression, grouping: &Grouping) -> Result<Expression, &str> {
        if let Some(index) = grouping.by.iter().position(|key| key.expression == *expression) {
            return Ok(Expression::Column(index));
        }
        Ok(match expression {
            Expression::Constant(_) | Expression::Column(FIRST_CALL..) => expression.clone(),
            Expression::Column(_) => {
                let name = self.column_name(expression).unwrap_or_default();
                let field = self.field_name(expression).unwrap_or_default();
                let bound = self.window_bound(field).filter(|_| grouping.window.is_some()).ok_or(name)?;
                Expression::Column(grouping.by.len() + bound)
            }
            Expression::Call { operation: Operation::Aggregate(index), .. } => {
                Expression::Column(grouping.first_aggregate() + index)
            }
            Expression::Call { operation, arguments, depth } => {
                let arguments = arguments.iter().map(|argument| self.of_groups(argument, grouping));
                Expression::Call {
                    operation: operation.clone(),
                    arguments: arguments.collect::<Result<_, _>>()?,
                    depth: *depth,
                }
            }
        })
    }

    /// The index in [`WINDOW`] of a name. The standard dialect ignores case, and also has ksqlDB's `WINDOWSTART`.
    fn window_bound(&self, name: &str) -> Option<usize> {
        let is_spelling = |known: &str| {
            name.eq_ignore_ascii_case(known) || name.eq_ignore_ascii_case(&known.replace('_', ""))
        };
        WINDOW
            .iter()
            .position(|known| *known == name || (self.rules.loose_window_names && is_spelling(known)))
    }

    /// The identity of the text of a stored aggregate or key.
    pub(super) fn stored_identity(&mut self, value: &Located) -> Result<String, SqlError> {
        let bound = self.located(value)?;
        Ok(self
            .aggregates
            .pop()
            .map_or_else(|| identity::of(&bound.expression, &self.columns), |last| last.identity))
    }
}

/// Adds the window bounds to the select list, unless it already refers to one of them.
pub(super) fn add_window_bounds(items: &mut Vec<Item>, first: usize) {
    let is_bound = |part: &Expression| matches!(part, Expression::Column(column) if (first..first + WINDOW.len()).contains(column));
    let refers = |item: &Item| match item {
        Item::All => false,
        Item::Key(expression) => contains(expression, &is_bound),
        Item::Field(name, expression) => WINDOW.contains(&name.as_str()) || contains(expression, &is_bound),
    };
    if !items.iter().any(refers) {
        items.extend(
            WINDOW
                .iter()
                .zip(first..)
                .map(|(name, column)| Item::Field((*name).to_owned(), Expression::Column(column))),
        );
    }
}
