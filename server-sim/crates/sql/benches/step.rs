//! Benchmarks query throughput in rows per CPU second: `cargo bench -p hstream-sql --bench step`.

use bytes::Bytes;
use criterion::{Bencher, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use hstream_query::Engine;
use hstream_query::engine::{Action, Context, Operator, Query, Rows};
use hstream_sql::Sql;
use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader};
use hstreamdb_proto::sql_value::struct_codec::struct_of;
use prost::Message as _;
use std::time::Duration;

const QUERIES: [(&str, &str); 4] = [
    ("filter", "SELECT line, car, delay FROM rides WHERE delay >= 300"),
    ("rare", "SELECT * FROM rides WHERE delay = 7 AND line = 'U2'"),
    ("groups", "SELECT car, COUNT(*), SUM(delay), MAX(delay) FROM rides GROUP BY car"),
    ("times", "SELECT *, @time AS appended, delay / 7.0 AS weeks FROM rides"),
];
const STORED_BATCHES: u64 = 40;

/// How a record stores its fields.
#[derive(Debug, Clone, Copy)]
enum Encoding {
    /// A Struct, as clients write it.
    Struct,
    /// A Struct with type labels, as queries write it.
    Labelled,
    Text,
}

fn ride(row: u32) -> String {
    let (line, car, delay) = (row % 9, row % 1000, row.wrapping_mul(7919) % 600);
    format!(r#"{{"line":"U{line}","car":{car},"delay":{delay},"note":"on its way"}}"#)
}

fn record(row: u32, encoding: Encoding) -> Bytes {
    let mut header = HStreamRecordHeader { key: format!("U{}", row % 9), ..HStreamRecordHeader::default() };
    let payload = match encoding {
        Encoding::Struct => struct_of(&ride(row)).expect("an object").encode_to_vec(),
        Encoding::Labelled => {
            let step = operator("SELECT * FROM rides;").step(&batch(&[record(row, Encoding::Struct)]), 0);
            return step.expect("it goes on").results.remove(0).record;
        }
        Encoding::Text => {
            header.flag = 1;
            ride(row).into_bytes()
        }
    };
    HStreamRecord { header: Some(header), payload: payload.into() }.encode_to_vec().into()
}

fn select(text: &str) -> Query {
    match Sql.parse(text, &Context::new(Sql.dialect())) {
        Ok(Action::Select { query, .. }) => query,
        other => panic!("{text}: {other:?}"),
    }
}

fn operator(text: &str) -> Box<dyn Operator> {
    Sql.plan(&select(text), &Context::new(Sql.dialect())).expect("it runs")
}

fn batch(records: &[Bytes]) -> [Rows<'_>; 1] {
    [Rows { source: 0, shard: 1, lsn: 1, time_ms: 1, first: 0, records }]
}

/// CPU time of this thread, which other processes do not affect.
fn cpu_time() -> Duration {
    let used = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    Duration::from_nanos(used.split(' ').next().and_then(|nanos| nanos.parse().ok()).expect("nanoseconds"))
}

fn measure<R>(bencher: &mut Bencher<'_>, mut run: impl FnMut() -> R) {
    bencher.iter_custom(|times| {
        let begun = cpu_time();
        (0..times).for_each(|_| drop(std::hint::black_box(run())));
        // The kernel updates the time only at each tick, and Criterion refuses zero.
        (cpu_time() - begun).max(Duration::from_nanos(1))
    });
}

/// Runs a `SELECT` over stored records, which are these, repeated. Returns the number of results.
fn run_stored(text: &str, records: &[Bytes]) -> usize {
    let mut query = Sql.plan_finite(&select(text), &Context::new(Sql.dialect()), 1 << 30).expect("it runs");
    let mut results = 0;
    for pushed in 0..=STORED_BATCHES {
        if pushed == STORED_BATCHES {
            query.end_source(0);
        }
        while let Some(page) = query.next_page(1 << 20).expect("it goes on") {
            results += page.len();
        }
        query.push(&batch(records), 0).expect("it goes on");
    }
    assert!(query.is_finished() && query.failures().is_empty() && results > 0);
    results
}

/// Compares the encodings of records, in continuous and in finite queries.
fn encodings(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("encodings");
    group.sample_size(10);
    for encoding in [Encoding::Struct, Encoding::Labelled, Encoding::Text] {
        let records: Vec<Bytes> = (0..5_000).map(|row| record(row, encoding)).collect();
        group.throughput(Throughput::Elements(records.len() as u64 * STORED_BATCHES));
        let top = ("top", "SELECT * FROM rides ORDER BY delay DESC LIMIT 10");
        for (name, text) in QUERIES.into_iter().chain([top]) {
            group.bench_function(
                BenchmarkId::new(format!("stored_{name}"), format!("{encoding:?}")),
                |bencher| {
                    measure(bencher, || run_stored(text, &records));
                },
            );
        }
        group.throughput(Throughput::Elements(records.len() as u64));
        for (name, text) in QUERIES {
            let mut operator = operator(&format!("{text};"));
            group.bench_function(BenchmarkId::new(name, format!("{encoding:?}")), |bencher| {
                measure(bencher, || operator.step(&batch(&records), 0).expect("it goes on"));
            });
        }
    }
    group.finish();
}

fn step(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("step");
    group.sample_size(10);
    for (name, text) in [
        ("half_of_the_rows_and_three_columns", "SELECT line, car, delay FROM rides WHERE delay >= 300;"),
        ("one_row_in_ten_and_a_sum", "SELECT line, delay / 60 AS minutes FROM rides WHERE delay >= 540;"),
        ("a_row_that_fails_in_each_step", "SELECT line, 1 / delay AS x FROM rides;"),
        // The difference between the next two cases is the cost of grouping.
        ("no_row_by_two_columns", "SELECT COUNT(*) FROM rides WHERE car < 0 AND delay < 0;"),
        (
            "a_thousand_groups_by_window",
            "SELECT car, COUNT(*), SUM(delay), MAX(delay) FROM TUMBLE(rides, INTERVAL 10 SECONDS) GROUP BY car;",
        ),
    ] {
        for rows in [10, 1_000, 30_000] {
            let records: Vec<Bytes> = (0..rows).map(|row| record(row, Encoding::Struct)).collect();
            let mut operator = operator(text);
            group.throughput(Throughput::Elements(records.len() as u64));
            group.bench_function(BenchmarkId::new(name, records.len()), |bencher| {
                measure(bencher, || operator.step(&batch(&records), 0).expect("it goes on"));
            });
        }
    }
    group.finish();
}

/// Memory of this process in MB.
fn memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let used = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("memory");
    used.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") / 1024
}

