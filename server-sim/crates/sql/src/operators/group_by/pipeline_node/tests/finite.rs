//! Groups over a finite input.

use super::*;
use crate::operators::flow::{END, Output};

#[test]
fn each_group_is_emitted_once_after_the_end_in_pages() {
    let mut groups =
        finite("SELECT k, COUNT(*) AS n FROM s GROUP BY k HAVING k <> 5 WITH (TTL = INTERVAL 1 SECOND)");
    let rows: Vec<String> = (0..1000).map(|key| format!(r#"{{"k": {key}}}"#)).collect();
    groups.append(1_000, &rows);
    groups.append(900_000, &rows);
    assert_eq!(groups.take(), NONE);
    groups.step(Output::default(), END);
    assert!(groups.emitted.len() < 999 && groups.watermark < END && groups.node.is_busy());
    groups.run(Output::default(), END);
    groups.run(Output::default(), END);
    let expected: Vec<String> =
        (0..1000).filter(|key| *key != 5).map(|key| format!(" k={key} n=2")).collect();
    assert_eq!((groups.take(), groups.watermark), (expected, END));
    assert_eq!((groups.states.len(), groups.node.held_bytes()), (0, 0));
}

#[test]
fn only_an_aggregate_without_group_by_has_a_row_over_no_input() {
    for (text, expected) in [
        ("SELECT COUNT(*) AS n, SUM(x) AS x FROM s", &[" n=0 x=NULL"][..]),
        ("SELECT COUNT(*) FROM s HAVING COUNT(*) > 0", &[]),
        ("SELECT COUNT(*) FROM s GROUP BY k", &[]),
        ("SELECT COUNT(*) FROM TUMBLE(s, INTERVAL 1 SECOND)", &[]),
    ] {
        let mut groups = finite(text);
        (0..2).for_each(|_| groups.run(Output::default(), END));
        assert_eq!(groups.take(), expected, "{text}");
    }
}

#[test]
fn distinct_rows_are_emitted_at_once() {
    let mut groups = finite("SELECT DISTINCT k FROM s");
    groups.append(1, &[r#"{"k": 2}"#, r#"{"k": 1}"#, r#"{"k": 2}"#]);
    assert_eq!(groups.take(), [" k=2", " k=1"]);
    groups.append(2, &[r#"{"k": 1}"#]);
    groups.run(Output::default(), END);
    assert_eq!(groups.take(), NONE);
}

#[test]
fn no_row_is_late_and_windows_are_emitted_in_order() {
    for (window, expected) in [
        ("TUMBLE(s, at, INTERVAL 2 SECOND)", &[(2_000, "1"), (4_000, "2"), (902_000, "2")][..]),
        ("SESSION(s, at, INTERVAL 1 SECOND)", &[(3_000, "3"), (900_000, "2")]),
    ] {
        let mut groups =
            finite(&format!("SELECT COUNT(*) AS n FROM {window} WITH (GRACE = INTERVAL 0 SECOND)"));
        for (step, at) in (0..).zip([900_000, 900_000, 3_000, 1_000, 2_000]) {
            groups.append(1_000_000 * step, &[format!(r#"{{"at": {at}}}"#)]);
        }
        groups.run(Output::default(), END);
        let found: Vec<_> = groups.emitted.iter().map(|(time, _, fields)| (*time, &fields[3..4])).collect();
        assert_eq!((&found[..], groups.errors.len()), (expected, 0), "{window}");
    }
}
