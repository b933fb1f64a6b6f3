//! Plans `SELECT … FROM view` by rewriting its condition and select list in terms of the view's groups.

use crate::expression::{Comparison, Expression, Operation};
use crate::parser::{self, Item, Select, nearest};
use crate::record::Column;
use crate::results::refused;
use crate::state_codec;
use crate::value::{Type, Value};
use hstream_query::engine::SqlError;

/// Maximum number of operations in a request, after the view's expressions are substituted.
const MAX_OPERATIONS: usize = 100_000;

/// The condition and select list of a view's query.
#[derive(Debug)]
pub(super) struct View {
    having: Option<Expression>,
    /// Name and expression of each view column.
    members: Vec<(String, Expression)>,
}

/// A request to a view.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) filter: Option<Expression>,
    pub(super) items: Vec<Item>,
}

impl View {
    pub(super) fn new(having: Option<Expression>, items: &[Item]) -> View {
        let members = items.iter().filter_map(|item| match item {
            Item::Member(name, expression) => Some((name.clone(), expression.clone())),
            Item::All | Item::Key(_) => None,
        });
        View { having, members: members.collect() }
    }

    /// # Errors
    /// The request uses an unsupported clause or an unknown column.
    pub(super) fn request(&self, select: Select) -> Result<Request, SqlError> {
        if select.grouping.is_some() || select.unsupported.is_some() {
            let said = "a view read cannot use GROUP BY, aggregates or joins: create another view for that";
            return Err(refused(said));
        }
        let view = select.query.sources.first().map_or("", String::as_str);
        let columns = select.columns.iter().map(|column| self.column(column, view));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        let mut left = MAX_OPERATIONS;
        let mut over_groups = |expression: &Expression| replaced(expression, &columns, &mut left);
        let own = select.filter.map(|(condition, _)| over_groups(&condition)).transpose()?;
        let filter = match (&self.having, own) {
            (None, filter) => filter,
            (Some(having), None) => Some(having.clone()),
            (Some(having), Some(own)) => Some(call(Operation::And, vec![having.clone(), own])?),
        };
        let is_named = |name: &str| {
            select.items.iter().any(|item| matches!(item, Item::Member(other, _) if other == name))
        };
        let mut items = Vec::new();
        for item in &select.items {
            match item {
                Item::All => {
                    let others = self.members.iter().filter(|(name, _)| !is_named(name));
                    items.extend(others.map(|(name, value)| Item::Member(name.clone(), value.clone())));
                }
                Item::Member(name, expression) => {
                    items.push(Item::Member(name.clone(), over_groups(expression)?));
                }
                // A view read returns no records, so a key has no effect.
                Item::Key(_) => {}
            }
        }
        Ok(Request { filter, items })
    }

    /// Resolves a column of the view to its expression.
    fn column(&self, column: &Column, view: &str) -> Result<Expression, SqlError> {
        let name = column.name();
        let known = match column {
            Column::Member(_) => self.members.iter().find(|(known, _)| known == name),
            _ => None,
        };
        match known {
            Some((_, value @ (Expression::Column(_) | Expression::Constant(_)))) => Ok(value.clone()),
            // A failed expression is NULL in the view.
            Some((_, value)) => call(Operation::OrNull, vec![value.clone()]),
            None => {
                let known = || self.members.iter().map(|(name, _)| name.as_str());
                let listed = known().collect::<Vec<_>>().join(", ");
                let near = nearest(name, known());
                let text = format!("the view {view} has no column {name}: it has {listed}{near}");
                Err(SqlError { class: "Bind", at: None, text })
            }
        }
    }
}

/// Substitutes expressions for columns, within the remaining operation budget.
fn replaced(
    expression: &Expression,
    columns: &[Expression],
    left: &mut usize,
) -> Result<Expression, SqlError> {
    Ok(match expression {
        Expression::Constant(_) => expression.clone(),
        Expression::Column(column) => {
            let column = columns.get(*column).unwrap_or(&Expression::Constant(Value::Null));
            *left = left.checked_sub(operations(column)).ok_or_else(too_large)?;
            column.clone()
        }
        Expression::Call { operation, arguments, .. } => {
            let arguments = arguments.iter().map(|argument| replaced(argument, columns, left));
            call(*operation, arguments.collect::<Result<_, _>>()?)?
        }
    })
}

fn operations(expression: &Expression) -> usize {
    match expression {
        Expression::Constant(_) | Expression::Column(_) => 1,
        Expression::Call { arguments, .. } => 1 + arguments.iter().map(operations).sum::<usize>(),
    }
}

fn call(operation: Operation, arguments: Vec<Expression>) -> Result<Expression, SqlError> {
    parser::call(operation, arguments).ok_or_else(too_large)
}

fn too_large() -> SqlError {
    refused("the request is too large together with the query of the view")
}

impl Request {
    /// Returns the encoded group key if the condition fixes every `GROUP BY` value, which allows a lookup instead of a scan.
    pub(super) fn key(&self, by: usize) -> Option<Vec<u8>> {
        let mut wanted = vec![None; by];
        find(self.filter.as_ref()?, &mut wanted);
        let mut key = Vec::new();
        wanted.into_iter().try_for_each(|value| value.map(|value| state_codec::write(&mut key, value)))?;
        Some(key)
    }
}

/// Finds values that columns must have for a condition to hold.
fn find<'e>(condition: &'e Expression, wanted: &mut [Option<&'e Value<'static>>]) {
    let Expression::Call { operation, arguments, .. } = condition else { return };
    match (operation, arguments.as_slice()) {
        (Operation::And, all) => all.iter().for_each(|condition| find(condition, wanted)),
        (
            Operation::Compare(Comparison::Equal),
            [Expression::Column(column), Expression::Constant(value)]
            | [Expression::Constant(value), Expression::Column(column)],
        ) => {
            if let Some(wanted) = wanted.get_mut(*column).filter(|_| has_one_form(value)) {
                *wanted = Some(value);
            }
        }
        _ => {}
    }
}

/// Whether equality with this value implies equal encodings. A string can also equal the date that it spells.
fn has_one_form(value: &Value<'_>) -> bool {
    match value {
        Value::Boolean(_) | Value::Integer(_) | Value::Float(_) => true,
        Value::Text(text) => {
            let temporal = [Type::Date, Type::Time, Type::Timestamp, Type::Interval];
            !temporal.iter().any(|kind| kind.read(text).is_ok())
        }
        _ => false,
    }
}
