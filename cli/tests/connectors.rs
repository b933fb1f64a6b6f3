//! Tests of `hstream connector` with small shell scripts as connector programs.

use crate::cluster::Cluster;
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use serde_json::Value;

/// A source with one stream, which emits zero or one record according to its `found` setting.
const SOURCE: &str = r#"#!/bin/sh
case $1 in
spec) echo '{"type":"SPEC","spec":{"connectionSpecification":{"type":"object","properties":{"found":{"type":"string"}}}}}';;
check) echo '{"type":"CONNECTION_STATUS","connectionStatus":{"status":"SUCCEEDED"}}';;
discover) echo '{"type":"CATALOG","catalog":{"streams":[{"name":"users","json_schema":{"type":"object"},"supported_sync_modes":["full_refresh"]}]}}';;
read) grep -q one "$3" && echo '{"type":"RECORD","record":{"stream":"users","emitted_at":1700000000000,"data":{"id":1}}}'; exit 0;;
esac
"#;

/// A destination that confirms at the end of its input, more slowly than the clients' usual timeout. It creates
/// DIR/started when it starts.
const SINK: &str = r#"#!/bin/sh
case $1 in
spec) echo '{"type":"SPEC","spec":{"connectionSpecification":{"type":"object","properties":{"host":{"type":"string"}}},"supported_destination_sync_modes":["append"]}}';;
check) echo '{"type":"CONNECTION_STATUS","connectionStatus":{"status":"SUCCEEDED"}}';;
write) touch DIR/started; last=$(grep '"STATE"' | tail -1); sleep 7; echo "$last";;
esac
"#;

struct Programs {
    cluster: Cluster,
    dir: tempfile::TempDir,
}

impl Programs {
    fn start(streams: &[(&str, u32)]) -> Self {
        use std::os::unix::fs::PermissionsExt as _;
        let dir = tempfile::tempdir().unwrap();
        let program = |name: &str, text: &str| {
            let path = dir.path().join(name);
            std::fs::write(&path, text.replace("DIR", dir.path().to_str().unwrap())).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
            path.display().to_string()
        };
        let source = format!("source people {}", program("source", SOURCE));
        let sink = format!("sink slow {}", program("sink", SINK));
        let cluster = Cluster::start_with(&["--io-connector", &source, "--io-connector", &sink], streams);
        Programs { cluster, dir }
    }

    /// The configuration with its settings, as the server shows it.
    fn config(&self, name: &str) -> Value {
        let shown = self.cluster.printed(&["--json", "connector", "describe", name]);
        let connector: Value = serde_json::from_str(&shown).unwrap();
        match &connector["config"] {
            Value::String(text) => serde_json::from_str(text).unwrap(),
            config => config.clone(),
        }
    }
}

