//! Finds the ranges of [ordered keys](ordered_key) outside which a condition holds for no row.

use super::equalities::{candidates, stored_form};
use crate::expressions::adapted::as_written;
use crate::expressions::{Comparison, Expression, Operation, functions};
use crate::state::key_range::KeyRange;
use crate::state::ordered_key;
use crate::values::{Type, Types, Value};

/// An `OR` with more ranges counts as all keys.
const MAX_RANGES: usize = 100_000;

/// Returns sorted, disjoint ranges that have all rows for which a folded condition holds, and possibly others.
///
/// `key` has the index and the types of each key column.
pub(crate) fn key_ranges(condition: &Expression, key: &[(usize, Types)]) -> Vec<KeyRange> {
    if let Expression::Call { operation: Operation::Or, arguments, .. } = condition {
        let all = arguments.iter().flat_map(|branch| key_ranges(branch, key)).take(MAX_RANGES + 1);
        let all: Vec<KeyRange> = all.collect();
        return if all.len() > MAX_RANGES { vec![KeyRange::ALL] } else { KeyRange::union(all) };
    }
    let (fixed, prefixes) = prefixes(condition, key);
    let next =
        key.get(fixed).map_or(KeyRange::ALL, |(column, types)| value_range(condition, *column, *types));
    let ranges = prefixes.into_iter().map(|prefix| KeyRange {
        end: next
            .end
            .as_ref()
            .map_or_else(|| KeyRange::prefix(&prefix).end, |end| Some([&prefix[..], end].concat())),
        start: [&prefix[..], &next.start].concat(),
    });
    let mut ranges = KeyRange::union(ranges.collect());
    each_conjunct(condition, &mut |part| {
        if fixed < key.len() && matches!(part, Expression::Call { operation: Operation::Or, .. }) {
            ranges = KeyRange::intersection(&ranges, &key_ranges(part, key));
        }
    });
    ranges
}

/// The keys that begin with a prefix and a value.
pub(crate) fn keys_of(prefix: &[u8], value: &Value<'_>) -> KeyRange {
    let mut key = prefix.to_vec();
    ordered_key::write(&mut key, [value]);
    KeyRange::prefix(&key)
}

/// The range of the keys that begin with a column. Many rows can have NULL or the value of a bound, so it leaves them
/// out where it can.
fn value_range(condition: &Expression, column: usize, types: Types) -> KeyRange {
    let is_column = |operand: &Expression| *operand == Expression::Column(column) && is_ordered(types);
    let is_null_test = |part: &Expression| match part {
        Expression::Call { operation: Operation::IsNull, arguments, .. } => arguments.iter().all(is_column),
        _ => false,
    };
    let mut is_null = false;
    let mut is_not_null = false;
    let mut excluded = Vec::new();
    each_conjunct(condition, &mut |part| {
        let Expression::Call { operation, arguments, .. } = part else { return };
        match (operation, &arguments[..]) {
            (Operation::Not, [test]) => is_not_null |= is_null_test(test),
            (
                Operation::Compare(Comparison::Less | Comparison::Greater),
                [subject, Expression::Constant(value)] | [Expression::Constant(value), subject],
            ) if is_column(subject) => excluded.push(value.clone()),
            _ => is_null |= is_null_test(part),
        }
    });
    let nulls = || keys_of(&[], &Value::Null);
    let [low, high] = bounds(condition, column, types)
        .map(|bound| bound.map(|value| (keys_of(&[], &value), excluded.contains(&value))));
    let end = match high {
        _ if is_null => return nulls(),
        Some((keys, true)) => Some(keys.start),
        Some((keys, false)) => keys.end,
        None => (is_not_null || low.is_some()).then(|| nulls().start),
    };
    let start = low.and_then(|(keys, is_excluded)| if is_excluded { keys.end } else { Some(keys.start) });
    KeyRange { start: start.unwrap_or_default(), end }
}

/// The number of leading key columns that a condition compares with constants, and the encoding of each combination.
pub(crate) fn prefixes(condition: &Expression, key: &[(usize, Types)]) -> (usize, Vec<Vec<u8>>) {
    // A column of any type can have an equal value in several encodings.
    let typed = key.iter().take_while(|(_, types)| *types != Types::ANY);
    let columns: Vec<usize> = typed.map(|(column, _)| *column).collect();
    let encoded = |constants: &Vec<Value<'static>>| {
        let mut prefix = Vec::new();
        for (constant, (_, types)) in constants.iter().zip(key) {
            ordered_key::write(&mut prefix, [&stored_form(constant, *types)?]);
        }
        Some(prefix)
    };
    let of_length = |length: usize| {
        Some((length, candidates(condition, &columns[..length])?.iter().map(encoded).collect::<Option<_>>()?))
    };
    (1..=columns.len()).rev().find_map(of_length).unwrap_or_else(|| (0, vec![Vec::new()]))
}

fn each_conjunct(condition: &Expression, visit: &mut dyn FnMut(&Expression)) {
    match condition {
        Expression::Call { operation: Operation::And, arguments, .. } => {
            arguments.iter().for_each(|part| each_conjunct(part, visit));
        }
        other => visit(other),
    }
}

/// The lowest and the highest value that a column can have if a condition holds.
pub(crate) fn bounds(condition: &Expression, column: usize, types: Types) -> [Option<Value<'static>>; 2] {
    use Comparison::{Greater, GreaterOrEqual, Less, LessOrEqual};
    let mut lows = Vec::new();
    let mut highs = Vec::new();
    let mut ascending = |low: &Expression, high: &Expression| {
        lows.extend(bound(high, low, column, types));
        highs.extend(bound(low, high, column, types));
    };
    each_conjunct(condition, &mut |part| {
        let Expression::Call { operation, arguments, .. } = part else { return };
        match (operation, &arguments[..]) {
            (Operation::Compare(Less | LessOrEqual), [low, high])
            | (Operation::Compare(Greater | GreaterOrEqual), [high, low]) => ascending(low, high),
            (_, [value, low, high]) if operation.function() == Some(&functions::BETWEEN) => {
                ascending(low, value);
                ascending(value, high);
            }
            _ => {}
        }
    });
    [lows.into_iter().max_by(Value::total_order), highs.into_iter().min_by(Value::total_order)]
}

/// The constant `limit` in the form of the column's values, if `subject` is the column and they compare as their keys
/// do.
fn bound(subject: &Expression, limit: &Expression, column: usize, types: Types) -> Option<Value<'static>> {
    let Expression::Constant(constant) = as_written(limit) else { return None };
    if *as_written(subject) != Expression::Column(column) || !is_ordered(types) {
        return None;
    }
    match (constant, types.only()) {
        // An adapted string may be compared as a time or as a number.
        (Value::Text(_), Some(Type::Text)) => {
            matches!((subject, limit), (Expression::Column(_), Expression::Constant(_)))
                .then(|| constant.clone())
        }
        (Value::Text(text), Some(Type::Date)) => stored_form(&Type::Timestamp.read(text).ok()?, types),
        _ => stored_form(constant, types),
    }
}

/// Whether the keys of a column with these types are in the order of `ORDER BY`.
pub(crate) fn is_ordered(types: Types) -> bool {
    types.or(Types::NUMBER) == Types::NUMBER
        || types.only().is_some_and(|kind| !matches!(kind, Type::Json | Type::Interval))
}
