//! Joins of windowed results, one of whose sources is idle.

use crate::testing::{object, operator, values};
use hstream_query::engine::{Operator, Rows, ShardProgress};

/// 2026-01-05 10:00:00 UTC
const START: u64 = 1_767_607_200_000;
const SECOND: u64 = 1000;
const YEAR: u64 = 365 * 86_400 * SECOND;

/// A query that runs a step only if it has records or asks for one, as in the runtime.
struct Conversion {
    operator: Box<dyn Operator>,
    results: Vec<String>,
}

impl Conversion {
    fn new(options: &str) -> Conversion {
        let counts =
            |name| format!("(SELECT COUNT(*) AS n FROM TUMBLE({name}, at, INTERVAL 10 SECOND)) {name}");
        let mut operator = operator(&format!(
            "SELECT a.n AS x, b.n AS y FROM {} LEFT JOIN {} ON a.window_end = b.window_end
             EMIT CHANGES WITH (GRACE = INTERVAL 1 SECOND{options})",
            counts("a"),
            counts("b")
        ));
        operator.observe_shards(&[1, 2].map(|shard| ShardProgress { shard, has_backlog: false }));
        let mut query = Conversion { operator, results: Vec::new() };
        query.step(&[], START);
        query
    }

    fn step(&mut self, mut batches: &[Rows<'_>], now: u64) {
        loop {
            let step = self.operator.step(std::mem::take(&mut batches), now).unwrap();
            assert_eq!(step.dropped, []);
            self.results.extend(step.results.iter().map(|result| values(result).trim().to_owned()));
            if !self.operator.is_busy() {
                return;
            }
        }
    }

    fn append(&mut self, source: usize, time_ms: u64, event_times: &[u64]) {
        let records: Vec<_> = event_times.iter().map(|at| object(&format!(r#"{{"at": {at}}}"#))).collect();
        let rows =
            Rows { source, shard: source as u64 + 1, lsn: time_ms, time_ms, first: 0, records: &records };
        self.step(&[rows], time_ms);
    }

    /// Runs the steps that are due until `end`. The query must then stop asking for steps.
    fn wait_until(&mut self, end: u64) {
        while let Some(due) = self.operator.due_ms() {
            assert!(due <= end, "a step is due {} ms after the start", due - START);
            self.step(&[], due);
        }
    }
}

#[test]
fn an_idle_timeout_emits_the_windows_after_the_last_row_of_one_side() {
    let (mut query, old) = (Conversion::new(", IDLE_TIMEOUT = INTERVAL 5 SECOND"), START - YEAR);
    query.append(0, START + 1, &[old, old + 30 * SECOND, old + 31 * SECOND]);
    query.append(1, START + 2, &[old]);
    assert_eq!(query.results, [""; 0]);
    query.wait_until(START + 10 * SECOND);
    assert_eq!(query.results, ["1 1", "2 NULL"]);

    // A later import continues after those windows.
    query.append(1, START + 20 * SECOND, &[old + 40 * SECOND]);
    query.append(0, START + 21 * SECOND, &[old + 40 * SECOND]);
    query.wait_until(START + 30 * SECOND);
    assert_eq!(query.results, ["1 1", "2 NULL", "1 1"]);
}

#[test]
fn a_source_without_rows_does_not_block_live_results() {
    let mut query = Conversion::new("");
    query.append(0, START + SECOND, &[START, START + SECOND]);
    query.wait_until(START + 70 * SECOND);
    assert_eq!(query.results, ["2 NULL"]);
}

#[test]
fn old_results_wait_for_a_source_that_is_loaded_later() {
    let (mut query, old) = (Conversion::new(""), START - YEAR);
    let times = [old, old + 30 * SECOND, old + 31 * SECOND];
    query.append(0, START + 1, &times);
    query.step(&[], START + 100 * SECOND);
    query.append(1, START + 3600 * SECOND, &times);
    query.step(&[], START + 3700 * SECOND);
    assert_eq!(query.results, ["1 1"]);
}