/// Measures the memory and restore time of a million groups with three sums.
fn million(criterion: &mut Criterion) {
    let text = "SELECT SUM(a) AS a, SUM(b) AS b, SUM(c) AS c FROM s GROUP BY id;";
    let before = memory();
    let mut groups = operator(text);
    let mut stored = 0;
    for first in (0..1_000_000).step_by(50_000) {
        let records = (first..first + 50_000).map(|id| {
            let json = format!(r#"{{"id": {id}, "a": {}, "b": {}, "c": 7}}"#, id % 1000, id % 77);
            let payload = struct_of(&json).expect("an object").encode_to_vec().into();
            HStreamRecord { header: None, payload }.encode_to_vec().into()
        });
        let records: Vec<Bytes> = records.collect();
        let step = groups.step(&batch(&records), 0).expect("it goes on");
        stored += step
            .changes
            .iter()
            .map(|(key, state)| key.len() + state.as_ref().map_or(0, Bytes::len))
            .sum::<usize>();
    }
    println!(
        "a million groups take {} MB, {} MB of them counted, and {} MB in the journal",
        memory() - before,
        groups.held_bytes() >> 20,
        stored >> 20
    );
    let mut states = Vec::new();
    for part in 0..hstream_query::PARTS {
        groups.part(part, &mut |key, state| states.push((key.to_vec(), state.to_vec())));
    }
    states.sort();
    let mut group = criterion.benchmark_group("million");
    group.sample_size(10);
    group.bench_function("restore", |bencher| {
        bencher.iter_custom(|times| {
            let mut taken = Duration::ZERO;
            for _ in 0..times {
                let (mut operator, begun) = (operator(text), cpu_time());
                for (key, state) in &states {
                    operator.restore(key, state).expect("it fits");
                }
                taken += cpu_time() - begun;
            }
            taken
        });
    });
    group.finish();
}

criterion_group!(benches, step, encodings, million);
criterion_main!(benches);
