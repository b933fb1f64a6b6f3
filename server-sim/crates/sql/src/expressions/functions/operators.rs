//! Operators with special syntax, implemented as functions of their operands.

use super::arguments::{ANY, BOOLEAN, BYTES, DOCUMENT, INTEGER, INTERVAL, JSON, NUMBER, TEXT};
use super::arguments::{array, check_size, count, join, text, values, whole_number};
use super::navigation::{as_text, document, part, path, step};
use crate::expressions::cast::to_array;
use crate::expressions::function_entry::{Function, Outcome};
use crate::expressions::{Arithmetic, Comparison, decide};
use crate::values::{Type, Types, Value, json};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::collections::{BTreeMap, HashSet};

const KEY: Types = TEXT.or(NUMBER);

/// `x BETWEEN a AND b`
pub(crate) static BETWEEN: Function =
    Function::new("BETWEEN", &[ANY; 3], BOOLEAN, |of| between(&of[0], &of[1], &of[2])).accepting_null();

/// `x BETWEEN SYMMETRIC a AND b`
pub(crate) static BETWEEN_SYMMETRIC: Function =
    Function::new("BETWEEN SYMMETRIC", &[ANY; 3], BOOLEAN, |of| {
        let first = of[0].order(&of[1])?;
        let second = of[0].order(&of[2])?;
        Ok(Value::Boolean(first.is_eq() || second.is_eq() || first != second))
    });

/// `x IN (a, …)`. NULL if nothing matches and the list contains NULL.
pub(crate) static IN: Function =
    Function::new("IN", &[ANY; 2], BOOLEAN, |of| is_in(&of[0], &of[1..])).variadic().accepting_null();

/// `x = ANY(array)`
pub(crate) static EQUALS_ANY: Function =
    Function::new("= ANY", &[ANY, DOCUMENT], BOOLEAN, |of| match &of[1] {
        Value::Null => Ok(Value::Null),
        array => is_in(&of[0], &values(&to_array(array)?)?),
    })
    .accepting_null();

pub(crate) static IS_DISTINCT_FROM: Function = Function::new("IS DISTINCT FROM", &[ANY; 2], BOOLEAN, |of| {
    // Values that cannot be compared are distinct.
    Ok(Value::Boolean(!(of[0].is_null() && of[1].is_null()) && of[0].is(&of[1]) != Ok(true)))
})
.accepting_null();

pub(crate) static IS_TRUE: Function =
    Function::new("IS TRUE", &[BOOLEAN], BOOLEAN, |of| is(&of[0], true)).accepting_null();
pub(crate) static IS_FALSE: Function =
    Function::new("IS FALSE", &[BOOLEAN], BOOLEAN, |of| is(&of[0], false)).accepting_null();

/// `-x`
pub(crate) static NEGATE: Function =
    Function::new("-", &[NUMBER.or(INTERVAL)], NUMBER.or(INTERVAL), |of| match &of[0] {
        Value::Interval(_) => Arithmetic::Multiply.apply(&of[0], &Value::Integer(-1)),
        number if number.is_number() => Arithmetic::Subtract.apply_to_floats(&Value::Integer(0), number),
        other => Err(other.type_error("a number")),
    });

/// `a || b`, for strings, bytes, arrays and objects.
pub(crate) static CONCAT_OPERATOR: Function =
    Function::new("||", &[ANY; 2], TEXT.or(JSON).or(BYTES), |of| concatenate(&of[0], &of[1]));

/// `a || b` for JSON values, where a string beside an object or an array is an element.
pub(crate) static JSON_CONCAT: Function =
    Function::new("||", &[ANY; 2], TEXT.or(JSON).or(BYTES), |of| concatenate_as(of, &of[0], &of[1]));

/// [`JSON_CONCAT`] with the text of `b`.
pub(crate) static JSON_CONCAT_LITERAL: Function =
    Function::new("||", &[ANY; 2], TEXT.or(JSON), |of| concatenate_as(of, &of[0], &document(&of[1])?));

/// [`JSON_CONCAT`] with the text of `a`.
pub(crate) static LITERAL_CONCAT_JSON: Function =
    Function::new("||", &[ANY; 2], TEXT.or(JSON), |of| concatenate_as(of, &document(&of[0])?, &of[1]));

/// `[a, …]`
pub(crate) static ARRAY: Function =
    Function::new("{}", &[ANY], JSON, |of| array(of.iter().map(Value::to_json)))
        .optional(1)
        .variadic()
        .accepting_null();

/// `x[i]`
pub(crate) static ITEM: Function = Function::new("[]", &[DOCUMENT, KEY], ANY, |of| step(&of[0], &of[1]));

