//! Tests of restoring state into a replacement statement, and from earlier releases.

use super::simulation::{DAY, HOUR, MINUTE, OLD, START, Simulation, bound, row};
use crate::operators::group_by::keeps_groups;
use crate::operators::group_by::state_schema::{CHANGED_AT, CLOSED_AT, states};
use crate::state::state_codec::{signed, write_signed};
use crate::testing::*;
use bytes::Bytes;
use hstream_query::engine::{Dialect, Operator, SqlError};
use proptest::prelude::*;
use std::fmt::Write as _;

/// Runs a step with these rows, updates `states` and returns the results.
fn step(operator: &mut dyn Operator, states: &mut States, records: &[&str]) -> Vec<String> {
    let records: Vec<Bytes> = records.iter().map(|json| object(json)).collect();
    let step = operator.step(&[batch(&records)], NOW).unwrap();
    let results = step.results.iter().map(plain).collect();
    change(states, step);
    results
}

/// Starts the next run of a query and deletes the state entries that it rejects.
fn replaced(text: &str, states: &mut States) -> Box<dyn Operator> {
    let mut operator = operator(text);
    states.retain(|key, state| operator.restore(key, state).unwrap());
    operator
}

const NOW: u64 = 1_700_000_000_123;
const RIDES: [&str; 3] = [
    r#"{"line": "U2", "car": 7, "delay": 4, "at": "2023-11-14T22:13:00Z"}"#,
    r#"{"line": "U3", "car": null, "delay": -2.5, "at": "2023-11-14T22:13:10Z"}"#,
    r#"{"line": "U2", "car": 7.5, "delay": 1, "at": "2023-11-14T22:13:19Z"}"#,
];

#[test]
fn added_ttl_starts_when_the_statement_is_replaced() {
    let text = "SELECT COUNT(*) AS n FROM rides GROUP BY line";
    let mut states = States::new();
    step(&mut *operator(text), &mut states, &RIDES);
    let mut operator = replaced(&format!("{text} WITH (TTL = INTERVAL 1 DAY)"), &mut states);
    assert_eq!(step(&mut *operator, &mut states, &RIDES[..1]), ["U2: n=3"]);
    assert_eq!(operator.due_ms(), Some(NOW + 86_400_000));
    assert_eq!(step(&mut *operator, &mut states, &RIDES[1..2]), ["U3: n=2"]);
}

#[test]
fn replacement_keeps_the_state_of_shared_aggregates() {
    let mut states = States::new();
    let mut first = operator("SELECT line, SUM(delay) AS sum, COUNT(*) AS n FROM rides GROUP BY line");
    step(&mut *first, &mut states, &RIDES);

    let text = "SELECT TO_LOWER(line) AS line, count( * ) AS n, MAX(delay) AS top FROM rides WHERE delay > 0 GROUP BY line";
    let mut second = replaced(text, &mut states);
    assert_eq!(step(&mut *second, &mut states, &RIDES[..1]), ["U2: line=u2 n=3 top=4"]);

    // An aggregate that the previous query dropped starts from scratch.
    let mut third = replaced(
        "SELECT SUM(delay) AS sum, COUNT(*) AS n, MAX(delay) AS top FROM rides GROUP BY line",
        &mut states,
    );
    assert_eq!(step(&mut *third, &mut states, &RIDES), ["U2: sum=5 n=5 top=4", "U3: sum=-2.5 n=2 top=-2.5"]);
}

#[test]
fn changed_grouping_resets_the_state() {
    let mut states = States::new();
    step(&mut *operator("SELECT COUNT(*) AS n FROM rides GROUP BY line"), &mut states, &RIDES);
    for (text, expected) in [
        ("SELECT COUNT(*) AS n FROM rides GROUP BY TO_STR(line)", "U2: n=1"),
        (
            "SELECT COUNT(*) AS n FROM SESSION(rides, INTERVAL 1 DAY) GROUP BY TO_STR(line)",
            "U2: n=1 window_start=2023-11-14T22:13:20.123Z window_end=2023-11-14T22:13:20.123Z",
        ),
        ("SELECT COUNT(*) AS n FROM rides GROUP BY line", "U2: n=1"),
        ("SELECT COUNT(*) AS n FROM rides GROUP BY line WITH (TTL = INTERVAL 1 DAY)", "U2: n=2"),
        ("SELECT COUNT(*) AS n FROM rides GROUP BY line", "U2: n=3"),
        ("SELECT line FROM rides", "k: line=U2"),
        ("SELECT COUNT(*) AS n FROM rides GROUP BY line", "U2: n=1"),
    ] {
        assert_eq!(step(&mut *replaced(text, &mut states), &mut states, &RIDES[..1]), [expected], "{text}");
    }
}

