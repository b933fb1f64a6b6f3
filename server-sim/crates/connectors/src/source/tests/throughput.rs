//! Benchmarks of a source. They are ignored by default, because timings on a busy machine are
//! unreliable.
//!
//! `cargo test --release -p hstream-connectors --lib source::tests::throughput -- --ignored --nocapture --test-threads 1`

use super::harness::Harness;
use super::*;
use hstream_store::disk::LocalDisk;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Instant;

/// Generates a source's output, with a state after every thousand records.
fn lines(records: u32, bytes: usize) -> String {
    let text = "x".repeat(bytes.saturating_sub(80));
    let mut lines = String::new();
    for id in 1..=records {
        let data = format!(r#"{{"id":{id},"name":"user {id}","paid":true,"price":1.25,"text":"{text}"}}"#);
        let _ = writeln!(
            lines,
            r#"{{"type":"RECORD","record":{{"stream":"users","data":{data},"emitted_at":1700000000000}}}}"#
        );
        if id % 1000 == 0 {
            let _ = writeln!(
                lines,
                r#"{{"type":"STATE","state":{{"type":"STREAM","stream":{{"stream_descriptor":{{"name":"users"}},"stream_state":{{"at":{id}}}}},"sourceStats":{{"recordCount":1000.0}}}}}}"#
            );
        }
    }
    lines
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement"]
async fn throughput() {
    for (records, bytes, shards) in
        [(2_000_000, 100, 1), (600_000, 600, 1), (600_000, 600, 4), (60_000, 6000, 1)]
    {
        let disk = tempfile::tempdir().unwrap();
        let mut harness = Harness::on(Arc::new(LocalDisk::open(disk.path()).unwrap())).await;
        harness.settings.shards = shards;
        harness.max_record_size = 1 << 20;
        let lines = lines(records, bytes);
        std::fs::write(harness.shared().join("lines"), &lines).unwrap();
        for _ in 0..3 {
            let began = Instant::now();
            let run = harness.start(USERS, r#"cat "$SHARED/lines""#);
            let progress = run.progress.clone();
            assert_eq!(run.end().await, Ok(End::Completed));
            let took = began.elapsed().as_secs_f64();
            assert_eq!(progress.delivered().0, u64::from(records));
            let (records, megabytes) = (f64::from(records) / took, lines.len() as f64 / took / 1e6);
            println!("{bytes} B, {shards} shards: {records:.0} records/s, {megabytes:.0} MB/s of lines");
        }
    }
}