/// `x[i:j]`, including the element `j`.
pub(crate) static SLICE: Function = Function::new("[:]", &[JSON, NUMBER, NUMBER], JSON, |of| {
    slice(of, usize::try_from(whole_number(&of[2])?.saturating_add(1)).unwrap_or(0))
});

/// `x[i:j]` in the first dialect, which excludes the element `j`.
pub(crate) static SLICE_EXCLUSIVE: Function =
    Function::new("[:)", &[JSON, NUMBER, NUMBER], JSON, |of| slice(of, count(&of[2])?));

/// `x -> 'field'`
pub(crate) static FIELD: Function = Function::new("->", &[DOCUMENT, KEY], ANY, |of| step(&of[0], &of[1]));

/// `x ->> 'field'`
pub(crate) static FIELD_TEXT: Function =
    Function::new("->>", &[DOCUMENT, KEY], TEXT, |of| as_text(step(&of[0], &of[1])?));

/// `x #> ['field', 0]`. An empty path gives `x`, whatever its type.
pub(crate) static PATH: Function = Function::new("#>", &[ANY, DOCUMENT], ANY, |of| path(&of[0], &of[1]));

/// `x #>> ['field', 0]`
pub(crate) static PATH_TEXT: Function =
    Function::new("#>>", &[ANY, DOCUMENT], TEXT, |of| as_text(path(&of[0], &of[1])?));

/// The four operators above for a declared JSON column, where a value of another shape has no such part.
pub(crate) static DECLARED_PARTS: [Function; 4] = [
    Function::new("->", &[DOCUMENT, KEY], ANY, |of| Ok(part(&of[0], &of[1..]))),
    Function::new("->>", &[DOCUMENT, KEY], TEXT, |of| as_text(part(&of[0], &of[1..]))),
    Function::new("#>", &[ANY, DOCUMENT], ANY, |of| Ok(part(&of[0], &values(&to_array(&of[1])?)?))),
    Function::new("#>>", &[ANY, DOCUMENT], TEXT, |of| as_text(part(&of[0], &values(&to_array(&of[1])?)?))),
];

/// `a @> b`
pub(crate) static JSON_CONTAINS: Function = Function::new("@>", &[ANY; 2], BOOLEAN, |of| {
    let whole = document(&of[0])?.to_json();
    let part = document(&of[1])?.to_json();
    let is_element = whole.starts_with('[') && !part.starts_with(['[', '{']);
    let part = if is_element { format!("[{part}]") } else { part };
    Ok(Value::Boolean(contains(&whole, &part, &mut { MAX_CONTAINMENT_BYTES })?))
});

/// `x ? 'name'`: whether an object has the field, or an array has the string.
pub(crate) static HAS_KEY: Function = Function::new("?", &[DOCUMENT, TEXT], BOOLEAN, |of| {
    let key = text(&of[1])?;
    Ok(Value::Boolean(match document(&of[0])? {
        Value::Json(whole) if whole.starts_with('{') => json::field(&whole, key).is_some(),
        Value::Json(whole) => json::elements(&whole).filter_map(json::unquoted).any(|element| element == key),
        _ => return Err(of[0].type_error("an object or an array")),
    }))
});

pub(crate) static BIT_AND: Function =
    Function::new("&", &[NUMBER; 2], INTEGER, |of| bits(of, |a, b| Some(a & b)));
pub(crate) static BIT_OR: Function =
    Function::new("|", &[NUMBER; 2], INTEGER, |of| bits(of, |a, b| Some(a | b)));
pub(crate) static BIT_NOT: Function =
    Function::new("~x", &[NUMBER], INTEGER, |of| Ok(Value::Integer(!whole_number(&of[0])?)));
pub(crate) static SHIFT_LEFT: Function =
    Function::new("<<", &[NUMBER; 2], INTEGER, |of| bits(of, |a, b| a.checked_shl(b.try_into().ok()?)));
pub(crate) static SHIFT_RIGHT: Function =
    Function::new(">>", &[NUMBER; 2], INTEGER, |of| bits(of, |a, b| a.checked_shr(b.try_into().ok()?)));

/// Bytes that one `@>` may compare. Arrays of objects take quadratic time.
const MAX_CONTAINMENT_BYTES: usize = 64 << 20;

fn compare(comparison: Comparison, left: &Value<'_>, right: &Value<'_>) -> Result<Option<bool>, Fault> {
    if left.is_null() || right.is_null() { Ok(None) } else { comparison.holds(left, right).map(Some) }
}

