//! Tests of grouped queries, windows and views.

mod calendar;
mod differential;
mod event_time;
mod first_release;
mod limits;
mod restore;
mod simulation;

use crate::testing::*;
use bytes::Bytes;
use hstream_query::engine::{Action, Operator, QueryCreation, ShardProgress, Step};
use std::collections::BTreeMap;
use std::time::Duration;

fn step(operator: &mut dyn Operator, records: &[&str]) -> Step {
    let records: Vec<Bytes> = records.iter().map(|json| object(json)).collect();
    operator.step(&[batch(&records)], 0).unwrap()
}

fn results(operator: &mut dyn Operator, records: &[&str]) -> Vec<String> {
    step(operator, records).results.iter().map(plain).collect()
}

const RIDES: [&str; 4] = [
    r#"{"line": "U2", "delay": 4, "stop": {"id": 7}}"#,
    r#"{"line": "U3", "delay": -2, "stop": {"id": 7}}"#,
    r#"{"line": "U2", "delay": 1, "stop": {"id": 8}}"#,
    r#"{"line": "U3"}"#,
];

#[test]
fn each_group_that_has_changed_gives_one_result_a_step() {
    let mut operator =
        operator("SELECT line, COUNT(*) AS n, SUM(delay), MAX( delay ) FROM rides GROUP BY line");
    assert_eq!(
        results(&mut *operator, &RIDES[..3]),
        ["U2: line=U2 n=2 SUM(delay)=5 MAX(delay)=4", "U3: line=U3 n=1 SUM(delay)=-2 MAX(delay)=-2"]
    );
    assert_eq!(results(&mut *operator, &RIDES[3..]), ["U3: line=U3 n=2 SUM(delay)=-2 MAX(delay)=-2"]);
    assert_eq!(results(&mut *operator, &[]), [""; 0]);
    assert_eq!(operator.pace(), Duration::from_millis(50));
    assert!(operator.held_bytes() > 0);
}

#[test]
fn queries_group_by_expressions_and_take_expressions_of_groups() {
    for (text, expected) in [
        ("SELECT COUNT(*), COUNT(delay) FROM rides", &[": COUNT(*)=4 COUNT(delay)=3"][..]),
        ("SELECT COUNT(*) AS n FROM rides GROUP BY stop->'id'", &["7: n=2", "8: n=1", ": n=1"]),
        (
            "SELECT AVG(delay) * 2 AS twice, line AS @key FROM rides GROUP BY line HAVING SUM(delay) > 0",
            &["U2: twice=5"],
        ),
        (
            "SELECT delay % 2 AS odd, TO_LOWER(line), MIN(delay) FROM rides GROUP BY odd, TO_LOWER(line)",
            &[
                "0,u2: odd=0 TO_LOWER(line)=u2 MIN(delay)=4",
                "0,u3: odd=0 TO_LOWER(line)=u3 MIN(delay)=-2",
                "1,u2: odd=1 TO_LOWER(line)=u2 MIN(delay)=1",
                ",u3: odd=NULL TO_LOWER(line)=u3 MIN(delay)=NULL",
            ],
        ),
        ("SELECT line FROM rides WHERE delay > 0 GROUP BY line", &["U2: line=U2"]),
        ("SELECT TOPK(delay, 2) AS top, COUNT(DISTINCT line) AS lines FROM rides", &[": top=[4,1] lines=2"]),
    ] {
        assert_eq!(results(&mut *operator(text), &RIDES), expected, "{text}");
    }
}

#[test]
fn results_are_rows_of_other_queries() {
    let first =
        step(&mut *operator("SELECT SUM(delay), COUNT(*) AS n, line FROM rides GROUP BY line"), &RIDES);
    let records: Vec<Bytes> = first.results.into_iter().map(|result| result.record).collect();
    let text = "SELECT MAX(\"SUM(delay)\") AS top, SUM(n), COUNT(DISTINCT @key) AS lines FROM sums";
    let second = operator(text).step(&[batch(&records)], 0).unwrap();
    assert_eq!(second.results.iter().map(plain).collect::<Vec<_>>(), [": top=5 SUM(n)=4 lines=2"]);
}

