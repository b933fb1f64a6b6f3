//! Joins from SQL text to results.

use super::START;
use crate::Sql;
use crate::testing::{self, States, change, field_values, object, operator, values};
use bytes::Bytes;
use hstream_query::Engine as _;
use hstream_query::engine::{
    Action, Context, Dialect, FiniteQuery, Operator, QueryCreation, Rows, ShardProgress, Source,
};
use std::collections::HashMap;

/// The source, the append time in seconds and the fields of a record. `@n` is the time `n` seconds after the start.
type Record = (usize, u64, &'static str);

fn ms(seconds: u64) -> u64 {
    START as u64 + seconds * 1000
}

fn encoded(json: &str) -> Bytes {
    let mut parts = json.split('@');
    let first = parts.next().unwrap().to_owned();
    object(&parts.fold(first, |text, part| {
        let (seconds, rest) = part.split_at(part.find([',', '}']).unwrap());
        format!("{text}{}{rest}", ms(seconds.parse().unwrap()))
    }))
}

fn encode_all(records: &[Record]) -> Vec<Bytes> {
    records.iter().map(|(_, _, json)| encoded(json)).collect()
}

fn batches<'a>(records: &[Record], encoded: &'a [Bytes]) -> Vec<Rows<'a>> {
    let batches =
        records.iter().zip(encoded.chunks(1)).zip(1..).map(|(((source, time, _), records), lsn)| Rows {
            source: *source,
            shard: *source as u64 + 1,
            lsn,
            time_ms: ms(*time),
            first: 0,
            records,
        });
    batches.collect()
}

/// Reads the records as stored ones. Sources that need no order are read one after the other.
fn finite(text: &str, batches: &[Rows<'_>], sources: &[usize]) -> Vec<String> {
    let Ok(Action::Select { query, .. }) = testing::parsed(&text.replace("EMIT CHANGES", ";")) else {
        panic!("{text}")
    };
    let mut query = Sql.plan_finite(&query, &Context::new(Dialect::STANDARD), 1 << 20).unwrap();
    let (ordered, mut results) = (query.ordered_sources(), Vec::new());
    let mut take = |query: &mut dyn FiniteQuery| {
        while let Some(page) = query.next_page(1 << 20).unwrap() {
            results.extend(page.iter().map(|row| field_values(row).trim().to_owned()));
        }
    };
    let alone = sources.iter().filter(|source| !ordered.contains(source)).map(|source| vec![*source]);
    for group in alone.chain([ordered.clone()]) {
        for batch in batches.iter().filter(|batch| group.contains(&batch.source)) {
            take(&mut *query);
            query.push(&[*batch], if group == ordered { batch.time_ms } else { 0 }).unwrap();
        }
        take(&mut *query);
        group.into_iter().for_each(|source| query.end_source(source));
    }
    take(&mut *query);
    assert!(query.is_finished() && query.failures().is_empty());
    results.sort();
    results
}

/// A query that restarts after every step.
struct Query<'a> {
    text: &'a str,
    sources: u64,
    states: States,
    results: Vec<String>,
}

