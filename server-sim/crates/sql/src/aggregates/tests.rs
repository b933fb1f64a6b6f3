//! Tests of the aggregate functions.

use super::*;
use crate::evaluator::{Chunk, Evaluator};

/// Returns an aggregate's result for one group, and the errors for rejected values.
fn of(function: Function, values: &str) -> (String, Vec<String>) {
    let values = Value::of_json(values).unwrap();
    let mut column = function.column();
    column.begin(0);
    let mut failed = Vec::new();
    // Add the values in chunks of one or two.
    for values in values.elements().unwrap().chunks(2) {
        let mut chunk = Chunk::new(1, values.len());
        values.iter().for_each(|value| chunk.push(&mut vec![Value::of_json(value).unwrap()]));
        let evaluator = Evaluator::new(None, vec![crate::expression::Expression::Column(0)]);
        let evaluated = evaluator.evaluate(&chunk, |_| panic!("a column does not fail")).unwrap();
        let groups = vec![0; values.len()];
        column.add((&evaluated, 0), 0..values.len(), &groups, &mut |_, why| failed.push(why));
    }
    (column.value(0).to_json(), failed)
}

#[test]
fn aggregates_give_what_standard_sql_does() {
    let top = |most, is_distinct| Function::Top { most, is_distinct };
    for (function, values, expected) in [
        (Function::Count, r#"[1, null, "a"]"#, "2"),
        (Function::Count, "[null]", "0"),
        (Function::CountDistinct, r#"[1, 1.0, "1", null, [1], [1], 2.5]"#, "4"),
        (Function::Sum, "[1, null, 2]", "3"),
        (Function::Sum, "[1, 2.5, 1.5]", "5"),
        (Function::Sum, "[null]", "null"),
        (Function::Average, "[1, null, 2]", "1.5"),
        (Function::Average, "[]", "null"),
        (Function::Greatest, "[-3, -7.5]", "-3"),
        (Function::Least, "[3, 2.0, null]", "2"),
        (Function::Greatest, r#"["a", "ü", "b"]"#, r#""ü""#),
        (
            Function::Least,
            r#"[{"$date": "2023-01-02"}, {"$date": "2022-12-31"}]"#,
            r#"{"$date":"2022-12-31"}"#,
        ),
        (Function::Least, "[null]", "null"),
        (top(2, false), "[1, 3, 2.5, 3, null]", "[3,3]"),
        (top(2, true), "[1, 3, 2.5, 3, null]", "[3,2.5]"),
        (top(3, true), r#"["b", "a"]"#, r#"["b","a"]"#),
        (top(1, false), "[null]", "null"),
    ] {
        assert_eq!(of(function, values), (expected.to_owned(), Vec::new()), "{function:?} of {values}");
    }
}

#[test]
fn values_that_an_aggregate_does_not_take_leave_the_others() {
    for (function, values, expected, why) in [
        (Function::Sum, r#"[1, "x", 2]"#, "3", "x (STRING) is not a number"),
        (Function::Sum, "[1e308, 1e308, 1]", "1e308", "with 1e308 the sum is too large"),
        (Function::Average, "[true, 2]", "2", "TRUE (BOOLEAN) is not a number"),
        (Function::Greatest, r#"[1, "x"]"#, "1", "x (STRING) is not INTEGER, and cannot be compared"),
        (Function::Least, r#"[[0], 1]"#, "1", "[0] (JSONB) is not a value with an order"),
        (
            Function::Top { most: 2, is_distinct: false },
            r#"[1, "x"]"#,
            "[1]",
            "x (STRING) is not INTEGER, and cannot be compared",
        ),
    ] {
        assert_eq!(
            of(function, values),
            (expected.to_owned(), vec![why.to_owned()]),
            "{function:?} of {values}"
        );
    }
}

#[test]
fn a_sum_that_is_too_large_for_an_integer_is_a_float() {
    let large = r#"[{"$numberLong": "9223372036854775807"}, 1, 1]"#;
    let Value::Json(large) = Value::of_json(large).unwrap() else { panic!("an array") };
    assert_eq!(of(Function::Sum, &large).0, "9.223372036854776e18");
    assert_eq!(of(Function::Average, "[9007199254740991, 9007199254740991]").0, "9007199254740991");
}

#[test]
fn different_values_are_counted_up_to_a_limit() {
    let values: Vec<String> = (0..10_002).map(|value| value.to_string()).collect();
    let (count, failed) = of(Function::CountDistinct, &format!("[{}]", values.join(",")));
    assert_eq!(count, "10000");
    assert_eq!(failed, ["more than 10000 different values are not counted"; 2]);
}

#[test]
fn finished_groups_keep_their_value_and_little_else() {
    let mut column = Function::CountDistinct.column();
    (0..2).for_each(|group| column.begin(group));
    assert_eq!(column.read(0, &[[1, 7, 0, 0, 0, 0, 0, 0, 0, 8].as_slice(), &[0; 7]].concat()), Some(()));
    let held = column.held_bytes();
    column.finish(0);
    assert!(column.held_bytes() < held);
    let mut stored = Vec::new();
    column.write(0, &mut stored);
    assert_eq!(stored, [2, 4]);
    assert_eq!(column.read(1, &stored), Some(()));
    assert_eq!((column.value(0), column.value(1)), (Value::Integer(2), Value::Integer(2)));
}
