//! Array functions. Two elements are equal if their canonical JSON is equal.

use super::function::{Function, MAX_BYTES, Outcome, TOO_LONG, text};
use crate::value::{Type, Value};
use std::collections::HashSet;

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("ARRAY_CONTAIN", (2, 2), |of| {
        Ok(Value::Boolean(of[0].elements()?.contains(&of[1].to_json().as_str())))
    }),
    Function::new("ARRAY_REMOVE", (2, 2), |of| {
        let element = of[1].to_json();
        Ok(Value::array(of[0].elements()?.into_iter().filter(|other| *other != element)))
    }),
    Function::new("ARRAY_LENGTH", (1, 1), |of| Ok(Value::Integer(of[0].elements()?.len() as i64))),
    Function::new("ARRAY_DISTINCT", (1, 1), |of| Ok(distinct(of[0].elements()?))),
    Function::new("ARRAY_UNION", (2, 2), |of| {
        Ok(distinct(of[0].elements()?.into_iter().chain(of[1].elements()?)))
    }),
    Function::new("ARRAY_EXCEPT", (2, 2), |of| {
        let others: HashSet<&str> = of[1].elements()?.into_iter().collect();
        Ok(distinct(of[0].elements()?.into_iter().filter(|element| !others.contains(element))))
    }),
    Function::new("ARRAY_INTERSECT", (2, 2), |of| {
        let others: HashSet<&str> = of[1].elements()?.into_iter().collect();
        Ok(distinct(of[0].elements()?.into_iter().filter(|element| others.contains(element))))
    }),
    Function::new("ARRAY_JOIN", (1, 2), |of| {
        let separator = of.get(1).map_or(Ok(","), text)?;
        let mut joined = String::new();
        for (index, element) in values(&of[0])?.into_iter().enumerate() {
            if index > 0 {
                joined.push_str(separator);
            }
            joined.push_str(&element.to_text());
            if joined.len() > MAX_BYTES {
                return Err(TOO_LONG.into());
            }
        }
        Ok(Value::text(joined))
    }),
    Function::new("ARRAY_MAX", (1, 1), |of| last(&of[0], false)),
    Function::new("ARRAY_MIN", (1, 1), |of| last(&of[0], true)),
    Function::new("ARRAY_SORT", (1, 1), |of| {
        let sorted = sorted(&of[0])?;
        Ok(Value::array(sorted.iter().map(Value::to_json)))
    }),
];

fn distinct<'v, 'a>(elements: impl IntoIterator<Item = &'v str>) -> Value<'a> {
    let mut seen = HashSet::new();
    Value::array(elements.into_iter().filter(|element| seen.insert(*element)))
}

fn values<'v>(array: &'v Value<'_>) -> Result<Vec<Value<'v>>, String> {
    let elements = array.elements()?.into_iter();
    elements.map(|element| Value::of_json(element).ok_or_else(|| array.type_error("an array"))).collect()
}

/// Sorts the elements in ascending order, with NULLs last.
fn sorted<'v>(array: &'v Value<'_>) -> Result<Vec<Value<'v>>, String> {
    let (mut values, nulls): (Vec<_>, Vec<_>) =
        values(array)?.into_iter().partition(|value| *value != Value::Null);
    // Sorting needs a total order, so all elements must have comparable types.
    let class = |value: &Value<'_>| if value.kind() == Type::Float { Type::Integer } else { value.kind() };
    if let Some(other) = values.iter().find(|value| class(value) != class(&values[0])) {
        return Err(format!("{}, and cannot be compared", other.type_error(values[0].kind().name())));
    }
    values.sort_by(|left, right| left.order(right).unwrap_or(std::cmp::Ordering::Equal));
    values.extend(nulls);
    Ok(values)
}

fn last<'a>(array: &Value<'_>, reversed: bool) -> Outcome<'a> {
    let mut sorted = sorted(array)?;
    if reversed && !sorted.contains(&Value::Null) {
        sorted.reverse();
    }
    // NULLs sort last, so any NULL element makes the result NULL.
    sorted.pop().map(Value::into_owned).ok_or_else(|| "the array is empty".into())
}