/// Queries that cover every key and state encoding.
const QUERIES: [&str; 5] = [
    "SELECT COUNT(*) AS n, COUNT(DISTINCT car) AS cars, SUM(delay) AS sum, AVG(delay) AS mean, MIN(at) AS first, MAX(delay) AS top, TOPK(delay, 2) AS most, TOPKDISTINCT(line, 2) AS lines FROM rides GROUP BY line, car",
    "SELECT SUM(delay) AS sum FROM HOP(rides, at, INTERVAL 20 SECONDS, INTERVAL 10 SECONDS) GROUP BY line",
    "SELECT COUNT(*) AS n FROM SESSION(rides, at, INTERVAL 15 SECONDS) GROUP BY line",
    "SELECT COUNT(*) AS n FROM rides WITH (TTL = INTERVAL 1 DAY)",
    "SELECT line FROM rides GROUP BY line",
];

/// Queries that only format 2 can store.
const STANDARD_QUERIES: [&str; 2] = [
    "SELECT ARRAY_LENGTH(ARRAY_AGG(REPEAT(line, 200))) AS n, SUM(delay::DECIMAL(9, 2)) AS sum FROM rides",
    "SELECT COUNT(*) AS n FROM TUMBLE(rides, at, INTERVAL 1 MONTH) GROUP BY line WITH (TIME_ZONE = 'Europe/Berlin')",
];

/// Returns each query with its stored states and its results for a second pass over the same rows.
fn stored(queries: &[&str], dialect: Dialect) -> String {
    let hex = |bytes: &Bytes| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let mut text = String::new();
    for query in queries {
        let (mut operator, mut states) = (Simulation::in_dialect(query, 1, dialect).operator, States::new());
        operator.wall_clock = || 0;
        step(&mut operator, &mut states, &RIDES);
        writeln!(text, "{query}").unwrap();
        states.iter().for_each(|(key, state)| writeln!(text, "{}={}", hex(key), hex(state)).unwrap());
        step(&mut operator, &mut states, &RIDES)
            .iter()
            .for_each(|result| writeln!(text, "> {result}").unwrap());
    }
    text
}

/// The state formats of all releases, oldest first.
const FORMATS: [&str; 2] = [include_str!("format-1.txt"), include_str!("format-2.txt")];

#[test]
fn stored_states_match_the_current_format() {
    // To change the format, add a file and keep the others: queries must resume from the state of earlier releases.
    let stored = stored(&[&QUERIES[..], &STANDARD_QUERIES].concat(), Dialect::STANDARD);
    assert_eq!(stored, FORMATS[FORMATS.len() - 1]);
}

