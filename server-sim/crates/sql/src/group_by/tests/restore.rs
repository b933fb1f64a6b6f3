//! Tests of restoring state into a replacement statement, and from earlier releases.

use crate::testing::*;
use bytes::Bytes;
use hstream_query::engine::{Operator, SqlError};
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
fn groups_that_get_a_time_to_live_have_it_from_then_on() {
    let text = "SELECT COUNT(*) AS n FROM rides GROUP BY line";
    let mut states = States::new();
    step(&mut *operator(text), &mut states, &RIDES);
    let mut operator = replaced(&format!("{text} WITH (TTL = INTERVAL 1 DAY)"), &mut states);
    assert_eq!(step(&mut *operator, &mut states, &RIDES[..1]), ["U2: n=3"]);
    assert_eq!(operator.due_ms(), Some(NOW + 86_400_000));
    assert_eq!(step(&mut *operator, &mut states, &RIDES[1..2]), ["U3: n=2"]);
}

#[test]
fn another_statement_goes_on_with_the_aggregates_that_it_shares() {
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
fn with_another_grouping_all_begins_anew() {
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

/// Returns each query with its stored states and its results for a second pass over the same rows.
fn stored() -> String {
    let hex = |bytes: &Bytes| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let mut text = String::new();
    for query in QUERIES {
        let (mut operator, mut states) = (operator(query), States::new());
        step(&mut *operator, &mut states, &RIDES);
        writeln!(text, "{query}").unwrap();
        states.iter().for_each(|(key, state)| writeln!(text, "{}={}", hex(key), hex(state)).unwrap());
        step(&mut *operator, &mut states, &RIDES)
            .iter()
            .for_each(|result| writeln!(text, "> {result}").unwrap());
    }
    text
}

/// The state formats of all releases, oldest first.
const FORMATS: [&str; 1] = [include_str!("format-1.txt")];

#[test]
fn states_are_written_as_this_release_does() {
    // To change the format, add a file and keep the others: queries must resume from the state of earlier releases.
    assert_eq!(stored(), FORMATS[FORMATS.len() - 1]);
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
    let expected = "Codegen exception: a stored state of this query cannot be read: perhaps a later release has written it";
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
