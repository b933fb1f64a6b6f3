//! Measures how fast a sink feeds its destination, and its memory when the destination is slow.

use crate::node::{Node, TIMEOUT};
use bytes::Bytes;
use hstream_connectors::run::{End, Run};
use hstream_connectors::settings::Settings;
use hstream_connectors::{ConnectorKind, Program, registry, sink};
use hstream_store::NewBatch;
use hstream_streams::stream::NewStream;
use hstream_testkit::eventually;
use hstreamdb_proto::api::{
    BatchHStreamRecords, BatchedRecord, CompressionType, HStreamRecord, HStreamRecordHeader,
};
use prost::Message as _;
use serde_json::json;
use std::path::Path;
use std::time::{Duration, Instant};

const BATCH_RECORDS: u32 = 999;

/// A destination that only echoes each state at once.
const ECHO: &str = r#"
import os
rest, mark = b"", b'\n{"type":"STATE"'
while data := os.read(0, 1 << 20):
    data = rest + data
    end = data.rfind(b"\n")
    at = data.find(mark)
    while 0 <= at < end:
        stop = data.index(b"\n", at + 1)
        os.write(1, data[at + 1:stop + 1])
        at = data.find(mark, stop)
    rest = data[max(end, 0):]
"#;

/// A destination that reads ten lines a second and echoes nothing.
const SLOW: &str = r#"
import sys, time
for line in sys.stdin:
    time.sleep(0.1)
"#;

/// Returns the resident memory of this process in MiB.
#[cfg(target_os = "linux")]
fn resident() -> u64 {
    procfs::process::Process::myself().and_then(|process| process.status()).unwrap().vmrss.unwrap() / 1024
}

#[cfg(not(target_os = "linux"))]
fn resident() -> u64 {
    0
}

/// Starts a node whose stream `s` has JSON records of about `bytes` bytes, in two shards.
async fn filled(records: u32, bytes: usize) -> Node {
    let node = Node::start().await;
    let new = NewStream { name: "s".into(), replication_factor: None, backlog_secs: 0, shard_count: 2 };
    let stream = node.streams.create(new).await.unwrap();
    let text = "x".repeat(bytes.saturating_sub(70));
    let record = |n: u32| HStreamRecord {
        header: Some(HStreamRecordHeader { flag: 1, ..Default::default() }),
        payload: format!(r#"{{"id":{n},"name":"user {n}","paid":true,"price":1.25,"text":"{text}"}}"#).into(),
    };
    for (first, shard) in (0..records).step_by(BATCH_RECORDS as usize).zip(stream.shards.iter().cycle()) {
        let end = records.min(first + BATCH_RECORDS);
        let batch = BatchedRecord {
            compression_type: CompressionType::None as i32,
            publish_time: None,
            batch_size: end - first,
            payload: Bytes::from(
                BatchHStreamRecords { records: (first..end).map(record).collect() }.encode_to_vec(),
            ),
        };
        let batch = NewBatch { bytes: batch.encode_to_vec().into(), records: end - first, producer: None };
        node.store.log().append(shard.id, batch).await.unwrap();
    }
    node
}

/// Returns the next run of a sink of `s`, whose destination is a Python script.
fn run_of(node: &mut Node, script: &str) -> Run {
    let python = registry::find(Path::new("python3")).expect("python3 is on the PATH");
    let mut program = Program::new(ConnectorKind::Sink, "bench", python);
    program.arguments = ["-S", "-E", "-c", script].map(str::to_owned).into();
    let settings = Settings::read(ConnectorKind::Sink, json!({"stream": "s"}).as_object().unwrap()).unwrap();
    node.next_run(program, settings)
}

pub async fn throughput(divisor: u32) {
    for (records, bytes) in [(500_000, 100), (200_000, 1000)] {
        let records = records / divisor;
        for _ in 0..2 {
            let mut node = filled(records, bytes).await;
            let run = run_of(&mut node, ECHO);
            let (progress, stop) = (run.progress.clone(), run.stop.clone());
            let running = tokio::spawn(sink::run(run));
            let confirmed = async |records: u32| {
                let is_confirmed = async || progress.delivered().0 >= u64::from(records);
                eventually("the confirmation of the records", TIMEOUT, is_confirmed).await;
                (Instant::now(), progress.delivered())
            };
            // Exclude the start and the schema sampling.
            let (began, before) = confirmed(records / 20).await;
            let (ended, after) = confirmed(records).await;
            stop.cancel();
            assert_eq!(running.await.unwrap(), Ok(End::Stopped));
            let took = (ended - began).as_secs_f64();
            let (records, mb) = ((after.0 - before.0) as f64, (after.1 - before.1) as f64 / 1e6);
            println!("sink, {bytes} B: {:.0} records/s, {:.0} MB/s of lines", records / took, mb / took);
        }
    }
}

pub async fn memory(divisor: u32) {
    let mut node = filled(100_000 / divisor, 1000).await;
    let before = resident();
    let running = tokio::spawn(sink::run(run_of(&mut node, SLOW)));
    let mut most = 0;
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(10) / divisor {
        most = most.max(resident());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(!running.is_finished(), "{:?}", running.await);
    println!(
        "sink: {before} MiB before, at most {most} MiB with a destination that reads ten records a second"
    );
    running.abort();
}
