//! Benchmarks of a sink. They are ignored by default, because timings on a busy machine are
//! unreliable.
//!
//! `cargo test --release -p hstream-connectors --lib sink::tests::throughput -- --ignored --nocapture --test-threads 1`

use super::*;
use std::time::Instant;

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

fn script(text: &str) -> impl FnOnce(&mut Program) {
    let arguments = ["-S", "-E", "-c", text].map(str::to_owned).into();
    move |program| program.arguments = arguments
}

/// Returns the resident memory of this process in MiB.
#[cfg(target_os = "linux")]
fn resident() -> u64 {
    procfs::process::Process::myself().and_then(|process| process.status()).unwrap().vmrss.unwrap() / 1024
}

#[cfg(not(target_os = "linux"))]
fn resident() -> u64 {
    0
}

async fn filled(records: u32, bytes: usize) -> Node {
    let node = Node::new().await;
    let stream = node.stream("s", 2).await;
    let text = "x".repeat(bytes.saturating_sub(70));
    let record = |n: u32| {
        format!("{{\"id\":{n},\"name\":\"user {n}\",\"paid\":true,\"price\":1.25,\"text\":\"{text}\"}}")
    };
    for first in (0..records).step_by(999) {
        let payloads: Vec<_> = (first..records.min(first + 999)).map(record).collect();
        node.append(&stream, (first / 999 % 2) as usize, &payloads).await;
    }
    node
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement"]
async fn throughput() {
    for (records, bytes) in [(500_000, 100), (200_000, 1000)] {
        let node = filled(records, bytes).await;
        for _ in 0..2 {
            let run = node.run_with(json!({}), json!({"stream": "s"}), script(ECHO));
            // Exclude the start and the schema sampling.
            run.confirms(u64::from(records) / 20).await;
            let (began, before) = (Instant::now(), run.progress.delivered());
            run.confirms(u64::from(records)).await;
            let (took, after) = (began.elapsed().as_secs_f64(), run.progress.delivered());
            run.stop().await;
            let (records, mb) = ((after.0 - before.0) as f64, (after.1 - before.1) as f64 / 1e6);
            println!("{bytes} B: {:.0} records/s, {:.0} MB/s of lines", records / took, mb / took);
            // Reset the offsets, so that the next run starts from the beginning.
            node.store.meta().delete("io/task/task/offsets/s", hstream_store::Expect::Any).await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement"]
async fn memory() {
    let node = filled(100_000, 1000).await;
    let before = resident();
    let run = node.run_with(json!({}), json!({"stream": "s"}), script(SLOW));
    let mut most = 0;
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(10) {
        most = most.max(resident());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    println!("{before} MiB before, at most {most} MiB with a destination that reads ten records a second");
    run.end.abort();
}
