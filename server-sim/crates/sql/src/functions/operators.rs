//! Operators with special syntax, implemented as functions of their operands.

use super::function::{Function, MAX_BYTES, Outcome, TOO_LONG, text, whole_number};
use crate::value::Value;

/// `x BETWEEN a AND b`
pub(crate) static BETWEEN: Function = Function::new("BETWEEN", (3, 3), |of| {
    Ok(Value::Boolean(of[0].order(&of[1])?.is_ge() && of[0].order(&of[2])?.is_le()))
});

/// `x BETWEEN SYMMETRIC a AND b`
pub(crate) static BETWEEN_SYMMETRIC: Function = Function::new("BETWEEN SYMMETRIC", (3, 3), |of| {
    let (first, second) = (of[0].order(&of[1])?, of[0].order(&of[2])?);
    Ok(Value::Boolean(first.is_eq() || second.is_eq() || first != second))
});

/// `x IN (a, …)`. NULL if nothing matches and the list contains NULL.
pub(crate) static IN: Function = Function::new("IN", (2, usize::MAX), |of| {
    let mut found = Value::Boolean(false);
    for other in &of[1..] {
        match (&of[0], other) {
            (Value::Null, _) | (_, Value::Null) => found = Value::Null,
            (value, other) if value.is(other)? => return Ok(Value::Boolean(true)),
            _ => {}
        }
    }
    Ok(found)
})
.accepting_null();

/// `{a, …}`
pub(crate) static ARRAY: Function = Function::new("{}", (0, usize::MAX), |of| {
    let mut length = 0;
    let elements = of.iter().map(Value::to_json).take_while(|element| {
        length += element.len();
        length <= MAX_BYTES
    });
    let array = Value::array(elements);
    if length > MAX_BYTES { Err(TOO_LONG.into()) } else { Ok(array) }
})
.accepting_null();

/// `x[i]`
pub(crate) static ITEM: Function = Function::new("[]", (2, 2), |of| step(&of[0], &of[1]));

/// `x[i:j]`
pub(crate) static SLICE: Function = Function::new("[:]", (3, 3), |of| {
    let elements = of[0].elements()?;
    let place =
        |value| Ok::<_, String>(usize::try_from(whole_number(value)?).unwrap_or(0).min(elements.len()));
    let (from, to) = (place(&of[1])?, place(&of[2])?);
    Ok(Value::array(elements.get(from..to).unwrap_or_default()))
});

/// `x -> 'member'`
pub(crate) static FIELD: Function = Function::new("->", (2, 2), |of| step(&of[0], &of[1]));

/// `x ->> 'member'`
pub(crate) static FIELD_TEXT: Function = Function::new("->>", (2, 2), |of| as_text(step(&of[0], &of[1])?));

/// `x #> {'member', 0}`
pub(crate) static PATH: Function = Function::new("#>", (2, 2), |of| path(&of[0], &of[1]));

/// `x #>> {'member', 0}`
pub(crate) static PATH_TEXT: Function = Function::new("#>>", (2, 2), |of| as_text(path(&of[0], &of[1])?));

/// Returns a field of an object or an element of an array, or NULL if it is missing.
fn step<'a>(value: &Value<'_>, key: &Value<'_>) -> Outcome<'a> {
    let found = match value {
        Value::Json(json) if json.starts_with('{') => value
            .members()?
            .get(text(key)?)
            .and_then(|found| Value::of_json(found.get()).map(Value::into_owned)),
        array => {
            let elements = array.elements()?;
            let index = usize::try_from(whole_number(key)?).ok();
            let found = index.and_then(|index| elements.get(index).copied());
            found.and_then(Value::of_json).map(Value::into_owned)
        }
    };
    Ok(found.unwrap_or(Value::Null))
}

fn path<'a>(value: &Value<'_>, path: &Value<'_>) -> Outcome<'a> {
    let mut found = value.clone().into_owned();
    for key in path.elements()? {
        if found == Value::Null {
            break;
        }
        found = step(&found, &Value::of_json(key).ok_or_else(|| path.type_error("a path"))?)?;
    }
    Ok(found)
}

fn as_text<'a>(value: Value<'_>) -> Outcome<'a> {
    Ok(match value {
        Value::Null => Value::Null,
        other => Value::text(other.to_text().into_owned()),
    })
}
