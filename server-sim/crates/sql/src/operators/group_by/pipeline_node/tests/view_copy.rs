//! A copy of a view emits the rows that a read of the view returns.

use super::harness::{SHARD, sorted};
use super::*;
use crate::Sql;
use crate::testing::{States, batch_at, change, object, plain_members};
use hstream_query::Engine;
use hstream_query::engine::Operator;
use hstream_testkit::sample::{seeded, some_or_all};
use proptest::collection::vec;
use proptest::prelude::*;

/// Steps are at multiples of this. They never fall within the 1/64 by which a TTL or an eviction may be late.
const TICK_MS: i64 = 300;

const VIEWS: [&str; 10] = [
    "SELECT k, SUM(x) AS x, 6 / MIN(x) AS y FROM s GROUP BY k HAVING SUM(x) > 0",
    "SELECT k, COUNT(DISTINCT x) AS n FROM s GROUP BY k WITH (TTL = INTERVAL 1 SECOND)",
    "SELECT COUNT(*) AS n, MAX(x) AS x FROM s WITH (TTL = INTERVAL 1 SECOND)",
    "SELECT COUNT(*) AS n FROM s HAVING COUNT(*) % 2 = 0",
    "SELECT k, SUM(x) AS x FROM TUMBLE(s, INTERVAL 1 SECOND) GROUP BY k HAVING SUM(x) > 0 WITH (GRACE = INTERVAL 0 SECOND, KEEP = INTERVAL 4 SECOND)",
    "SELECT k, COUNT(DISTINCT x) AS n FROM HOP(s, INTERVAL 2 SECOND, INTERVAL 1 SECOND) GROUP BY k EMIT FINAL WITH (GRACE = INTERVAL 1 SECOND, KEEP = INTERVAL 4 SECOND)",
    "SELECT k, COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 SECOND) GROUP BY k WITH (GRACE = INTERVAL 0 SECOND, KEEP = INTERVAL 0 SECOND)",
    "SELECT k, COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 SECOND) GROUP BY k WITH (KEEP = INTERVAL 1 SECOND)",
    "SELECT k % 150 AS j, COUNT(*) AS n FROM SESSION(s, at, INTERVAL 1 SECOND) GROUP BY j WITH (KEEP = INTERVAL 1 SECOND)",
    "SELECT k % 150 AS j, COUNT(*) AS n FROM SESSION(s, at, INTERVAL 1 SECOND) GROUP BY j WITH (GRACE = INTERVAL 2 SECOND, KEEP = INTERVAL 4 SECOND)",
];

fn run(view: &mut dyn Operator, states: &mut States, now: i64, rows: &[String]) {
    let (now, records): (u64, Vec<_>) = (now as u64, rows.iter().map(|row| object(row)).collect());
    view.observe_shards(&[SHARD]);
    change(states, view.step(&[batch_at(now, &records)], now).unwrap());
    while view.due_ms().is_some_and(|due| due <= now) {
        change(states, view.step(&[], now).unwrap());
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: some_or_all(16, 256), ..seeded() })]

    #[test]
    fn a_copy_follows_the_view(
        text in proptest::sample::select(&VIEWS[..]),
        dialect in proptest::sample::select(&[Dialect::FIRST, Dialect::STANDARD][..]),
        copied_at in 0..6usize,
        steps in vec((prop_oneof![4 => 0..5i64, 1 => 0..30i64], vec((0..400i64, -2..4i64, 0..2900i64), 0..250), any::<bool>()), 6..14),
    ) {
        let mut view = Sql.plan(&query(text, true), &Context::new(dialect)).unwrap();
        let mut copy = grouped_in(text, settings(Role::ViewCopy), Mode::Continuous, dialect);
        let (mut now, mut states) = (1_700_000_000_000, States::new());
        for (index, (pause, rows, restarts)) in steps.into_iter().enumerate() {
            if index == copied_at {
                copy.restore(states.clone());
                copy.emit_current();
            }
            now += pause * TICK_MS;
            let rows = rows.iter().filter(|_| pause % 4 < 3);
            let rows: Vec<String> = rows.map(|(k, x, lag)| format!(r#"{{"k": {k}, "x": {x}, "at": {}}}"#, now - lag)).collect();
            run(&mut *view, &mut states, now, &rows);
            if index < copied_at {
                continue;
            }
            copy.append(now, &rows);
            if restarts {
                copy.restart();
            }
            let read = view.select(&query("SELECT * FROM s", false)).unwrap();
            let expected = sorted(read.iter().map(|row| plain_members(row)));
            prop_assert_eq!(&copy.current(), &expected);
            prop_assert_eq!(&copy.read("SELECT * FROM s"), &expected);
            prop_assert!(copy.errors.iter().all(|(reason, _)| *reason == "late"), "{:?}", copy.errors);
        }
    }
}
