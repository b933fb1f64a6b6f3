//! Array functions.

use super::arguments::{
    ANY, BOOLEAN, DOCUMENT, INTEGER, JSON, NUMBER, TEXT, array, check_size, integer, join, number, text,
    values, whole_number,
};
use super::navigation::step;
use crate::expressions::Arithmetic;
use crate::expressions::function_entry::{Function, Outcome};
use crate::values::{Type, Value};
use hstreamdb_proto::sql_error::Fault;
use std::borrow::Cow;
use std::collections::HashSet;

pub(super) static FUNCTIONS: &[Function] = &[
    Function::new("ARRAY_APPEND", &[JSON, ANY], JSON, |of| {
        let element = of[1].to_json();
        array(or_empty(&of[0])?.into_iter().chain([element.as_str()]))
    })
    .accepting_null()
    .alias(&["LIST_APPEND"])
    .doc("array, value", "Adds an element at the end. A NULL array counts as empty.")
    .example("ARRAY_APPEND([1], 2)", "[1,2]"),
    Function::new("ARRAY_CAT", &[JSON, JSON], JSON, |of| {
        if of.iter().all(Value::is_null) {
            return Ok(Value::Null);
        }
        check_size(of.iter().map(Value::text_bytes).sum())?;
        array(of.iter().map(or_empty).collect::<Result<Vec<_>, _>>()?.concat())
    })
    .variadic()
    .accepting_null()
    .alias(&["ARRAY_CONCAT", "LIST_CONCAT"])
    .doc("a, b, …", "Concatenates arrays, ignoring NULL arguments.")
    .example("ARRAY_CAT([1], [2, 3])", "[1,2,3]"),
    Function::new("ARRAY_CONTAIN", &[JSON, ANY], BOOLEAN, |of| Ok(Value::Boolean(index_of(of)?.is_some())))
        .alias(&["ARRAY_CONTAINS", "LIST_CONTAINS", "ARRAY_HAS"])
        .doc("array, value", "Whether the array contains the value.")
        .example("ARRAY_CONTAINS([1, 2], 2)", "true"),
    Function::new("ARRAY_DISTINCT", &[JSON], JSON, |of| distinct(of[0].elements()?))
        .alias(&["LIST_DISTINCT"])
        .doc("array", "Removes duplicates, keeping the first occurrence.")
        .example("ARRAY_DISTINCT([2, 1, 2])", "[2,1]"),
    Function::new("ARRAY_EXCEPT", &[JSON, JSON], JSON, |of| distinct(by_membership(of, false)?))
        .doc("a, b", "Distinct elements of `a` that are not in `b`.")
        .example("ARRAY_EXCEPT([1, 2, 3], [2])", "[1,3]"),
    Function::new("ARRAY_INTERSECT", &[JSON, JSON], JSON, |of| distinct(by_membership(of, true)?))
        .doc("a, b", "Distinct elements of `a` that are also in `b`.")
        .example("ARRAY_INTERSECT([1, 2], [2, 3])", "[2]"),
    Function::new("ARRAY_JOIN", &[JSON, TEXT], TEXT, |of| {
        Ok(Value::text(join(values(&of[0])?.iter().map(Value::to_text), of.get(1).map_or(Ok(","), text)?)?))
    })
    .optional(1)
    .doc("array [, separator]", "Joins the elements into a string, separated by commas by default.")
    .example("ARRAY_JOIN([1, 2], '-')", r#""1-2""#),
    Function::new("ARRAY_LENGTH", &[JSON, NUMBER], INTEGER, |of| {
        match of.get(1).map_or(Ok(1), whole_number)? {
            1 => integer(of[0].elements()?.len()),
            _ => Err("only dimension 1 is supported".into()),
        }
    })
    .optional(1)
    .alias(&["CARDINALITY", "ARRAY_SIZE"])
    .doc("array [, 1]", "Number of elements.")
    .example("ARRAY_LENGTH([4, 5, 6])", "3"),
    Function::new("ARRAY_MAX", &[JSON], ANY, |of| last(&of[0], false))
        .doc("array", "Largest element of a non-empty array, or NULL if any element is NULL.")
        .example("ARRAY_MAX([1, 3, 2])", "3"),
    Function::new("ARRAY_MIN", &[JSON], ANY, |of| last(&of[0], true))
        .doc("array", "Smallest element of a non-empty array, or NULL if any element is NULL.")
        .example("ARRAY_MIN([1, 3, 2])", "1"),
    Function::new("ARRAY_POSITION", &[JSON, ANY], INTEGER, |of| {
        index_of(of)?.map_or(Ok(Value::Null), |index| integer(index + 1))
    })
    .alias(&["LIST_POSITION"])
    .doc("array, value", "The position of the value from 1, as `ELEMENT_AT` counts, or NULL if it is absent.")
    .example("ARRAY_POSITION(['a', 'b'], 'b')", "2"),
    Function::new("ARRAY_PREPEND", &[ANY, JSON], JSON, |of| {
        let element = of[0].to_json();
        array([element.as_str()].into_iter().chain(or_empty(&of[1])?))
    })
    .accepting_null()
    .alias(&["LIST_PREPEND"])
    .doc("value, array", "Adds an element at the start. A NULL array counts as empty.")
    .example("ARRAY_PREPEND(1, [2])", "[1,2]"),
    Function::new("ARRAY_REMOVE", &[JSON, ANY], JSON, |of| {
        let element = of[1].to_json();
        let element = identity(&element);
        array(of[0].elements()?.into_iter().filter(|other| identity(other) != element))
    })
    .doc("array, value", "Removes every occurrence of the value.")
    .example("ARRAY_REMOVE([1, 2, 1], 1)", "[2]"),
    Function::new("ARRAY_REVERSE", &[JSON], JSON, |of| array(of[0].elements()?.into_iter().rev()))
        .alias(&["LIST_REVERSE"])
        .doc("array", "Reverses the order of the elements.")
        .example("ARRAY_REVERSE([1, 2])", "[2,1]"),
    Function::new("ARRAY_SLICE", &[JSON, NUMBER, NUMBER], JSON, |of| {
        let elements = of[0].elements()?;
        let end = position(of.get(2).map_or(Ok(-1), whole_number)?, elements.len());
        let start = position(whole_number(&of[1])?, elements.len());
        array(elements.into_iter().take(end).skip(start.saturating_sub(1)))
    })
    .optional(1)
    .alias(&["LIST_SLICE"])
    .doc("array, first [, last]", "The elements between two positions, inclusive, as `ELEMENT_AT` counts.")
    .example("ARRAY_SLICE([4, 5, 6], 2, -1)", "[5,6]"),
    Function::new("ARRAY_SORT", &[JSON], JSON, |of| array(sorted(&of[0])?.iter().map(Value::to_json)))
        .alias(&["LIST_SORT"])
        .doc("array", "Sorts elements of one type in ascending order, with NULLs last.")
        .example("ARRAY_SORT([3, NULL, 1])", "[1,3,null]"),
    Function::new("ARRAY_SUM", &[JSON], NUMBER, |of| {
        values(&of[0])?.iter().filter(|value| !value.is_null()).try_fold(Value::Null, |sum, value| {
            number(value)?;
            Arithmetic::Add.apply(if sum.is_null() { &Value::Integer(0) } else { &sum }, value)
        })
    })
    .alias(&["LIST_SUM"])
    .doc("array", "The sum of the elements that are not NULL, or NULL if there are none.")
    .example("ARRAY_SUM([1, NULL, 2.5])", "3.5"),
    Function::new("ARRAY_TO_STRING", &[JSON, TEXT, TEXT], TEXT, |of| {
        let elements = values(&of[0])?;
        let for_null = of.get(2).map(text).transpose()?;
        let parts = elements.iter().filter_map(|value| {
            if value.is_null() { for_null.map(Cow::from) } else { Some(value.to_text()) }
        });
        Ok(Value::text(join(parts, text(&of[1])?)?))
    })
    .optional(1)
    .doc(
        "array, separator [, for_null]",
        "Joins the elements into a string. NULL elements are left out, or written as `for_null`.",
    )
    .example("ARRAY_TO_STRING([1, NULL, 2], '-')", r#""1-2""#),
    Function::new("ARRAY_UNION", &[JSON, JSON], JSON, |of| {
        distinct(of[0].elements()?.into_iter().chain(of[1].elements()?))
    })
    .doc("a, b", "Distinct elements of both arrays, in order of first occurrence.")
    .example("ARRAY_UNION([1, 2], [2, 3])", "[1,2,3]"),
    Function::new("ARRAYS_OVERLAP", &[JSON, JSON], BOOLEAN, |of| {
        Ok(Value::Boolean(by_membership(of, true)?.iter().any(|element| *element != "null")))
    })
    .alias(&["LIST_HAS_ANY"])
    .doc("a, b", "Whether the arrays share an element other than NULL.")
    .example("ARRAYS_OVERLAP([1, 2], [2, 3])", "true"),
    Function::new("ELEMENT_AT", &[DOCUMENT, NUMBER.or(TEXT)], ANY, |of| {
        if !of[1].is_number() {
            return step(&of[0], &of[1]);
        }
        let elements = of[0].elements()?;
        let index = position(whole_number(&of[1])?, elements.len()).checked_sub(1);
        Ok(index
            .and_then(|index| Value::of_json(elements.get(index)?))
            .map_or(Value::Null, Value::into_owned))
    })
    .alias(&["LIST_EXTRACT", "ARRAY_EXTRACT"])
    .doc(
        "array, position",
        "The element at a position from 1, or NULL. A negative position counts from the end. It also reads a field of \
             an object.",
    )
    .example("ELEMENT_AT([4, 5, 6], -1)", "6"),
    Function::new("FLATTEN", &[JSON], JSON, |of| {
        array(values(&of[0])?.iter().map(or_empty).collect::<Result<Vec<_>, _>>()?.concat())
    })
    .doc("arrays", "Concatenates the arrays in an array.")
    .example("FLATTEN([[1], [2, 3]])", "[1,2,3]"),
    Function::new("GENERATE_SERIES", &[NUMBER; 3], JSON, |of| {
        let first = whole_number(&of[0])?;
        let end = whole_number(&of[1])?;
        let stride = of.get(2).map_or(Ok(1), whole_number)?;
        if stride == 0 {
            return Err("the step is 0".into());
        }
        let numbers = std::iter::successors(Some(first), |number| number.checked_add(stride));
        array(
            numbers.take_while(|number| number.cmp(&end) != stride.cmp(&0)).map(|number| number.to_string()),
        )
    })
    .optional(1)
    .doc("first, last [, step]", "An array of the integers from `first` to `last`.")
    .example("GENERATE_SERIES(1, 5, 2)", "[1,3,5]"),
];

fn or_empty<'v>(array: &'v Value<'_>) -> Result<Vec<&'v str>, Fault> {
    if array.is_null() { Ok(Vec::new()) } else { array.elements() }
}

/// Resolves a position that may count from the end. The result is 0 if it is before the first element.
fn position(position: i64, length: usize) -> usize {
    usize::try_from(if position < 0 { position + 1 + length as i64 } else { position }).unwrap_or(0)
}

/// A text that is the same for equal elements: their canonical JSON, but a DECIMAL as a plain number.
fn identity(element: &str) -> Cow<'_, str> {
    match element.starts_with(r#"{"$numberDecimal""#).then(|| Value::of_json(element)).flatten() {
        Some(Value::Decimal(number)) => number.normalize().to_string().into(),
        _ => element.into(),
    }
}

pub(super) fn index_of(of: &[Value<'_>]) -> Result<Option<usize>, Fault> {
    let element = of[1].to_json();
    let element = identity(&element);
    Ok(of[0].elements()?.into_iter().position(|other| identity(other) == element))
}

/// The elements of the first array that are, or are not, in the second.
fn by_membership<'v>(of: &'v [Value<'_>], is_in_second: bool) -> Result<Vec<&'v str>, Fault> {
    let others: HashSet<_> = of[1].elements()?.into_iter().map(identity).collect();
    Ok(of[0]
        .elements()?
        .into_iter()
        .filter(|element| others.contains(&identity(element)) == is_in_second)
        .collect())
}

fn distinct<'v, 'a>(elements: impl IntoIterator<Item = &'v str>) -> Outcome<'a> {
    let mut seen = HashSet::new();
    array(elements.into_iter().filter(|element| seen.insert(identity(element))))
}

/// Sorts the elements in ascending order, with NULLs last.
fn sorted<'v>(array: &'v Value<'_>) -> Result<Vec<Value<'v>>, Fault> {
    let (mut values, nulls): (Vec<_>, Vec<_>) =
        values(array)?.into_iter().partition(|value| !value.is_null());
    let class = |value: &Value<'_>| if value.is_number() { Type::Integer } else { value.kind() };
    if let Some(other) = values.iter().find(|value| class(value) != class(&values[0])) {
        return Err(other.incomparable(values[0].kind()));
    }
    // Objects and arrays keep their order.
    if values.first().is_some_and(|first| first.kind() != Type::Json) {
        values.sort_by(Value::total_order);
    }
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
