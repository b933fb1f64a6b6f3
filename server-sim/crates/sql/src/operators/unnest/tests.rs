//! Tests of `UNNEST`.

use super::{ARRAY_FIELD, node};
use crate::expressions::Expression;
use crate::logical::operator_plans::UnnestPlan;
use crate::operators::flow::{END, Output};
use crate::operators::group_by::pipeline_node::tests::harness::{Harness, push, sorted};
use crate::values::record::Column;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use std::collections::BTreeMap;

fn harness(is_outer: bool, has_updating_input: bool) -> Harness {
    Harness::new(move || {
        let plan = UnnestPlan {
            columns: vec![Column::Hidden(ARRAY_FIELD.to_owned())],
            array: Expression::Column(0),
            element: "e".to_owned(),
            ordinal: Some("i".to_owned()),
            is_series: false,
            is_outer,
            has_updating_input,
            text: "list".to_owned(),
        };
        node(plan).unwrap()
    })
}

fn row(n: usize, array: &str) -> String {
    format!(r#"{{"n": {n}, "\u0000{ARRAY_FIELD}": {array}}}"#)
}

/// A row whose elements are 0 and the following numbers.
fn counting(n: usize, length: usize) -> String {
    row(n, &format!("{:?}", (0..length).collect::<Vec<_>>()))
}

fn expected(n: usize, length: usize, is_outer: bool) -> Vec<String> {
    let rows = (0..length).map(|element| format!(" n={n} e={element} i={}", element + 1));
    rows.chain((is_outer && length == 0).then(|| format!(" n={n}"))).collect()
}

fn length() -> impl Strategy<Value = usize> {
    prop_oneof![4 => 0..4usize, 1 => 20..90usize]
}

#[test]
fn only_values_other_than_arrays_and_null_are_errors() {
    for (is_outer, without_elements) in [(false, 0), (true, 4)] {
        let mut operator = harness(is_outer, false);
        operator.append(
            1,
            &["null", "[]", "7", r#"{"a": 1}"#, r#"[null, [1], {"a": "b"}]"#].map(|array| row(0, array)),
        );
        let elements = [" n=0 e=NULL i=1", " n=0 e=[1] i=2", r#" n=0 e={"a":"b"} i=3"#];
        assert_eq!(operator.take(), [&vec![" n=0"; without_elements][..], &elements].concat());
        assert_eq!(operator.errors.len(), 2);
        assert_eq!(operator.errors[0], ("no array", "UNNEST(list): 7 (INTEGER) is not an array".to_owned()));
    }
}

#[test]
fn the_stored_format_does_not_change() {
    let (mut operator, mut input) = (harness(false, true), Output::default());
    operator.update(1, &[("a", counting(0, 2)), ("c", counting(0, 1))]);
    let long = format!(r#"["{}", 1]"#, "x".repeat(5000));
    push(&mut input, Some(b"b"), 1, &row(1, &long));
    push(&mut input, Some(b"a"), 1, &row(2, "[3]"));
    input.settle(b"a");
    operator.step(input, 1);
    let stored: Vec<_> =
        operator.stored().iter().map(|entry| entry.replace(&"78".repeat(5000), "…")).collect();
    let expected = [
        "00 01",
        "010000000000000000 01620007030001016b100a0e0a016e120911000000000000f03f8e275b22…222c315d",
        "010000000000000001 01610007030001016b100a0e0a016e1209110000000000000040035b335d",
        "010000000000000002 016102",
        "0261 02",
        "0263 01",
    ];
    assert_eq!(stored, expected);
}

#[test]
fn the_watermark_stays_while_only_a_deletion_waits() {
    let (mut operator, mut deletion) = (harness(false, true), Output::default());
    let mut row = Output::default();
    // Its elements take two steps, and the second cannot delete them as well.
    push(&mut row, Some(b"a"), 1, &counting(0, 31));
    operator.step(row, 1);
    deletion.delete(b"a");
    operator.step(deletion, 2);
    assert_eq!((operator.node.is_busy(), operator.watermark), (true, 1));
    operator.run(Output::default(), 2);
    assert_eq!((operator.current().len(), operator.watermark), (0, 2));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..hstream_testkit::sample::seeded() })]

    #[test]
    fn long_arrays_are_emitted_in_order_over_several_steps(
        is_outer: bool,
        steps in vec((vec(length(), 0..5), any::<bool>()), 1..8),
    ) {
        let (mut operator, mut all) = (harness(is_outer, false), Vec::new());
        for (time, (lengths, restarts)) in (1..).zip(steps) {
            let (mut input, before) = (Output::default(), operator.emitted.len());
            for length in lengths {
                push(&mut input, None, time, &counting(all.len(), length));
                all.extend(expected(all.len(), length, is_outer));
            }
            operator.step(input, time);
            prop_assert!(operator.emitted.len() < before + 50);
            restarts.then(|| operator.restart());
        }
        operator.run(Output::default(), END);
        prop_assert_eq!(operator.take(), all);
        prop_assert_eq!((operator.watermark, operator.states.len(), operator.node.held_bytes()), (END, 0, 0));
    }

    #[test]
    fn elements_follow_an_updating_input(
        is_outer: bool,
        steps in vec((btree_map(0..4u8, proptest::option::weighted(0.8, length()), 0..4), any::<bool>()), 1..8),
    ) {
        let (mut operator, mut rows) = (harness(is_outer, true), BTreeMap::new());
        for (n, (changes, restarts)) in steps.into_iter().enumerate() {
            let mut input = Output::default();
            for (id, length) in changes {
                match length {
                    Some(length) => push(&mut input, Some(&[id]), 1, &counting(n, length)),
                    None => input.delete(&[id]),
                }
                rows.insert(id, length.map(|length| expected(n, length, is_outer)).unwrap_or_default());
            }
            operator.step(input, 1);
            if restarts {
                // As in a pipeline, which does not store the watermarks of its stages.
                operator.watermark = i64::MIN;
                operator.restart();
            }
        }
        let mut input = Output::default();
        rows.keys().for_each(|id| input.settle(&[*id]));
        operator.run(input, 1);
        prop_assert_eq!(operator.current(), sorted(rows.into_values().flatten()));
        prop_assert_eq!((operator.settled.len(), operator.states.len()), (operator.current().len(), 0));
    }
}
