//! Tests of the limits on memory, on the size of a step, and on the work per row.

use super::simulation::*;
use hstream_query::engine::{Dialect, Operator as _};
use std::ops::Range;

const LIMIT: usize = 64 << 10;

fn limited(text: &str) -> Simulation {
    let mut query = Simulation::new(text, 1);
    query.operator.max_held_bytes = LIMIT;
    query
}

fn append_keys(query: &mut Simulation, keys: Range<i64>) {
    query.append(0, keys.map(|key| row(OLD + key * MINUTE, key)));
}

/// Adds groups until a step fails. Returns the error, with the batch of that step unread.
fn fill(query: &mut Simulation) -> String {
    for first in (0..10_000).step_by(10) {
        append_keys(query, first..first + 10);
        if let Err(error) = query.try_read(0, 1) {
            append_keys(query, first..first + 10);
            return error;
        }
    }
    panic!("the limit was not reached");
}

#[test]
fn the_advice_at_the_memory_limit_helps() {
    for (text, advice, option) in [
        ("VIEW SELECT k, COUNT(*) FROM s GROUP BY k", "WITH (TTL = …)", "TTL"),
        (
            "VIEW SELECT k, COUNT(*) FROM TUMBLE(s, at, INTERVAL 1 MINUTE) GROUP BY k",
            "WITH (KEEP = …)",
            "KEEP",
        ),
        (
            "VIEW SELECT k, COUNT(*) FROM SESSION(s, at, INTERVAL 1 MINUTE) GROUP BY k",
            "WITH (KEEP = …)",
            "KEEP",
        ),
    ] {
        let mut view = limited(text);
        let error = fill(&mut view);
        assert!(
            error.starts_with("the groups of this query take more than 65536 bytes")
                && error.contains(advice)
        );
        // A backlog keeps the append-time watermark in the past.
        (1000..1200).for_each(|first| append_keys(&mut view, first * 10..first * 10 + 10));
        view.sleep(4 * MINUTE);
        view.replace(&format!("{text} WITH ({option} = INTERVAL 10 SECONDS)"), Dialect::STANDARD);
        let groups = view.operator.table.len();
        for _ in 0..30 {
            view.read(0, 1);
        }
        assert!(view.operator.used_bytes() <= LIMIT, "{text}");
        assert!(view.rows().len() <= groups + 10, "{text}");
        assert_eq!(view.dropped.contains(&"expired at the memory limit"), option == "TTL");
    }
}

#[test]
fn a_step_of_the_suggested_size_has_bounded_results() {
    let mut query =
        Simulation::new("SELECT k, COUNT(*) FROM HOP(s, INTERVAL 1 HOUR, INTERVAL 1 MINUTE) GROUP BY k", 1);
    assert!((1000..10_000).contains(&query.operator.max_step_rows()));
    query.operator.max_held_bytes = 16 << 20;
    let rows = query.operator.max_step_rows();
    let records: Vec<_> = (0..rows as i64).map(|key| crate::testing::object(&row(0, key))).collect();
    let step = query.operator.step(&[crate::testing::batch(&records)], 0).unwrap();
    assert_eq!(step.results.len(), rows * 60);
    assert!(step.results.iter().map(|result| result.record.len()).sum::<usize>() <= 512 << 10);
    let plain = Simulation::new("SELECT k, COUNT(*) FROM TUMBLE(s, INTERVAL 1 DAY) GROUP BY k", 1);
    assert!(plain.operator.max_step_rows() > 64 << 10);
}

#[test]
fn large_final_results_are_spread_over_steps() {
    let mut query =
        Simulation::new("SELECT k, MAX(text) FROM TUMBLE(s, INTERVAL 1 MINUTE) GROUP BY k EMIT FINAL", 1);
    query.operator.max_held_bytes = 2 << 20;
    query.append(0, (0..300).map(|key| format!(r#"{{"k": {key}, "text": "{}"}}"#, "x".repeat(1000))));
    query.sleep(HOUR);
    query.read(0, 1);
    assert_eq!(query.results.len(), 128);
    query.restart();
    query.wait(0);
    query.results.sort();
    query.results.dedup();
    assert_eq!((query.results.len(), query.operator.table.len()), (300, 0));
}

#[test]
fn many_sessions_of_one_key_are_found_and_merged() {
    // A scan per row would take minutes.
    let count = 30_000;
    let mut view =
        Simulation::new("VIEW SELECT COUNT(*) AS n FROM SESSION(s, at, INTERVAL 10 SECONDS) GROUP BY k", 1);
    let scattered =
        |offset: i64| (0..count).map(move |index| row(OLD + index * 7919 % count * 20_000 + offset, 0));
    view.append(0, scattered(0));
    view.catch_up();
    assert_eq!(view.operator.table.len(), count as usize);
    view.append(0, scattered(10_000));
    view.catch_up();
    view.restart();
    assert_eq!(view.select("SELECT n FROM s"), [" 60000"]);
}
