//! Finds the constants that columns must equal for a condition to hold.

use crate::expressions::adapted::as_written;
use crate::expressions::{Comparison, Expression, Operation, functions};
use crate::values::{Type, Types, Value, midnight};

/// Maximum number of combinations that a condition is resolved to.
pub(crate) const MAX_CANDIDATES: usize = 10_000;

/// For each wanted column, the constant that it must equal, if any.
type Choice = Vec<Option<Value<'static>>>;

/// Returns combinations of constants, of which the columns equal one in every row that satisfies the condition.
///
/// Returns `None` if `=`, `IN`, `= ANY`, `AND` and `OR` do not fix all the columns, or allow too many combinations.
pub(crate) fn candidates(condition: &Expression, columns: &[usize]) -> Option<Vec<Vec<Value<'static>>>> {
    choices(condition, columns)?.into_iter().map(|choice| choice.into_iter().collect()).collect()
}

/// `None` stands for all rows.
fn choices(condition: &Expression, columns: &[usize]) -> Option<Vec<Choice>> {
    let (operation, arguments) = match condition {
        Expression::Call { operation, arguments, .. } => (operation, arguments.as_slice()),
        Expression::Constant(Value::Null | Value::Boolean(false)) => return Some(Vec::new()),
        Expression::Constant(_) | Expression::Column(_) => return None,
    };
    let constant = |operand| match as_written(operand) {
        Expression::Constant(value) => Some(value.clone()),
        _ => None,
    };
    let position = |operand| match as_written(operand) {
        Expression::Column(column) => columns.iter().position(|wanted| wanted == column),
        _ => None,
    };
    let is = |function| operation.function() == Some(function);
    let (position, values): (usize, Vec<Value<'static>>) = match (operation, arguments) {
        (Operation::And, parts) => {
            return parts.iter().filter_map(|part| choices(part, columns)).reduce(both);
        }
        (Operation::Or, parts) => {
            let mut all = Vec::new();
            for part in parts {
                all.extend(choices(part, columns).filter(|more| all.len() + more.len() <= MAX_CANDIDATES)?);
            }
            return Some(all);
        }
        (Operation::Compare(Comparison::Equal), [left, right]) => match position(left) {
            Some(position) => (position, vec![constant(right)?]),
            None => (position(right)?, vec![constant(left)?]),
        },
        (_, [subject, list @ ..]) if is(&functions::IN) => {
            (position(subject)?, list.iter().map(constant).collect::<Option<_>>()?)
        }
        (_, [subject, array]) if is(&functions::EQUALS_ANY) => {
            let position = position(subject)?;
            let array = constant(array)?;
            let elements = if array.is_null() { Vec::new() } else { array.elements().ok()? };
            let elements = elements.into_iter().map(|json| Value::of_json(json).map(Value::into_owned));
            (position, elements.collect::<Option<_>>()?)
        }
        _ => return None,
    };
    let choice = |value| {
        let mut choice = vec![None; columns.len()];
        choice[position] = Some(value);
        choice
    };
    (values.len() <= MAX_CANDIDATES)
        .then(|| values.into_iter().filter(|value| !value.is_null()).map(choice).collect())
}

/// The choices of two conditions that must both hold. Where both fix a column, either constant gives a superset.
fn both(left: Vec<Choice>, right: Vec<Choice>) -> Vec<Choice> {
    let (fewer, more) = if left.len() <= right.len() { (left, right) } else { (right, left) };
    if fewer.len() * more.len() > MAX_CANDIDATES || fewer.iter().flatten().all(Option::is_some) {
        return fewer;
    }
    let merged = |first: &Choice, second: &Choice| -> Choice {
        first.iter().zip(second).map(|(first, second)| first.as_ref().or(second.as_ref()).cloned()).collect()
    };
    fewer.iter().flat_map(|first| more.iter().map(|second| merged(first, second))).collect()
}

/// Returns the only form in which a column with these types can hold a value that equals the constant.
///
/// For [`Types::ANY`], the caller must also check that the column has the constant's type.
pub(crate) fn stored_form(constant: &Value<'static>, types: Types) -> Option<Value<'static>> {
    let is_within = |set: Types| types.or(set) == set;
    let is_text_of = |text: &str, kinds: &[Type]| kinds.iter().any(|kind| kind.read(text).is_ok());
    let is_unique = match (constant, types.only()) {
        (Value::Boolean(_) | Value::Integer(_) | Value::Float(_), _) if types == Types::ANY => true,
        (Value::Text(text), _) if types == Types::ANY => {
            !is_text_of(text, &[Type::Date, Type::Time, Type::Timestamp, Type::Interval])
        }
        (Value::Decimal(_), Some(Type::Float)) => return constant.to_float().map(Value::Float),
        (Value::Integer(_) | Value::Float(_) | Value::Decimal(_), _) => is_within(Types::NUMBER),
        (Value::Text(text), Some(kind @ (Type::Date | Type::Time | Type::Timestamp))) => {
            return kind.read(text).ok();
        }
        (Value::Text(text), _) => match types.declared().filter(|_| is_within(Types::of(Type::Text))) {
            Some(declared) => {
                return Some(declared.convert(constant.clone()).unwrap_or_else(|_| constant.clone()));
            }
            // Two strings that spell times may be compared as times.
            None => is_within(Types::of(Type::Text)) && !is_text_of(text, &[Type::Timestamp]),
        },
        (Value::Date(date), Some(Type::Timestamp)) => return Some(Value::Timestamp(midnight(*date))),
        (Value::Timestamp(time), Some(Type::Date)) => return Some(Value::Date(time.date_naive())),
        (Value::Null | Value::Json(_) | Value::Interval(_), _) => false,
        _ => is_within(Types::of(constant.kind())),
    };
    is_unique.then(|| constant.clone())
}
