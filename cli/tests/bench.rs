//! Tests that `hstream bench` reports results and cleans up its streams.

use crate::cluster::{Cluster, interrupt, parts};
use serde_json::Value;
use std::io::{BufRead as _, BufReader};
use std::process::Child;

fn start(cluster: &Cluster, arguments: &str) -> Child {
    let command = format!(
        "bench {arguments} --json --record-size 100 --ordering-keys 3 --warmup 0 --report-interval 1"
    );
    cluster.spawn(&command.split(' ').collect::<Vec<_>>())
}

/// Waits for a benchmark to succeed and to delete its streams, and returns its result.
fn result(cluster: &Cluster, benchmark: Child) -> Value {
    let (code, stdout, stderr) = parts(benchmark.wait_with_output().unwrap());
    assert_eq!(code, Some(0), "{stdout} {stderr}");
    assert_eq!(cluster.printed(&["stream", "list", "--json"]), "[]\n");
    serde_json::from_str(&stdout).unwrap()
}

fn assert_measured(measured: &Value, min_records: u64) {
    assert!(measured["records"].as_u64().unwrap() >= min_records && measured["failed"] == 0, "{measured}");
    let at = |name| measured["latency_ms"][name].as_f64().unwrap();
    assert!(0.0 < at("p50") && at("p50") <= at("p99") && at("p99") <= at("max") * 1.01, "{measured}");
}

#[test]
fn write_and_latency_benchmarks_report_until_they_are_interrupted() {
    let cluster = Cluster::start(&[]);
    for (arguments, min_records) in [
        ("write --stream-count 2 --thread-count 2 --shard-count 2", 100),
        ("latency --send-frequency 50", 20),
    ] {
        let mut benchmark = start(&cluster, &format!("{arguments} --bench-time 600"));
        let lines = BufReader::new(benchmark.stderr.as_mut().unwrap()).lines().map(Result::unwrap);
        let mut rates = lines.filter_map(|line| line.split_once(" records/s")?.0.parse::<u64>().ok());
        let mut reported = 0;
        while reported < min_records {
            reported += rates.next().expect("the benchmark reports its rate");
        }
        interrupt(&benchmark);
        assert_measured(&result(&cluster, benchmark), reported);
    }
}

#[test]
fn read_benchmark_ends_with_its_records() {
    let cluster = Cluster::start(&[]);
    let benchmark = start(&cluster, "read --total-write-size 100000 --record-type hrecord");
    assert_measured(&result(&cluster, benchmark), 1000);
}

#[test]
fn benchmark_ends_after_its_time() {
    let cluster = Cluster::start(&[]);
    let measured = result(&cluster, start(&cluster, "latency --send-frequency 50 --bench-time 1"));
    assert!(measured["seconds"].as_f64().unwrap() >= 1.0, "{measured}");
}
