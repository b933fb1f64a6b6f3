//! Continuous groups over append-only rows.

use super::harness::{push, sorted};
use super::*;
use crate::operators::flow::{END, Output};
use hstream_testkit::sample::{seeded, some_or_all};
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeMap;

#[test]
fn a_result_is_withdrawn_when_having_stops_holding_or_its_group_expires() {
    let text = "SELECT k, SUM(x) AS x FROM s GROUP BY k HAVING SUM(x) > 0 WITH (TTL = INTERVAL 64 SECOND)";
    let mut groups = grouped(text, settings(Role::Results));
    groups.append(1_500, &[r#"{"k": 1, "x": 2}"#, r#"{"k": 2, "x": 3}"#, r#"{"k": 3, "x": -1}"#]);
    assert_eq!(groups.current(), [" k=1 x=2", " k=2 x=3"]);
    groups.append(2_000, &[r#"{"k": 1, "x": -2}"#]);
    assert_eq!(groups.current(), [" k=2 x=3"]);
    // Groups expire at multiples of 1/64 of the TTL, also after a restart.
    groups.restart();
    assert_eq!(groups.node.wait_ms(), Some(64_000));
    groups.append(65_999, &NONE);
    assert_eq!(groups.current(), [" k=2 x=3"]);
    groups.append(66_000, &NONE);
    assert_eq!((groups.current().len(), groups.node.wait_ms(), groups.states.len()), (0, None, 1));
}

#[test]
fn a_group_that_expires_in_its_first_step_is_emitted_before_it_is_withdrawn() {
    let mut groups = grouped(
        "SELECT k, COUNT(*) AS n FROM s GROUP BY k WITH (TTL = INTERVAL 1 SECOND)",
        settings(Role::Subquery),
    );
    let mut input = Output::default();
    push(&mut input, None, 1_000, r#"{"k": 1}"#);
    groups.run(input, 9_000);
    assert_eq!((groups.take(), groups.current().len()), (vec![" k=1 n=1".to_owned()], 0));
}

#[test]
fn a_subquery_without_group_by_always_has_one_row() {
    let mut groups =
        grouped("SELECT COUNT(*) AS n FROM s WITH (TTL = INTERVAL 1 SECOND)", settings(Role::Subquery));
    groups.append(1_000, &NONE);
    groups.restart();
    groups.append(2_000, &["{}", "{}"]);
    groups.append(4_000, &NONE);
    groups.restart();
    assert_eq!(groups.take(), [" n=0", " n=2", " n=0"]);
    assert_eq!(groups.current(), [" n=0"]);
}

#[test]
fn merged_sessions_are_withdrawn_and_closed_ones_settle() {
    let text = "SELECT COUNT(*) AS n FROM SESSION(s, at, INTERVAL 1 SECOND) WITH (GRACE = INTERVAL 5 SECOND)";
    let mut groups = grouped(text, settings(Role::Results));
    groups.append(4_000, &[r#"{"at": 2000}"#, r#"{"at": 4000}"#]);
    assert_eq!(groups.current().len(), 2);
    groups.append(4_000, &[r#"{"at": 3000}"#, r#"{"at": 1000}"#]);
    let merged = [" n=4 window_start=1970-01-01T00:00:01Z window_end=1970-01-01T00:00:04Z"];
    assert_eq!((groups.current(), groups.settled.len()), (merged.map(String::from).to_vec(), 0));
    groups.append(20_000, &NONE);
    assert_eq!((groups.current(), groups.settled.len()), (merged.map(String::from).to_vec(), 1));
}

#[test]
fn distinct_and_final_results_are_append_only() {
    for (text, role, is_updating) in [
        ("SELECT DISTINCT k FROM s", Role::Results, false),
        ("SELECT DISTINCT k FROM s", Role::ViewCopy, true),
        ("SELECT COUNT(*) FROM TUMBLE(s, INTERVAL 1 SECOND)", Role::Results, true),
        ("SELECT COUNT(*) FROM TUMBLE(s, INTERVAL 1 SECOND)", Role::Subquery, false),
        ("SELECT COUNT(*) FROM TUMBLE(s, INTERVAL 1 SECOND) EMIT FINAL", Role::Results, false),
    ] {
        let node = crate::operators::group_by::pipeline_node::node(
            bound(text, role, Dialect::STANDARD),
            settings(role),
            Mode::Continuous,
        );
        assert_eq!(node.unwrap().1, is_updating, "{text}");
    }
    let mut groups = grouped("SELECT DISTINCT k FROM s", settings(Role::Subquery));
    groups.append(1, &[r#"{"k": 1}"#, r#"{"k": 1}"#]);
    groups.restart();
    groups.append(2, &[r#"{"k": 2}"#, r#"{"k": 1}"#]);
    assert_eq!(groups.take(), [" k=1", " k=2"]);
}

#[test]
fn the_watermark_waits_for_postponed_final_results() {
    let text = "SELECT k FROM TUMBLE(s, INTERVAL 1 SECOND) GROUP BY k WITH (GRACE = INTERVAL 2 SECOND)";
    let mut groups = grouped(text, settings(Role::Subquery));
    groups.append(500, &(0..250).map(|key| format!(r#"{{"k": {key}}}"#)).collect::<Vec<_>>());
    assert_eq!(groups.node.wait_ms(), Some(2_500));
    groups.step(Output::default(), 9_000);
    assert_eq!((groups.emitted.len(), groups.watermark, groups.node.is_busy()), (100, 1_000, true));
    groups.restart();
    assert_eq!((groups.emitted.len(), groups.watermark), (250, 7_001));
    groups.append(9_500, &[r#"{"k": 1}"#]);
    groups.run(Output::default(), END);
    assert_eq!((groups.emitted[250].0, groups.watermark), (10_000, END));
}

#[test]
fn a_view_over_windowed_results_keeps_its_groups() {
    let text = "SELECT w, MAX(n) AS n FROM s GROUP BY w";
    let mut view = grouped(text, GroupSettings { is_per_window: true, ..settings(Role::View) });
    view.append(1_000, &[r#"{"w": 1, "n": 3}"#, r#"{"w": 1, "n": 5}"#]);
    view.append(86_000_000, &[r#"{"w": 2, "n": 1}"#]);
    view.restart();
    assert_eq!(view.read("SELECT * FROM s"), [" w=1 n=5", " w=2 n=1"]);
    view.append(88_000_000, &NONE);
    assert_eq!(view.read("SELECT * FROM s"), [" w=2 n=1"]);
}

#[test]
fn entries_of_a_replaced_pipeline_are_obsolete() {
    let key = [&hstream_query::state_prefix(1, 2)[..], &[0]].concat();
    assert!(!crate::testing::operator("SELECT COUNT(*) FROM s").restore(&key, &[9]).unwrap());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: some_or_all(32, 1024), ..seeded() })]

    #[test]
    fn a_windowed_subquery_has_emitted_exactly_the_windows_before_its_watermark(
        steps in vec((0..1500i64, vec((0..150i64, 0..900i64), 0..120), any::<bool>()), 1..12),
        is_event_time: bool,
    ) {
        let time = if is_event_time { "at, " } else { "" };
        let mut groups = grouped(
            &format!(
                "SELECT k, COUNT(*) AS n FROM HOP(s, {time}INTERVAL 2 SECOND, INTERVAL 1 SECOND) GROUP BY k WITH (GRACE = INTERVAL 1 SECOND)"
            ),
            settings(Role::Subquery),
        );
        let (mut now, mut counts) = (5_000, BTreeMap::<(i64, i64), u32>::new());
        for (pause, rows, restarts) in steps.into_iter().chain([(9_000, Vec::new(), false)]) {
            now += pause;
            let mut input = Output::default();
            for (key, lag) in rows {
                push(&mut input, None, now, &format!(r#"{{"k": {key}, "at": {}}}"#, now - lag));
                let second = (if is_event_time { now - lag } else { now }) / 1000;
                (1..=2).for_each(|window| *counts.entry(((second + window) * 1000, key)).or_default() += 1);
            }
            groups.step(input, now);
            if restarts { groups.restart() } else { groups.append(now, &NONE) }
            let closed = counts.range(..(groups.watermark, 0));
            let expected = closed.map(|((end, key), n)| (*end, format!(" k={key} n={n}")));
            let found = groups.emitted.iter().map(|(time, _, fields)| {
                (*time, fields.split(" window_start").next().unwrap().to_owned())
            });
            prop_assert_eq!(sorted(found), sorted(expected));
        }
        prop_assert_eq!((groups.emitted.len(), groups.errors), (counts.len(), Vec::new()));
    }

    #[test]
    fn a_group_per_window_is_emitted_once_its_window_is_complete(
        steps in vec((0..3i64, vec((0..150i64, 0..3i64), 0..120), any::<bool>()), 1..12),
    ) {
        let text = "SELECT w, k, COUNT(*) AS n FROM s GROUP BY w, k";
        let mut groups = grouped(text, GroupSettings { is_per_window: true, ..settings(Role::Subquery) });
        let (mut watermark, mut counts) = (10, BTreeMap::<(i64, i64), u32>::new());
        for (pause, rows, restarts) in steps.into_iter().chain([(3, Vec::new(), false)]) {
            let mut input = Output::default();
            for (key, ahead) in rows {
                let end = watermark + ahead;
                push(&mut input, None, end, &format!(r#"{{"w": {end}, "k": {key}}}"#));
                *counts.entry((end, key)).or_default() += 1;
            }
            watermark += pause;
            groups.step(input, watermark);
            if restarts { groups.restart() } else { groups.append(watermark, &NONE) }
            let expected = counts.range(..(watermark, 0)).map(|((end, key), n)| (*end, format!(" w={end} k={key} n={n}")));
            let found = groups.emitted.iter().map(|(time, _, fields)| (*time, fields.clone()));
            prop_assert_eq!((sorted(found), groups.watermark), (sorted(expected), watermark));
        }
        prop_assert!(groups.states.len() <= 1);
    }
}