impl Query<'_> {
    fn step(&mut self, batches: &[Rows<'_>], watermarks: [u64; 2]) {
        let mut operator = operator(self.text);
        self.states.iter().for_each(|(key, state)| assert!(operator.restore(key, state).unwrap()));
        let shards = (1..=self.sources).map(|shard| ShardProgress { shard, has_backlog: false });
        operator.observe_shards(&shards.collect::<Vec<_>>());
        self.run(&mut *operator, &[], watermarks[0]);
        self.run(&mut *operator, batches, watermarks[1]);
    }

    fn run(&mut self, operator: &mut dyn Operator, mut batches: &[Rows<'_>], watermark: u64) {
        loop {
            let step = operator.step(std::mem::take(&mut batches), watermark).unwrap();
            assert_eq!(step.dropped, []);
            self.results.extend(step.results.iter().map(|result| values(result).trim().to_owned()));
            change(&mut self.states, step);
            if !operator.is_busy() {
                return;
            }
        }
    }
}

/// Like [`check_continuous`], and asserts that a query over stored records has the same results.
#[track_caller]
fn check(text: &str, records: &[Record], expected: &[&str]) {
    check_continuous(text, records, expected);
    let encoded = encode_all(records);
    let mut sources: Vec<_> = (0..=records.iter().map(|record| record.0).max().unwrap()).collect();
    for _ in 0..2 {
        assert_eq!(finite(text, &batches(records, &encoded), &sources), expected, "in the order {sources:?}");
        sources.reverse();
    }
}

/// Asserts that the results are the same for all sizes of steps. The query then runs for a day without records.
#[track_caller]
fn check_continuous(text: &str, records: &[Record], expected: &[&str]) {
    let encoded = encode_all(records);
    let batches = batches(records, &encoded);
    let sources = batches.iter().map(|batch| batch.shard).max().unwrap();
    for size in [1, 2, 3, batches.len()] {
        let (mut query, mut now) =
            (Query { text, sources, states: States::new(), results: Vec::new() }, ms(0));
        for batches in batches.chunks(size) {
            let before = std::mem::replace(&mut now, batches[batches.len() - 1].time_ms);
            query.step(batches, [before, now]);
        }
        query.step(&[], [now, now + 86_400_000]);
        query.results.sort();
        assert_eq!(query.results, expected, "steps of {size}");
    }
}

#[test]
fn two_streams_join_within_an_interval() {
    let records = [
        (0, 1, r#"{"k":1,"x":"a1"}"#),
        (0, 2, r#"{"k":2,"x":"a2"}"#),
        (0, 3, r#"{"x":"a3"}"#),
        (1, 11, r#"{"k":1.0,"y":"b1"}"#),
        (1, 13, r#"{"k":2,"y":"b2"}"#),
        (0, 21, r#"{"k":1,"x":"a4"}"#),
    ];
    let text = |kind| {
        format!("SELECT a.x, b.y FROM a {kind} JOIN b ON a.k = b.k WITHIN (INTERVAL 10 SECOND) EMIT CHANGES")
    };
    check(&text("INNER"), &records, &["a1 b1", "a4 b1"]);
    check(&text("LEFT"), &records, &["a1 b1", "a2 NULL", "a3 NULL", "a4 b1"]);
    check(&text("RIGHT"), &records, &["NULL b2", "a1 b1", "a4 b1"]);
    check(&text("FULL"), &records, &["NULL b2", "a1 b1", "a2 NULL", "a3 NULL", "a4 b1"]);
}

#[test]
fn a_stream_joins_itself() {
    let records = [
        (0, 1, r#"{"k":1,"n":1,"at":@1}"#),
        (0, 2, r#"{"k":1,"n":2,"at":@2}"#),
        (0, 3, r#"{"k":2,"n":3,"at":@3}"#),
        (0, 20, r#"{"k":1,"n":4,"at":@7}"#),
    ];
    let text = "SELECT a.n AS x, b.n AS y FROM s a JOIN s b ON a.k = b.k";
    let within = format!("{text} WITHIN (INTERVAL 5 SECOND) EMIT CHANGES");
    check(&within, &records, &["1 1", "1 2", "2 1", "2 2", "3 3", "4 4"]);
    let after = format!("{text} AND b.at > a.at AND b.at <= a.at + INTERVAL 5 SECOND EMIT CHANGES");
    check(&after, &records, &["1 2", "2 4"]);
}

#[test]
fn three_streams_join_by_append_time_and_by_event_time() {
    let records = [
        (0, 1, r#"{"k":1,"x":"a1","at":@1}"#),
        (0, 2, r#"{"k":2,"x":"a2","at":@2}"#),
        (2, 3, r#"{"k":1,"z":"c1","at":@3}"#),
        (2, 300, r#"{"k":9,"z":"c2","at":@300}"#),
        (2, 301, r#"{"k":9,"z":"c3","at":@301}"#),
        (1, 500, r#"{"k":1,"y":"b1","at":@500}"#),
        (2, 600, r#"{"k":2,"z":"c4","at":@600}"#),
    ];
    check(
        "SELECT a.x, b.y, c.z FROM a LEFT JOIN b ON a.k = b.k WITHIN (INTERVAL 10 MINUTE)
         LEFT JOIN c ON a.k = c.k WITHIN (INTERVAL 1 MINUTE) EMIT CHANGES",
        &records,
        &["a1 b1 NULL", "a2 NULL c4"],
    );
    check(
        "SELECT a.x, b.y, c.z FROM a LEFT JOIN b ON a.k = b.k AND b.at BETWEEN a.at AND a.at + INTERVAL 10 MINUTE
         LEFT JOIN c ON a.k = c.k AND c.at BETWEEN a.at AND a.at + INTERVAL 1 MINUTE EMIT CHANGES",
        &records,
        &["a1 b1 c1", "a2 NULL NULL"],
    );
}

#[test]
fn a_row_without_a_match_is_not_late_in_the_next_join() {
    // One record of `a` has two partners. Its results advance the second join, while the first waits for another
    // record.
    let records = [
        (0, 900, r#"{"k":1,"x":"a1","at":@1}"#),
        (2, 901, r#"{"k":1,"z":"c1","at":@1}"#),
        (1, 902, r#"{"k":2,"at":@500}"#),
        (1, 903, r#"{"k":2,"at":@501}"#),
        (0, 904, r#"{"k":2,"x":"a2","at":@500}"#),
        (1, 905, r#"{"k":2,"at":@502}"#),
        (1, 906, r#"{"k":2,"at":@503}"#),
        (2, 907, r#"{"k":9,"at":@500}"#),
        (2, 908, r#"{"k":9,"at":@501}"#),
        (2, 909, r#"{"k":9,"at":@502}"#),
        (0, 910, r#"{"k":3,"x":"a3","at":@501}"#),
    ];
    let text = "SELECT a.x, c.z FROM a LEFT JOIN b ON a.k = b.k AND b.at BETWEEN a.at AND a.at + INTERVAL 5 SECOND
         JOIN c ON a.k = c.k AND c.at BETWEEN COALESCE(b.at, a.at) AND COALESCE(b.at, a.at) + INTERVAL 5 SECOND
         EMIT CHANGES WITH (GRACE = INTERVAL 1 SECOND)";
    check_continuous(text, &records, &["a1 c1"]);
}

#[test]
fn windowed_results_join_on_their_window() {
    let counts = |name| {
        format!(
            "(SELECT k, window_end, COUNT(*) AS n FROM TUMBLE({name}, INTERVAL 10 SECOND) GROUP BY k) {name}"
        )
    };
    let text = format!(
        "SELECT a.k, a.n AS x, b.n AS y, c.n AS z FROM {} LEFT JOIN {} ON a.k = b.k AND a.window_end = b.window_end
         LEFT JOIN {} ON a.k = c.k AND a.window_end = c.window_end EMIT CHANGES",
        counts("a"),
        counts("b"),
        counts("c")
    );
    let (one, two) = (r#"{"k":1}"#, r#"{"k":2}"#);
    let records =
        [(0, 1, one), (0, 2, one), (1, 3, one), (0, 4, two), (2, 5, two), (2, 11, one), (0, 200, one)];
    check(&text, &records, &["1 1 NULL NULL", "1 2 1 NULL", "2 1 NULL 1"]);
}

#[test]
fn event_times_join_with_windowed_results() {
    let records = [
        (0, 1, r#"{"p":5,"at":@1}"#),
        (0, 2, r#"{"p":9,"at":@2}"#),
        (0, 12, r#"{"p":5,"at":@12}"#),
        (0, 13, r#"{"p":9,"at":@3}"#),
        (0, 200, r#"{"p":1,"at":@200}"#),
        (0, 201, r#"{"p":2,"at":@201}"#),
    ];
    check(
        "SELECT b.p FROM bids b JOIN (SELECT MAX(p) AS top, window_end FROM TUMBLE(bids, at, INTERVAL 10 SECOND)) w
         ON b.p = w.top AND b.at >= w.window_end - INTERVAL 10 SECOND AND b.at < w.window_end EMIT CHANGES",
        &records,
        &["2", "5", "9", "9"],
    );
}

#[test]
fn a_lookup_sees_no_later_change() {
    let (ride, line) = (r#"{"k":1}"#, r#"{"k":1}"#);
    let records =
        [(0, 1, ride), (1, 2, line), (0, 2, ride), (0, 3, ride), (1, 4, line), (0, 5, ride), (1, 6, line)];
    check_continuous(
        "SELECT v.n FROM s LEFT JOIN (SELECT k, COUNT(*) AS n FROM t GROUP BY k) v ON s.k = v.k EMIT CHANGES",
        &records,
        &["1", "1", "2", "NULL"],
    );
}

#[test]
fn exists_is_a_semi_join() {
    let records = [
        (0, 1, r#"{"k":1,"at":@1}"#),
        (0, 2, r#"{"k":2,"at":@2}"#),
        (1, 3, r#"{"k":1,"at":@3}"#),
        (1, 4, r#"{"k":1,"at":@4}"#),
        (1, 50, r#"{"k":2,"at":@50}"#),
    ];
    for (not, expected) in [("", "1"), ("NOT", "2")] {
        let text = format!(
            "SELECT a.k FROM a WHERE {not} EXISTS
             (SELECT 1 FROM b WHERE a.k = b.k AND b.at BETWEEN a.at AND a.at + INTERVAL 5 SECOND) EMIT CHANGES"
        );
        check(&text, &records, &[expected]);
    }
}

#[test]
fn the_examples_of_the_manual_have_a_plan() {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/sql/joins.md"))
            .unwrap();
    let blocks = page.split("```sql\n").skip(1).filter_map(|rest| rest.split("```").next());
    let mut views = HashMap::new();
    for text in blocks.flat_map(|block| block.split_inclusive(";\n")) {
        let (name, query) = match testing::parsed(text).unwrap() {
            Action::CreateQuery(QueryCreation { name, query, .. }) => (name, query),
            Action::Select { query, .. } => {
                assert!(Sql.plan_finite(&query, &Context::new(Dialect::STANDARD), 1 << 20).is_ok(), "{text}");
                continue;
            }
            other => panic!("{other:?}"),
        };
        let mut context = Context::new(Dialect::STANDARD);
        for (index, name) in query.sources.iter().enumerate() {
            context
                .sources
                .push(views.get(name).cloned().unwrap_or(Source::Stream { index, start: Vec::new() }));
        }
        let plan = Sql.describe_plan(&query, &context).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(
            plan.contains("Finds partners by a hash"),
            text.contains("JOIN") || text.contains("EXISTS"),
            "{plan}"
        );
        if query.is_view {
            views.insert(name, Source::View { query, context });
        }
    }
}
