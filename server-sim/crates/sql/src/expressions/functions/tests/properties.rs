//! Calls every function and operator with extreme values, and compares the outcome with the type check.

use crate::expressions::function_entry::Body;
use crate::expressions::functions::cast::{Modifier, Target};
use crate::expressions::functions::*;
use crate::expressions::typing::{self, Types};
use crate::expressions::{Arithmetic, Comparison, Expression, Operation};
use crate::values::interval::Interval;
use crate::values::{Type, Value};
use chrono::{DateTime, NaiveDate, SubsecRound as _, Utc};
use proptest::prelude::*;
use std::sync::LazyLock;

const JSON_VALUES: &str = r#"[null, true, false, 0, 1, -1, 2, 7, 64, -400, 2147483648, 1710080736000, 9223372036854775807,
    -9223372036854775808, 18446744073709551615, 0.5, -2.5, 1e-300, 1.7976931348623157e308, -1e19,
    {"$numberDecimal": "-79228162514264337593543950335"}, {"$numberDecimal": "0.0000000000000000000000000001"},
    {"$numberDecimal": "-99999999999999999999999999999999999999"}, {"$numberDecimal": "1e-76"},
    {"$numberDecimal": "2.00"}, "", "ü€😀", "İß", "1", "-1.5e3", "1e999", "%", "%ü", "_\\", "(ü)?|", "\\1\\ü", "g", "hex", "QUERY",
    "day", "microsecond", "decade", "week", "epoch", "2024-03-10", "2024-03-10T14:25:36+01", "14:25", "1 day", "-5 months",
    "Pacific/Kiritimati", "-23:59", "%Y %+ %s %c %C %y", "FMDay ü \"ü\" HH24 TZ", "yyyy'ü'MM", "FM0,999.90", "$.ü[0]", "/0",
    "{a,0}", "[1, [2]]", "{\"ü\": [1]}", "http://ü@[::1]:80/%ff?ü=%#", [], [1, null, 2.5], ["ü", 0], [[1], []], {}, {"ü": [{}]},
    {"$binary": {"base64": "/wA=", "subType": "00"}}, {"$date": "2024-02-29"}, {"$time": "23:59:60.5"}, {"$time": "00:00:00"},
    {"$timestamp": "2016-12-31T23:59:60.5Z"}, {"$timestamp": "1969-12-31T23:59:59.999999Z"}, {"$interval": "P1M"},
    {"$interval": "PT0S"}, {"$interval": "P-1DT0.000001S"}]"#;

static VALUES: LazyLock<Vec<Value<'static>>> = LazyLock::new(|| {
    let array = Value::of_any_json(JSON_VALUES).unwrap();
    let values = array.elements().unwrap().into_iter().map(|json| Value::of_json(json).unwrap().into_owned());
    let extremes = [
        Value::Float(3.0),
        Value::Date(NaiveDate::MIN),
        Value::Date(NaiveDate::MAX),
        Value::Timestamp(DateTime::<Utc>::MIN_UTC),
        Value::Timestamp(DateTime::<Utc>::MAX_UTC.trunc_subsecs(6)),
        Value::Interval(Interval { months: i32::MIN, days: i32::MIN, micros: i64::MIN }),
        Value::Interval(Interval { months: 0, days: i32::MAX, micros: i64::MAX }),
        Value::Interval(Interval { months: i32::MAX, days: 0, micros: 0 }),
    ];
    values.chain(extremes).collect()
});

fn functions() -> impl Iterator<Item = &'static Function> {
    #[rustfmt::skip]
    let operators = [
        &ARRAY, &BETWEEN, &BETWEEN_SYMMETRIC, &BIT_AND, &BIT_NOT, &BIT_OR, &CONCAT_OPERATOR, &EQUALS_ANY, &FIELD,
        &FIELD_TEXT, &IN, &IS_DISTINCT_FROM, &IS_FALSE, &IS_TRUE, &ITEM, &JSON_CONTAINS, &NEGATE, &PATH, &PATH_TEXT, &SHIFT_LEFT,
        &SHIFT_RIGHT, &SLICE, &SLICE_EXCLUSIVE, &LIKE, &ILIKE, &SIMILAR_TO, &REGEX_MATCH, &REGEX_IMATCH, &HAS_KEY, &SUBSTRING_MATCH,
        &FIELD_OR_PATH, &FIELD_OR_PATH_TEXT,
    ];
    let named = SECTIONS.iter().flat_map(|(_, functions)| *functions);
    named.chain(operators).filter(|function| !matches!(function.body, Body::Expands(_)))
}