fn between<'a>(value: &Value<'_>, low: &Value<'_>, high: &Value<'_>) -> Outcome<'a> {
    let bounds = [(Comparison::GreaterOrEqual, low), (Comparison::LessOrEqual, high)];
    decide(false, bounds.into_iter().map(|(comparison, bound)| compare(comparison, value, bound)))
}

fn is_in<'a>(value: &Value<'_>, list: &[Value<'_>]) -> Outcome<'a> {
    decide(true, list.iter().map(|other| compare(Comparison::Equal, value, other)))
}

fn is<'a>(value: &Value<'_>, expected: bool) -> Outcome<'a> {
    match value {
        Value::Null | Value::Boolean(_) => Ok(Value::Boolean(*value == Value::Boolean(expected))),
        other => Err(other.type_error("a BOOLEAN")),
    }
}

fn concatenate<'a>(left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
    let kinds = [left.kind(), right.kind()];
    match (left, right) {
        (Value::Bytes(left), Value::Bytes(right)) => {
            check_size(left.len() + right.len())?;
            Ok(Value::Bytes([&left[..], &right[..]].concat().into()))
        }
        _ if kinds.contains(&Type::Json) && !kinds.contains(&Type::Text) => merge(left, right),
        _ => Ok(Value::text(join([left.to_text(), right.to_text()], "")?)),
    }
}

/// Merges the JSON values of two operands. If both are scalars, it concatenates the operands as they are.
fn concatenate_as<'a>(operands: &[Value<'_>], left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
    match [left.kind(), right.kind()].contains(&Type::Json) {
        true => merge(left, right),
        false => concatenate(&operands[0], &operands[1]),
    }
}

/// Merges two objects. Any other values give an array.
fn merge<'a>(left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
    match (left, right) {
        (Value::Json(one), Value::Json(other)) if one.starts_with('{') && other.starts_with('{') => {
            let fields: BTreeMap<_, _> = json::fields(one).chain(json::fields(other)).collect();
            Ok(Value::object(fields.iter().map(|(name, value)| (name.as_ref(), (*value).to_owned()))))
        }
        _ => {
            let both = [left.to_json(), right.to_json()];
            let elements = both
                .iter()
                .map(|json| json.strip_prefix('[').and_then(|json| json.strip_suffix(']')).unwrap_or(json));
            array(elements.filter(|elements| !elements.is_empty()))
        }
    }
}

fn slice<'a>(of: &[Value<'_>], end: usize) -> Outcome<'a> {
    array(of[0].elements()?.into_iter().take(end).skip(count(&of[1])?))
}

fn bits<'a>(of: &[Value<'_>], apply: fn(i64, i64) -> Option<i64>) -> Outcome<'a> {
    let result = apply(whole_number(&of[0])?, whole_number(&of[1])?);
    result.map(Value::Integer).ok_or_else(|| of[1].type_error("a shift from 0 to 63"))
}

/// Whether `whole` has every field and element of `part`. Both are canonical JSON.
fn contains(whole: &str, part: &str, budget: &mut usize) -> Result<bool, Fault> {
    *budget = budget.checked_sub(whole.len() + part.len()).ok_or("the values are too large to compare")?;
    match (whole.as_bytes().first(), part.as_bytes().first()) {
        (Some(b'{'), Some(b'{')) => {
            // Both objects have their fields in order.
            let mut fields = json::fields(whole);
            for (name, part) in json::fields(part) {
                match fields.find(|(found, _)| *found == name) {
                    Some((_, whole)) if contains(whole, part, budget)? => {}
                    _ => return Ok(false),
                }
            }
            Ok(true)
        }
        (Some(b'['), Some(b'[')) => {
            let elements: HashSet<&str> = json::elements(whole).collect();
            for part in json::elements(part).filter(|part| !elements.contains(part)) {
                let mut results = json::elements(whole).map(|whole| contains(whole, part, budget));
                if !results.find(|result| *result != Ok(false)).unwrap_or(Ok(false))? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        _ => Ok(whole == part),
    }
}

/// A column of a join without its table. The arguments are its name, and the field of that name in each stream.
pub(crate) static UNQUALIFIED: Function = Function::new("JOIN", &[ANY], ANY, |of| {
    let mut values = of[1..].iter().filter(|value| !value.is_null());
    let first = values.next().unwrap_or(&Value::Null);
    match values.all(|other| first.is(other) == Ok(true)) {
        true => Ok(first.clone()),
        false => Err(SqlState::AmbiguousColumn.fault(format!(
            "{0} is ambiguous, because several streams have it: write stream.{0}",
            of[0].to_text()
        ))),
    }
})
.variadic()
.accepting_null();
