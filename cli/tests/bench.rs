//! Tests that `hstream bench` reports results and cleans up its streams.

mod cluster;

use cluster::Cluster;
use serde_json::Value;

#[test]
fn each_benchmark_reports_results_and_deletes_its_streams() {
    let cluster = Cluster::start(&[]);
    let size = ["--record-size", "100", "--ordering-keys", "3"];
    let writing = [
        "--stream-count",
        "2",
        "--thread-count",
        "2",
        "--shard-count",
        "2",
        "--bench-time",
        "1",
        "--warmup",
        "0",
    ];
    let reading = ["--total-write-size", "100000", "--record-type", "hrecord"];
    let latency = ["--send-frequency", "50", "--bench-time", "1", "--warmup", "0"];
    for (kind, flags, at_least) in
        [("write", &writing[..], 100), ("read", &reading, 1000), ("latency", &latency, 20)]
    {
        let (code, stdout, stderr) = cluster.run(&[&["bench", kind, "--json"], &size[..], flags].concat());
        assert_eq!(code, Some(0), "{kind}: {stderr}");
        let measured: Value = serde_json::from_str(&stdout).unwrap();
        assert!(measured["records"].as_u64().unwrap() >= at_least, "{kind}: {measured}");
        assert_eq!(measured["failed"], 0, "{kind}");
        let at = |name| measured["latency_ms"][name].as_f64().unwrap();
        assert!(0.0 < at("p50") && at("p50") <= at("p99") && at("p99") <= at("max") * 1.01, "{measured}");
    }
    let left = cluster.printed(&["stream", "list", "--json"]);
    assert_eq!(left, "[]\n");
}