/// Evaluates a call, which must not panic. If it gives a value, the type check must accept the call and predict the
/// type.
fn verify(operation: Operation, values: Vec<Value<'static>>) {
    let types: Vec<_> = values.iter().map(|value| Types::of(value.kind())).collect();
    let has_null = values.contains(&Value::Null);
    let arguments: Vec<_> = values.into_iter().map(Expression::Constant).collect();
    let call = Expression::call(operation.clone(), arguments.clone()).unwrap();
    let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| call.evaluate(&[])));
    let Ok(value) = outcome.unwrap_or_else(|_| panic!("{call:?} panics")) else { return };
    if has_null && value.is_null() {
        return;
    }
    let checked = typing::check(&operation, &arguments, &types);
    assert!(
        checked.as_ref().is_ok_and(|types| types.may_be(value.kind())),
        "{call:?} is {value:?}, but {checked:?}"
    );
    match &value {
        Value::Float(number) => {
            assert!(number.is_finite() && number.to_bits() != (-0.0_f64).to_bits(), "{call:?}")
        }
        Value::Json(json) if json.len() < 1000 => {
            assert_eq!(Value::of_any_json(json).as_ref(), Some(&value), "{call:?}")
        }
        _ => {}
    }
}

#[test]
fn operators_and_casts_agree_with_the_type_check() {
    use Arithmetic::{Add, Divide, Multiply, Remainder, Subtract};
    let others = [
        Operation::Compare(Comparison::Equal),
        Operation::Compare(Comparison::Less),
        Operation::And,
        Operation::Or,
    ];
    let operators: Vec<_> = [Add, Subtract, Multiply, Divide, Remainder]
        .map(Operation::Arithmetic)
        .into_iter()
        .chain(others)
        .collect();
    let decimal = |precision, scale| Modifier::Decimal { precision, scale };
    for left in VALUES.iter() {
        for right in VALUES.iter() {
            operators.iter().for_each(|operator| verify(operator.clone(), vec![left.clone(), right.clone()]));
        }
        for to in Types::LIST {
            for modifier in [
                Modifier::None,
                Modifier::Round,
                Modifier::Length(1),
                decimal(38, 38),
                decimal(38, 10),
                decimal(1, 0),
            ] {
                (0..2).for_each(|levels| {
                    verify(Operation::Cast(Target { to, levels, modifier }), vec![left.clone()])
                });
            }
        }
    }
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn functions_never_panic_and_agree_with_the_type_check(
        choices in prop::collection::vec((any::<prop::sample::Index>(), 0..8), 7),
        extra in 0..7_usize,
        text in "\\PC{0,8}",
    ) {
        // An unbounded series takes long to reach the size limit. Another test covers that.
        for function in functions().filter(|function| function.name != "GENERATE_SERIES") {
            let (min, max) = function.arguments;
            let parameters = function.parameters.iter().chain(function.parameters.last().into_iter().cycle());
            let arguments = parameters.zip(&choices).take((min + extra % 3).min(max)).map(|(types, (index, kind))| {
                // Most arguments have an accepted type, so that the call gets past its own checks.
                let candidates: Vec<_> = VALUES.iter().filter(|value| *kind == 0 || types.may_be(value.kind())).collect();
                if *kind == 1 && types.may_be(Type::Text) { Value::text(text.clone()) } else { (*index.get(&candidates)).clone() }
            });
            verify(Operation::Function(function), arguments.collect());
        }
    }
}

#[test]
fn functions_of_units_and_zones_never_panic_at_the_ends_of_time() {
    let times = || VALUES.iter().filter(|value| matches!(value, Value::Date(_) | Value::Timestamp(_)));
    let call = |name, arguments: &[&Value<'static>]| {
        verify(Operation::Function(BY_NAME[name]), arguments.iter().copied().cloned().collect())
    };
    for (time, other) in times().flat_map(|time| VALUES.iter().map(move |other| (time, other))) {
        for unit in &["microsecond", "hour", "week", "decade"].map(Value::text) {
            call("DATE_TRUNC", &[unit, time, other]);
            call("DATE_DIFF", &[unit, time, other]);
            call("TIMESTAMPADD", &[unit, other, time]);
        }
        for zone in &["Pacific/Kiritimati", "-23:59"].map(Value::text) {
            call("TO_CHAR", &[time, other, zone]);
            call("CONVERT_TZ", &[time, zone, other]);
        }
        call("DATE_PART", &[other, time]);
        times().for_each(|origin| call("DATE_BIN", &[other, time, origin]));
    }
}