#[test]
fn equal_numbers_and_nulls_are_one_group_each() {
    let records = [
        r#"{"a": 7}"#,
        r#"{"a": {"$numberDouble": "7"}}"#,
        r#"{"a": "7"}"#,
        r#"{"a": null}"#,
        "{}",
        r#"{"a": 7.5}"#,
    ];
    let text = "SELECT a, COUNT(*) AS n FROM s GROUP BY a";
    assert_eq!(
        results(&mut *operator(text), &records),
        ["7: a=7 n=2", "7: a=7 n=1", ": a=NULL n=2", "7.5: a=7.5 n=1"]
    );
}

#[test]
fn failures_are_counted_and_do_not_affect_other_rows() {
    let long = format!(r#"{{"line": "{}", "delay": 1}}"#, "x".repeat(70_000));
    let records = [RIDES[0], r#"{"line": "U2", "delay": "late"}"#, r#"{"line": "U2", "delay": 0}"#, &long];
    let step = step(
        &mut *operator("SELECT SUM(delay) AS sum, 1 / MIN(delay) AS x FROM rides GROUP BY line"),
        &records,
    );
    assert_eq!(step.results.iter().map(plain).collect::<Vec<_>>(), ["U2: sum=4 x=NULL"]);
    assert_eq!(
        dropped(&step),
        [
            ("too long for a group", Some(8), "the values of GROUP BY have 70004 bytes"),
            ("left out of an aggregate", Some(6), "SUM(delay): late (STRING) is not a number"),
            (
                "left out of an aggregate",
                Some(6),
                "MIN(delay): late (STRING) is not INTEGER, and cannot be compared"
            ),
            ("NULL for a value that failed", None, "group U2: division by zero"),
        ]
    );
}

/// Runs a step whose append time and watermark are both `time_ms`, and returns the results.
fn at(operator: &mut dyn Operator, time_ms: u64, records: &[&str]) -> Vec<String> {
    let records: Vec<Bytes> = records.iter().map(|json| object(json)).collect();
    operator.step(&[batch_at(time_ms, &records)], time_ms).unwrap().results.iter().map(plain).collect()
}

#[test]
fn a_window_gives_results_until_it_has_closed_and_takes_late_rows() {
    let text = "SELECT line, COUNT(*) AS n FROM TUMBLE(rides, INTERVAL 10 SECONDS) GROUP BY line";
    let mut operator = operator(text);
    let first = "window_start=1970-01-01T00:00:00Z window_end=1970-01-01T00:00:10Z";
    let second = "window_start=1970-01-01T00:00:10Z window_end=1970-01-01T00:00:20Z";
    assert_eq!(at(&mut *operator, 9_999, &RIDES[..1]), [format!("U2: line=U2 n=1 {first}")]);
    assert_eq!(operator.due_ms(), Some(70_000));
    assert_eq!(at(&mut *operator, 10_000, &RIDES[..1]), [format!("U2: line=U2 n=1 {second}")]);
    // The row was appended before the clock advanced.
    let records = [object(RIDES[0])];
    let step = operator.step(&[batch_at(9_000, &records)], 69_999).unwrap();
    assert_eq!(step.results.iter().map(plain).collect::<Vec<_>>(), [format!("U2: line=U2 n=2 {first}")]);
    assert_eq!(at(&mut *operator, 70_000, &[]), [""; 0]);
    assert_eq!(operator.due_ms(), Some(80_000));
    let step = operator.step(&[batch_at(9_000, &records)], 70_000).unwrap();
    assert_eq!((step.results.len(), step.dropped.len(), step.dropped[0].reason), (0, 1, "late"));
    assert_eq!(at(&mut *operator, 80_000, &[]), [""; 0]);
    assert_eq!(operator.due_ms(), None);
}

#[test]
fn final_results_come_once_and_without_rows() {
    let text = "SELECT car, COUNT(*) AS n, window_end AS at FROM HOP(rides, INTERVAL 2 SECONDS, INTERVAL 1 SECOND) GROUP BY car EMIT ON WINDOW CLOSE WITH (GRACE = INTERVAL 0 SECONDS)";
    let mut operator = operator(text);
    let cars: Vec<String> = (0..150).map(|car| format!(r#"{{"car": {car}}}"#)).collect();
    let cars: Vec<&str> = cars.iter().map(String::as_str).collect();
    assert_eq!(at(&mut *operator, 5_500, &cars), [""; 0]);
    let mut results = Vec::new();
    for (time, count) in [(5_999, 0), (6_000, 100), (6_000, 50), (6_000, 0), (7_000, 100), (7_000, 50)] {
        assert_eq!(operator.due_ms().unwrap() <= time, count > 0, "{time}");
        let step = at(&mut *operator, time, &[]);
        assert_eq!(step.len(), count, "{time}");
        results.extend(step);
    }
    assert_eq!(operator.due_ms(), None);
    results.sort();
    assert_eq!(
        results[..2],
        ["0: car=0 n=1 at=1970-01-01T00:00:06Z", "0: car=0 n=1 at=1970-01-01T00:00:07Z"]
    );
    results.dedup();
    assert_eq!(results.len(), 300);
}

#[test]
fn idle_groups_expire_after_their_ttl() {
    let mut operator =
        operator("SELECT line, COUNT(*) AS n FROM rides GROUP BY line WITH (TTL = INTERVAL 1 MINUTE)");
    assert_eq!(at(&mut *operator, 1_000, &RIDES[..2]), ["U2: line=U2 n=1", "U3: line=U3 n=1"]);
    assert_eq!(at(&mut *operator, 31_000, &RIDES[..1]), ["U2: line=U2 n=2"]);
    assert_eq!(operator.due_ms(), Some(61_000));
    let held = operator.held_bytes();
    assert_eq!(at(&mut *operator, 61_000, &[]), [""; 0]);
    assert!(operator.held_bytes() < held);
    assert_eq!(operator.due_ms(), Some(91_000));
    assert_eq!(at(&mut *operator, 62_000, &RIDES[..2]), ["U2: line=U2 n=3", "U3: line=U3 n=1"]);
}

#[test]
fn windows_over_a_time_column_use_event_time() {
    let text = "SELECT COUNT(*) AS n FROM SESSION(rides, at, INTERVAL 1 MINUTE) WHERE at IS NOT NULL EMIT FINAL WITH (IDLE_TIMEOUT = INTERVAL 2 MINUTES)";
    let mut operator = operator(text);
    // The rows' event times are far in the past.
    let now = 1_700_000_000_000;
    let rows = [
        r#"{"at": "2020-01-01T12:00:00Z"}"#,
        r#"{"at": "2020-01-01 12:02:00"}"#,
        r#"{"at": 1577880060000}"#,
        r#"{"at": 1577880060}"#,
    ];
    let records: Vec<Bytes> = rows.iter().map(|json| object(json)).collect();
    let step = operator.step(&[batch_at(now, &records)], now).unwrap();
    assert_eq!(step.results, []);
    let (reason, index, why) = dropped(&step)[0];
    assert_eq!((reason, index), ("no time", Some(8)));
    assert!(why.starts_with("at: 1577880060 looks like seconds since 1970"), "{why}");
    // One row merges the sessions of the other two. The idle timeout closes the merged session.
    assert_eq!(operator.due_ms(), Some(now + 120_000));
    assert_eq!(
        at(&mut *operator, now + 120_000, &[]),
        [": n=3 window_start=2020-01-01T12:00:00Z window_end=2020-01-01T12:02:00Z"]
    );
}

/// The query of a view.
fn view(text: &str) -> Box<dyn Operator> {
    let Action::CreateQuery(QueryCreation { query, .. }) =
        parsed(&format!("CREATE VIEW v AS {text};")).unwrap()
    else {
        panic!("{text}")
    };
    planned(&query).unwrap()
}

/// The sorted rows of a view read.
fn selected(operator: &dyn Operator, text: &str) -> Result<Vec<String>, String> {
    let Action::Select { query, emits: false, .. } = parsed(&format!("{text};")).unwrap() else {
        panic!("{text}")
    };
    let rows = operator.select(&query).map_err(|error| error.to_string())?;
    let mut rows: Vec<String> = rows.iter().map(|row| plain_members(row)).collect();
    rows.sort();
    Ok(rows)
}

#[test]
fn a_view_answers_from_its_groups() {
    let mut view = view(
        "SELECT line, MAX(delay) AS top, 12 / SUM(delay) AS share FROM rides GROUP BY line, stop->'id' HAVING COUNT(delay) > 0",
    );
    assert_eq!(results(&mut *view, &RIDES), [""; 0]);
    assert_eq!(results(&mut *view, &[r#"{"line": "U4", "delay": 0}"#]), [""; 0]);
    for (text, expected) in [
        (
            "SELECT * FROM v",
            &[
                " line=U2 top=1 share=12",
                " line=U2 top=4 share=3",
                " line=U3 top=-2 share=-6",
                " line=U4 top=0 share=NULL",
            ][..],
        ),
        ("SELECT top FROM v WHERE line = 'U2'", &[" top=1", " top=4"]),
        ("SELECT w.top + 1 AS next, line FROM v AS w WHERE top > 0 AND share < 4", &[" next=5 line=U2"]),
        ("SELECT *, TO_LOWER(line) AS line FROM v WHERE share IS NULL", &[" top=0 share=NULL line=u4"]),
        ("SELECT line FROM v WHERE line = 'U9'", &[]),
    ] {
        assert_eq!(selected(&*view, text).unwrap(), expected, "{text}");
    }
    assert_eq!(selected(&*view, "SELECT COUNT(*) AS n FROM v").unwrap(), [" n=4"]);
    assert_eq!(
        selected(&*view, "SELECT tpo FROM v").unwrap_err(),
        "Bind exception: the view v has no column tpo: it has line, top, share; did you mean top?"
    );
    assert!(selected(&*operator("SELECT COUNT(*) FROM rides"), "SELECT * FROM v").is_err());
}

#[test]
fn one_group_is_found_by_its_key() {
    let mut view = view("SELECT a, b, COUNT(*) AS n FROM s GROUP BY a, b");
    let rows = [
        r#"{"a": 1, "b": {"$date": "2023-01-02"}}"#,
        r#"{"a": 1, "b": "2023-01-02"}"#,
        r#"{"a": {"$numberDouble": "1"}, "b": "x"}"#,
        r#"{"a": null, "b": "x"}"#,
    ];
    results(&mut *view, &rows);
    for (condition, expected) in [
        ("a = 1 AND 'x' = b", 1),
        ("a = 1.0 AND b = 'x' AND n = 1", 1),
        ("a = 1 AND b = 'x' AND n = 2", 0),
        // A string equals the date that it represents.
        ("a = 1 AND b = '2023-01-02'", 2),
        ("a = NULL AND b = 'x'", 0),
        ("a = 1 OR b = 'x'", 4),
    ] {
        let text = format!("SELECT n FROM v WHERE {condition}");
        assert_eq!(selected(&*view, &text).unwrap().len(), expected, "{condition}");
    }
}

#[test]
fn closed_windows_of_a_view_stay_for_a_while() {
    let text = "SELECT car, COUNT(DISTINCT line) AS lines FROM TUMBLE(rides, INTERVAL 10 SECONDS) GROUP BY car WITH (GRACE = INTERVAL 0 SECONDS, KEEP = INTERVAL 1 MINUTE)";
    let (mut operator, mut states) = (view(text), BTreeMap::new());
    let cars: Vec<String> = (0..150).map(|car| format!(r#"{{"car": {car}, "line": "U2"}}"#)).collect();
    let cars: Vec<Bytes> = cars.iter().map(|json| object(json)).collect();
    let mut counts = Vec::new();
    for time in [5_000, 10_000, 10_000, 15_000, 20_000, 20_000, 69_999, 70_000, 70_000, 80_000] {
        let rows = if time % 10_000 == 5_000 { &cars[..] } else { &[] };
        let step = operator.step(&[batch_at(time, rows)], time).unwrap();
        assert_eq!(step.results, []);
        change(&mut states, step);
        let all = selected(&*operator, "SELECT * FROM v").unwrap();
        assert!(all.iter().all(|row| row.contains(" lines=1 window_start=1970-01-01T00:00:")), "{all:?}");
        let one = selected(&*operator, "SELECT window_end FROM v WHERE car = 7").unwrap();
        assert_eq!(selected(&*restarted(view(text), &*operator, &states), "SELECT * FROM v").unwrap(), all);
        counts.push((all.len(), one.len()));
    }
    let (one, both) = ((150, 1), (300, 2));
    // Windows are evicted in the order in which they closed.
    assert_eq!(counts[..7], [one, one, one, both, both, both, both]);
    assert!(counts[7].0 < 300 && counts[9].0 < 150, "{counts:?}");
    while let Some(due) = operator.due_ms() {
        assert_eq!(due, 80_000);
        change(&mut states, operator.step(&[], due).unwrap());
    }
    assert_eq!(selected(&*operator, "SELECT * FROM v").unwrap(), [""; 0]);
    assert!(states.keys().all(|key| key[0] < 2), "{states:?}");
}

#[test]
fn a_view_without_group_by_has_one_row_before_any_input() {
    let text = "SELECT COUNT(*) AS n, SUM(delay) AS sum FROM rides";
    let mut total = view(text);
    assert_eq!(selected(&*total, "SELECT * FROM v").unwrap(), [" n=0 sum=NULL"]);
    results(&mut *total, &RIDES);
    assert_eq!(selected(&*total, "SELECT * FROM v").unwrap(), [" n=4 sum=3"]);
    for other in [" HAVING COUNT(*) > 0", " GROUP BY line"] {
        assert_eq!(selected(&*view(&format!("{text}{other}")), "SELECT * FROM v").unwrap(), [""; 0]);
    }
}

#[test]
fn select_distinct_emits_each_row_once() {
    let (text, mut states) = ("SELECT DISTINCT line FROM rides EMIT CHANGES", States::new());
    let mut first = operator(text);
    let initial = step(&mut *first, &RIDES[..1]);
    assert_eq!(initial.results.iter().map(plain).collect::<Vec<_>>(), ["U2: line=U2"]);
    change(&mut states, initial);
    let mut second = restarted(operator(text), &*first, &states);
    assert_eq!(results(&mut *second, &RIDES), ["U3: line=U3"]);
    assert_eq!(results(&mut *second, &RIDES), [""; 0]);
}

#[test]
fn late_rows_cannot_move_a_session_of_a_view_to_the_start_of_a_closed_one() {
    const START_MS: u64 = 1_700_000_000_000;
    let text = "CREATE VIEW v AS SELECT COUNT(*) AS n FROM SESSION(s, at, INTERVAL 10 SECOND) GROUP BY k \
                WITH (GRACE = INTERVAL 0 SECOND)";
    let Ok(Action::CreateQuery(QueryCreation { query, .. })) = parsed(text) else { panic!("{text}") };
    let mut view = planned(&query).unwrap();
    view.observe_shards(&[ShardProgress { shard: batch(&[]).shard, has_backlog: false }]);
    let mut reasons = |seconds: &[u64]| {
        let row = |second: &u64| object(&format!(r#"{{"k": 1, "at": {}}}"#, START_MS + second * 1000));
        let (records, now): (Vec<Bytes>, _) = (seconds.iter().map(row).collect(), START_MS + 25_000);
        let step = view.step(&[batch_at(now, &records)], now).unwrap();
        step.dropped.iter().map(|error| error.reason).collect::<Vec<_>>()
    };
    assert_eq!(reasons(&[0, 25, 25]), [""; 0]);
    assert_eq!(reasons(&[16, 8, 0]), ["late", "late"]);
    let Ok(Action::Select { query, .. }) = parsed("SELECT n FROM v ORDER BY n") else { panic!() };
    let rows = view.select(&query).unwrap();
    assert_eq!(rows.iter().map(|row| field_values(row).trim().to_owned()).collect::<Vec<_>>(), ["1", "3"]);
}
