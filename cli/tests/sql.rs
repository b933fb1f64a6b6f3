//! Tests of `hstream sql` against real servers.

mod cluster;

use cluster::{Cluster, parts};
use hstream_testkit::RpcProxy;
use serde_json::Value;

const REFUSAL: &str = "StreamNotFound (missing)";

#[test]
fn a_failed_statement_ends_the_run_unless_told_to_keep_going() {
    let cluster = Cluster::start(&[]);
    let (code, stdout, stderr) = cluster.run(&["sql", "-e", "DROP STREAM missing; SHOW VIEWS"]);
    assert_eq!((code, stdout.as_str(), stderr.lines().count()), (Some(1), "", 1), "{stderr}");
    assert!(stderr.contains(REFUSAL), "{stderr}");

    let utf16: Vec<u8> = "\u{feff}DROP STREAM missing;\r\nSELECT a\r\nFROM missing EMIT CHANGES"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    cluster.file("a.sql", &utf16);
    let (code, _, stderr) = cluster.run(&["sql", "-f", "a.sql", "--keep-going"]);
    assert_eq!(
        (code, stderr.lines().filter(|line| line.contains(REFUSAL)).count()),
        (Some(1), 2),
        "{stderr}"
    );
    assert!(
        stderr.contains("hstream: a.sql: line 1: ") && stderr.contains("hstream: a.sql: line 2: "),
        "{stderr}"
    );

    let (code, _, stderr) = cluster.with_input(&["sql", "--json"], &utf16);
    let error: Value = serde_json::from_str(&stderr).unwrap();
    assert_eq!((code, &error["error"]["kind"]), (Some(1), &"not_found".into()), "{error}");
    assert_eq!(cluster.with_input(&["sql"], b"-- nothing\n"), (Some(0), String::new(), String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistake_is_marked_in_its_line() {
    let cluster = Cluster::start(&[]);
    let proxy = RpcProxy::start(cluster.server.port()).await.unwrap();
    let refusal = r#"{"error": 402, "message": "Parse exception at <line 2, column 4>: found FORM"}"#;
    proxy.answer("ExecuteQuery", 3, refusal);
    cluster.file("a.sql", "\nSELECT a,\n b FORM s;");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hstream"));
    command.args(["sql", "--service-url", &proxy.url(), "-f", "a.sql"]).current_dir(cluster.dir.path());
    let (code, _, stderr) = parts(command.output().unwrap());
    let expected = "hstream: a.sql: Parse exception at <line 3, column 4>: found FORM\n b FORM s\n   ^\n";
    assert_eq!((code, stderr.as_str()), (Some(1), expected));
}
