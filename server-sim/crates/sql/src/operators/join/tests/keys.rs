//! The equality of join keys.

use super::*;
use crate::values::Value;

#[test]
fn keys_match_when_they_are_equal() {
    let keys = [
        "1",
        r#"{"$numberDouble":"1.0"}"#,
        r#"{"$numberDecimal":"1.00"}"#,
        r#""1""#,
        r#""01""#,
        "2.5",
        r#"{"$numberDecimal":"2.50"}"#,
        r#"{"$numberLong":"1152921504606846976"}"#,
        r#"{"$numberLong":"1152921504606846977"}"#,
        r#"{"$numberDouble":"1152921504606846976"}"#,
        "true",
        r#""a""#,
        r#"{"a":[1,2.0]}"#,
        r#"{"a":[1.0,2]}"#,
        r#"{"$date":"2024-01-02"}"#,
        r#"{"$timestamp":"2024-01-02T00:00:00Z"}"#,
        r#""2024-01-02""#,
        r#""2024-01-02T01:00:00+01:00""#,
        r#""1704153600000""#,
        "1704153600000",
        r#"{"$timestamp":"2024-01-02T00:00:00.000500Z"}"#,
        r#""2024-01-02 00:00:00.0005""#,
        "1704153600000.5",
        r#"{"$time":"10:30:00"}"#,
        r#""10:30""#,
        r#""10:30:00.000""#,
        r#"{"$interval":"P1D"}"#,
        r#"{"$interval":"PT24H"}"#,
    ];
    let rows: Vec<_> = (0..).zip(keys).map(|(name, key)| row(name, key, 0)).collect();
    let value = |row: &Row| Value::of_any_json(&row.key).unwrap();
    let pairs = rows.iter().flat_map(|l| rows.iter().map(move |r| (l, r)));
    let equal = pairs.filter(|(l, r)| value(l).is(&value(r)) == Ok(true));
    let expected = sorted(equal.map(|(l, r)| format!("l{} r{}", l.name, r.name)));

    let mut run = Run::new(Shape::within(JoinKind::Inner, 0, 0));
    run.feed(&rows, &[], [0; 2]);
    run.restore();
    assert_eq!(sorted(run.feed(&[], &rows, [0; 2]).into_iter().map(|(names, _)| names)), expected);
}

#[test]
fn a_string_that_spells_the_number_of_its_partner_is_reported() {
    let mut run = Run::new(Shape::within(JoinKind::Inner, 0, 0));
    assert_eq!(run.feed(&[row(1, 7, 0)], &[row(2, r#""7""#, 0), row(3, r#""8""#, 0)], [0; 2]), []);
    assert_eq!(run.errors(), [("ON failed", 2)]);
    assert!(run.errors[0].why.ends_with("cannot be compared"));
}

#[test]
fn a_row_whose_key_or_time_fails_is_reported_and_has_no_match() {
    let shape = Shape { event_time: [true; 2], ..Shape::within(JoinKind::Left, 0, 0) };
    let mut run = Run::new(shape);
    assert_eq!(run.feed(&[Row { event: 1_700_000_000 - START, ..row(1, 1, 0) }], &[], [0; 2]), [at("l1", 0)]);

    let mut plan = shape.plan();
    plan.sides[0].keys = Vec::from_iter(Expression::call(Operation::Not, vec![Expression::Column(0)]));
    run.node = super::super::node(plan, Mode::Continuous).unwrap().0;
    assert_eq!(run.feed(&[row(2, 1, 0)], &[], [0; 2]), [at("l2", 0)]);
    assert_eq!(run.errors(), [("no time", 1), (crate::operators::results::NO_VALUE, 2)]);
}