#[test]
fn create_says_why_no_records_are_expected() {
    let programs = Programs::start(&[("empty", 1)]);
    let cluster = &programs.cluster;
    for (words, says) in [
        (&["x", "--sink", "slow", "--stream", "empty"][..], "there are no new records"),
        (&["y", "--source", "people", "--interval", "1h"], "next run at"),
    ] {
        let printed = cluster.printed(&[&["connector", "create"], words].concat());
        assert!(printed.contains("no records so far") && printed.contains(says), "{printed}");
        assert!(printed.contains("`hstream connector list`"), "{printed}");
    }
    let printed = cluster.printed(&[
        "connector",
        "create",
        "z",
        "--source",
        "people",
        "--config",
        r#"{"found":"one"}"#,
    ]);
    assert!(printed.contains("1 record") && !printed.contains("1 records"), "{printed}");
    let again = ["connector", "create", "z", "--source", "people", "--config"];
    cluster.printed(&[&again[..], &[r#"{"found":"one"}"#]].concat());
    let (code, _, stderr) = cluster.run(&[&again[..], &[r#"{"found":"none"}"#]].concat());
    assert!(code == Some(1) && stderr.contains("`hstream connector delete z`"), "{stderr}");
}

#[test]
fn settings_are_changed_as_they_are_given_to_a_new_connector() {
    let programs = Programs::start(&[("s", 1), ("t", 1)]);
    let cluster = &programs.cluster;
    let (config, interval) = (r#"{"found":"none"}"#, r#"{"interval":"60s"}"#);
    cluster.printed(&[
        "connector",
        "create",
        "x",
        "--source",
        "people",
        "--interval",
        "1h",
        "--config",
        config,
    ]);
    let alter = |words: &[&str]| cluster.run(&[&["connector", "alter-config", "x"], words].concat());
    // The setting would be passed to the program, which does not know it.
    for (code, _, stderr) in [
        alter(&["--config", interval]),
        cluster.run(&["connector", "create", "y", "--source", "people", "--config", interval]),
    ] {
        assert!(code == Some(1) && stderr.contains("write --interval 60s instead"), "{stderr}");
    }
    assert_eq!(alter(&["--interval", "2h", "--set", "error_stream=bad"]).0, Some(0));
    let changed = serde_json::json!({"config": {"found": "none"}, "interval": "2h", "error_stream": "bad"});
    assert_eq!(programs.config("x"), changed);
    assert_eq!(alter(&["--set", "error_stream=null", "--config", r#"{"found":"no"}"#]).0, Some(0));
    assert_eq!(programs.config("x"), serde_json::json!({"config": {"found": "no"}, "interval": "2h"}));
    let (code, _, stderr) = alter(&[]);
    assert!(code == Some(1) && stderr.contains("--interval"), "{stderr}");

    // The format that client calls accept.
    cluster.printed(&[
        "connector",
        "create",
        "w",
        "--sink",
        "slow",
        "--config",
        r#"{"host":"a","stream":"s"}"#,
    ]);
    assert_eq!(programs.config("w"), serde_json::json!({"config": {"host": "a"}, "stream": "s"}));
    cluster.printed(&["connector", "alter-config", "w", "--stream", "t"]);
    assert_eq!(programs.config("w"), serde_json::json!({"config": {"host": "a"}, "streams": ["t"]}));
}

#[test]
fn a_pause_succeeds_although_the_program_takes_long_to_end() {
    let programs = Programs::start(&[("s", 1)]);
    let cluster = &programs.cluster;
    cluster.with_input(&["append", "s", "-f", "ndjson"], b"{\"a\":1}\n");
    cluster.printed(&["connector", "create", "x", "--sink", "slow", "--stream", "s", "--no-wait"]);
    eventually_blocking("the program starts", HANG_TIMEOUT, || programs.dir.path().join("started").exists());
    assert_eq!(cluster.printed(&["connector", "pause", "x"]), "Done.\n");
    let listed = cluster.printed(&["connector", "list"]);
    assert!(listed.contains("STOPPED"), "{listed}");
}

#[test]
fn a_source_is_tested_and_listed_before_and_after_it_is_created() {
    let programs = Programs::start(&[]);
    let cluster = &programs.cluster;
    let connector = |words: &[&str]| cluster.printed(&[&["connector"], words].concat());
    assert_eq!(
        connector(&["test", "--source", "people", "--streams", "users"]).trim(),
        "The configuration works."
    );
    for (words, says) in [
        (&["test", "--source", "people", "--streams", "user"][..], "similar names: users"),
        (&["test", "--sink", "slow", "--view", "missing"], "missing"),
        (&["test", "x", "--config", "{}"], "stored configuration"),
    ] {
        let (code, _, error) = cluster.run(&[&["connector"], words].concat());
        assert!(code == Some(1) && error.contains(says), "{words:?}: {code:?} {error}");
    }
    let listed = connector(&["streams", "--source", "people"]);
    assert!(listed.contains("users") && listed.contains("full_refresh"), "{listed}");

    connector(&["create", "x", "--source", "people", "--config", r#"{"found": "one"}"#, "--interval", "1h"]);
    assert!(connector(&["streams", "x"]).contains("x_users"));
    assert_eq!(connector(&["reset", "x", "users"]).trim(), "Done.");
    connector(&["pause", "x"]);
    let (code, _, error) = cluster.run(&["connector", "run", "x"]);
    assert!(code == Some(1) && error.contains("is paused"), "{error}");
}

#[test]
fn types_are_listed_and_only_a_sink_is_reset_without_a_stream() {
    let programs = Programs::start(&[("s", 1)]);
    let cluster = &programs.cluster;
    let listed: Vec<Value> =
        serde_json::from_str(&cluster.printed(&["--json", "connector", "types"])).unwrap();
    for (kind, target) in [("source", "people"), ("sink", "slow")] {
        assert!(
            listed.contains(&serde_json::json!({"kind": kind, "target": target, "included": false})),
            "{listed:?}"
        );
    }
    // For a registered source, --stream selects as --streams does.
    cluster.printed(&["connector", "create", "x", "--source", "people", "--stream", "users"]);
    assert_eq!(programs.config("x")["streams"], serde_json::json!(["users"]));
    let (code, _, stderr) = cluster.run(&["connector", "reset", "x"]);
    assert!(code == Some(1) && stderr.contains("name the stream"), "{stderr}");
    cluster.printed(&["connector", "create", "y", "--sink", "slow", "--stream", "s", "--no-wait"]);
    assert_eq!(cluster.printed(&["connector", "reset", "y"]), "Done.\n");
}