#[test]
fn the_first_dialect_writes_format_1() {
    // Only the time entry differs.
    let without_time = |text: &'_ str| {
        text.lines()
            .map(|line| if line.starts_with("0101=") { "0101" } else { line }.to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(without_time(&stored(&QUERIES, Dialect::FIRST)), without_time(FORMATS[0]));
}

/// Checks the state as release 0.6 Views reads it, and removes what that release would not write back.
fn pass_through_first_release(stored: &mut States) {
    for (key, state) in stored {
        let mut kept = Vec::new();
        match key[..] {
            [0] => assert_eq!(state[0], 1),
            [1, 1] => {
                let mut rest = &state[..];
                (0..2).for_each(|_| write_signed(&mut kept, signed(&mut rest).unwrap()));
                *state = kept.into();
            }
            [2, 1, ..] => {
                for (number, part) in states(state).map(Option::unwrap) {
                    if ![CHANGED_AT, CLOSED_AT].contains(&number) {
                        // The format bytes of that release.
                        assert!(number == 0 || [1, 2].contains(&part[0]), "{part:?}");
                        crate::operators::group_by::state_schema::write_state(&mut kept, number, |out| {
                            out.extend(part)
                        });
                    }
                }
                *state = kept.into();
            }
            _ => panic!("release 0.6 Views refuses the key {key:?}"),
        }
    }
}

#[test]
fn a_view_in_the_first_dialect_can_move_between_releases() {
    for window in ["TUMBLE(s, at, INTERVAL 1 MINUTE)", "SESSION(s, at, INTERVAL 1 SECOND)"] {
        let text = format!("VIEW SELECT COUNT(DISTINCT at) AS n FROM {window} GROUP BY k");
        // The grace period closes the first window, as that release does in every view.
        let mut view =
            Simulation::in_dialect(&format!("{text} WITH (GRACE = INTERVAL 1 MINUTE)"), 1, Dialect::FIRST);
        view.insert(
            0,
            &(0..500).map(|ms| OLD + ms).chain((0..300).map(|ms| OLD + HOUR + ms)).collect::<Vec<_>>(),
        );
        pass_through_first_release(&mut view.states);
        view.replace(&text, Dialect::FIRST);
        view.insert(0, &[OLD + 600, OLD + 2 * HOUR, OLD + 2 * HOUR + 1, OLD + HOUR + 600]);
        assert_eq!(view.select("SELECT n FROM s"), [" 2", " 301", " 500"]);
        assert_eq!(view.dropped, ["late"]);
        pass_through_first_release(&mut view.states);
        // Windows without a stored time are kept from the first step on, however often the query restarts.
        view.replace(&text, Dialect::STANDARD);
        view.wait(DAY - HOUR);
        view.replace(&text, Dialect::STANDARD);
        view.wait(MINUTE);
        assert_eq!(view.rows().len(), 3);
        view.wait(2 * HOUR);
        assert_eq!(view.rows().len(), 0);
    }
}

#[test]
fn a_live_window_of_the_first_release_closes_without_further_rows() {
    let text = "SELECT COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 MINUTE) GROUP BY k EMIT FINAL";
    let mut query = Simulation::in_dialect(text, 2, Dialect::FIRST);
    query.insert(0, &[START]);
    pass_through_first_release(&mut query.states);
    query.replace(text, Dialect::FIRST);
    query.wait(2 * MINUTE);
    assert_eq!(query.results.len(), 0);
    query.wait(MINUTE);
    assert_eq!(query.results.len(), 1);
}

#[test]
fn groups_and_aggregates_are_identified_regardless_of_spelling() {
    let old = "VIEW SELECT COUNT(*) AS n, SUM(k) AS sum FROM TUMBLE(s, at, INTERVAL 7 DAY) GROUP BY k, k + 1, IFNULL(x, 'a,b')";
    let new = |window: &str, by: &str, options: &str| {
        format!(
            "VIEW SELECT count(1) AS n, SUM(\"k\") AS sum FROM TUMBLE(s, {window}) GROUP BY {by} {options}"
        )
    };
    let (days, by) = ("at, INTERVAL 7 DAY", "\"k\", (\"k\" + 1), ifnull(s.x, 'a,b')");
    for (new, keeps) in [
        (new(days, by, ""), true),
        (new("\"at\", INTERVAL 168 HOUR", by, "WITH (TIME_ZONE = 'utc', OFFSET = INTERVAL 7 DAY)"), true),
        (new("at, INTERVAL 1 WEEK", by, "WITH (OFFSET = INTERVAL 3 DAY)"), true),
        (new("at, INTERVAL 1 WEEK", by, ""), false),
        (new("INTERVAL 7 DAY", by, ""), false),
        (new(days, by, "WITH (TIME_ZONE = 'Europe/Berlin')"), false),
        (new(days, "k, k + 2, IFNULL(x, 'a,b')", ""), false),
    ] {
        for dialect in [Dialect::FIRST, Dialect::STANDARD] {
            assert_eq!(keeps_groups(&bound(old, dialect), &bound(&new, Dialect::STANDARD)), keeps, "{new}");
            let mut view = Simulation::in_dialect(old, 1, dialect);
            view.append(0, [row(OLD, 5), row(OLD, 5)]);
            view.catch_up();
            view.replace(&new, Dialect::STANDARD);
            view.read(0, 0);
            view.restart();
            assert_eq!(view.select("SELECT n, sum FROM s"), [" 2 10"][..usize::from(keeps)], "{new}");
        }
    }
}

#[test]
fn pages_are_restored_and_deleted_with_their_groups_and_aggregates() {
    let pages = |view: &Simulation| view.states.keys().filter(|key| key[0] == 1 && key.len() > 2).count();
    let text = |aggregate: &str| {
        format!(
            "VIEW SELECT {aggregate} AS n FROM SESSION(s, at, INTERVAL 1 MINUTE) GROUP BY k WITH (GRACE = INTERVAL 1 HOUR)"
        )
    };
    let mut view = Simulation::new(&text("COUNT(DISTINCT at)"), 1);
    let rows = |first: i64| (first..first + 1000).collect::<Vec<_>>();
    view.insert(0, &rows(OLD));
    view.insert(0, &rows(OLD + 2 * MINUTE));
    view.restart();
    view.insert(0, &[OLD + MINUTE + 500]);
    view.restart();
    view.insert(0, &rows(OLD + 500));
    assert!(pages(&view) > 0);
    view.insert(0, &[OLD + DAY, OLD + DAY]);
    view.restart();
    assert_eq!(
        (view.select("SELECT n FROM s"), pages(&view)),
        (vec![" 1".to_owned(), " 2501".to_owned()], 0)
    );
    view.insert(0, &rows(OLD + DAY));
    assert!(pages(&view) > 0);
    view.replace(&text("COUNT(*)"), Dialect::STANDARD);
    assert_eq!(pages(&view), 0);
}

#[test]
fn states_of_earlier_releases_are_read() {
    let bytes = |hex: &str| -> Bytes {
        let digits = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (0..hex.len()).step_by(2).map(digits).collect()
    };
    for format in FORMATS {
        let mut lines = format.lines().peekable();
        while let Some(query) = lines.next() {
            let (mut states, mut expected) = (States::new(), Vec::new());
            while let Some(line) = lines.next_if(|line| !line.starts_with("SELECT")) {
                match line.strip_prefix("> ") {
                    Some(result) => expected.push(result),
                    None => {
                        let (key, state) = line.split_once('=').unwrap();
                        states.insert(bytes(key), bytes(state));
                    }
                }
            }
            let count = states.len();
            let mut operator = replaced(query, &mut states);
            assert_eq!(states.len(), count, "{query}");
            assert_eq!(step(&mut *operator, &mut states, &RIDES), expected, "{query}");
        }
    }
}

#[test]
fn states_of_a_later_release_are_refused() {
    let mut states = States::new();
    step(&mut *operator(QUERIES[3]), &mut states, &RIDES);
    let (schema, group) = (states.pop_first().unwrap(), states.pop_last().unwrap());
    let refused = |result: Result<bool, SqlError>| result.unwrap_err().to_string();
    let expected = "State exception: a stored state of this query cannot be read: perhaps a later release has written it";
    let mut operator = operator(QUERIES[3]);
    // A group cannot be decoded without the schema.
    assert_eq!(refused(operator.restore(&group.0, &group.1)), expected);
    assert_eq!(refused(operator.restore(&schema.0, b"\x09")), expected);
    assert_eq!(operator.restore(&schema.0, &schema.1), Ok(true));
    let mut later = group.1.to_vec();
    // The format byte of COUNT, after the group's time and the state's number and length.
    let form = later.len() - 2;
    later[form] += 1;
    assert_eq!(refused(operator.restore(&group.0, &later)), expected);
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn damaged_states_never_panic(place: u16, byte: u8, cut: bool, query in prop::sample::select(QUERIES.to_vec())) {
        let mut states = States::new();
        step(&mut *operator(query), &mut states, &RIDES);
        let mut operator = operator(query);
        for (key, state) in &states {
            let mut damaged = [&key[..], &state[..]].concat();
            let place = usize::from(place) % damaged.len();
            damaged[place] = byte;
            if cut {
                damaged.truncate(place.max(key.len()));
            }
            let (damaged_key, damaged_state) = damaged.split_at(key.len());
            let _ = operator.restore(damaged_key, damaged_state);
            let _ = operator.restore(key, state);
        }
        let _ = step(&mut *operator, &mut states, &RIDES);
    }
}
