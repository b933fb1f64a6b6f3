//! Measures how fast a source's output is stored.

use crate::node::{Node, TIMEOUT};
use hstream_connectors::run::End;
use hstream_connectors::settings::Settings;
use hstream_connectors::{ConnectorKind, Program, source};
use std::fmt::Write as _;
use std::time::Instant;

/// A source with one incremental stream. It prints the file `$0`.
const SOURCE: &str = r#"
case $1 in
discover) echo '{"type":"CATALOG","catalog":{"streams":[{"name":"users","json_schema":{},"supported_sync_modes":["full_refresh","incremental"],"source_defined_cursor":true,"source_defined_primary_key":[["id"]]}]}}';;
read) cat "$0";;
esac
"#;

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

pub async fn throughput(divisor: u32) {
    for (records, bytes, shards) in
        [(2_000_000, 100, 1), (600_000, 600, 1), (600_000, 600, 4), (60_000, 6000, 1)]
    {
        let records = records / divisor;
        let mut node = Node::start().await;
        let (lines, file) = (lines(records, bytes), node.root.path().join("lines"));
        std::fs::write(&file, &lines).unwrap();
        for _ in 0..3 {
            let mut program = Program::new(ConnectorKind::Source, "bench", "/bin/sh");
            program.arguments = vec!["-c".into(), SOURCE.into(), file.display().to_string()];
            let mut settings = Settings::default();
            settings.shards = shards;
            let run = node.next_run(program, settings);
            let (progress, began) = (run.progress.clone(), Instant::now());
            let end = tokio::time::timeout(TIMEOUT, tokio::spawn(source::run(run))).await;
            let took = began.elapsed().as_secs_f64();
            assert_eq!(end.expect("the run ends").unwrap(), Ok(End::Completed));
            assert_eq!(progress.delivered().0, u64::from(records));
            let (records, megabytes) = (f64::from(records) / took, lines.len() as f64 / took / 1e6);
            println!(
                "source, {bytes} B, {shards} shards: {records:.0} records/s, {megabytes:.0} MB/s of lines"
            );
        }
    }
}
