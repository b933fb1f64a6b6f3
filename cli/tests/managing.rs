//! Tests of the management commands, with text and JSON output.

use crate::cluster::{self, Cluster};
use serde_json::{Value, json};

fn json(cluster: &Cluster, words: &[&str]) -> Value {
    let printed = cluster.printed(&[&["--json"], words].concat());
    serde_json::from_str(&printed).unwrap_or_else(|error| panic!("{words:?}: {error}: {printed}"))
}

#[test]
fn streams_and_subscriptions_are_managed_as_with_published_tools() {
    let cluster = Cluster::start(&[]);
    let created = cluster.printed(&["stream", "create", "s", "-r", "1", "-b", "1h", "-s", "2"]);
    assert!(created.contains("| Stream Name | Replica | Retention Time | Shard Count |"), "{created}");
    assert!(created.contains("| s           | 1       | 3600 seconds   | 2           |"), "{created}");
    assert_eq!(cluster.printed(&["stream", "list"]), created);
    let shards = json(&cluster, &["stream", "list-shard", "s"]);
    assert_eq!(shards.as_array().unwrap().len(), 2);
    assert!(cluster.printed(&["stream", "list-shard", "s"]).contains("| Stream Name | Shard ID"));

    let (code, stdout, _) = cluster.with_input(&["stream", "append", "s"], b"k@{\"a\":1}\nk@text\nplain\n");
    assert_eq!((code, stdout.as_str()), (Some(0), "3 records stored\n"));
    let read = cluster.printed(&["read", "s", "--key", "k", "-o", "json"]);
    assert!(read.contains("\"value\":{\"a\":1}") && read.contains("\"value\":\"text\""), "{read}");
    let whole = cluster.printed(&["stream", "read-stream", "s", "--from", "earliest", "--until", "latest"]);
    assert_eq!(whole.lines().count(), 3);
    let shard = read.split(['"', '-']).nth(3).unwrap();
    let part = cluster.printed(&["stream", "read-shard", shard, "--total", "1"]);
    assert!(part.starts_with("{\"a\":1}\n") || part.starts_with("plain"), "{part}");

    let created = cluster.printed(&["sub", "create", "x", "--stream", "s", "--ack-timeout", "30s"]);
    assert!(
        created.contains("| Subscription ID | Stream Name | Ack Timeout | Max Unacked Records |"),
        "{created}"
    );
    assert_eq!(json(&cluster, &["subscription", "list"])[0]["ack_timeout_secs"], 30);
    assert!(cluster.printed(&["subscription", "describe", "x"]).contains("Checkpoints"));
    let moved = cluster.printed(&["subscription", "seek", "x", "--to", "-2h"]);
    assert!(moved.contains("First Record"), "{moved}");
    assert_eq!(cluster.run(&["subscription", "seek", "x"]).0, Some(2));
    let (code, _, stderr) = cluster.run(&["stream", "delete", "s", "--json"]);
    let error: Value = serde_json::from_str(&stderr).unwrap();
    assert_eq!((code, &error["error"]["kind"]), (Some(1), &json!("failed_precondition")), "{error}");
    assert_eq!(cluster.printed(&["sub", "delete", "x"]), "Done.\n");
    cluster.printed(&["stream", "trim", "s", "--before", "latest"]);
    assert_eq!(cluster.printed(&["read", "s"]), "");
    assert_eq!(cluster.printed(&["stream", "delete", "s", "-f"]), "Done.\n");
    assert_eq!(json(&cluster, &["stream", "list"]), json!([]));
}

#[test]
fn a_work_queue_is_created_measured_moved_and_redriven() {
    let cluster = Cluster::start(&[("s", 1), ("dead", 1)]);
    let create = "sub create x --stream s --offset earliest --ack-timeout 1s --max-deliveries 1 \
                  --dead-letter-stream dead --backoff-base 250ms --backoff-max 1m --strict-order";
    let created = cluster.printed(&create.split_whitespace().collect::<Vec<_>>());
    let settings =
        "max_deliveries=1 dead_letter_stream=dead backoff_base_ms=250 backoff_max_ms=60000 strict_order=true";
    assert!(created.contains(settings), "{created}");
    assert_eq!(cluster.printed(&["sub", "list"]), created);
    assert_eq!(json(&cluster, &["sub", "describe", "x"])["policy"]["backoff_max_ms"], 60_000);

    cluster.with_input(&["append", "s"], b"poison\n");
    let lag = json(&cluster, &["sub", "lag", "x"]);
    assert_eq!((&lag["records"], &lag["shards"][0]["unacked_records"]), (&json!(1), &json!(0)), "{lag}");
    let shown = cluster.printed(&["sub", "lag", "x"]);
    assert!(shown.lines().any(|line| line.starts_with("| total") && line.contains("| 1 ")), "{shown}");
    let moved = json(&cluster, &["sub", "seek", "x", "--to", "earliest"]);
    let part = |name: &str| moved[0][name].as_str().unwrap_or_else(|| panic!("{name}: {moved}"));
    assert_eq!(part("first_record"), format!("{}-{}-0", part("shard_id"), part("first_batch")));

    let mut consumer = cluster.spawn(&["subscribe", "x", "--ack", "none"]);
    assert_eq!(cluster.printed(&["read", "dead", "--from", "earliest", "--follow", "-n", "1"]), "poison\n");
    cluster::interrupt(&consumer);
    consumer.wait().unwrap();
    assert_eq!(json(&cluster, &["sub", "status", "x"])["dead_letters"], 1);
    let status = cluster.printed(&["sub", "status", "x"]);
    assert!(
        status.contains("A redrive would return 1 dead letter.") && status.contains("| In Flight"),
        "{status}"
    );
    let altered = json(&cluster, &["sub", "alter", "x", "--ack-timeout", "2m", "--backoff-base", "0s"]);
    assert_eq!(
        (&altered["ack_timeout_secs"], &altered["policy"]["backoff_max_ms"]),
        (&json!(120), &json!(0))
    );
    assert_eq!(cluster.printed(&["sub", "redrive", "x"]), "1 record returned to x\n");
    assert_eq!(json(&cluster, &["sub", "redrive", "x"]), json!({"records": 0}));
    assert_eq!(cluster.printed(&["subscribe", "x", "-n", "1"]), "poison\n");
}

#[test]
fn stats_lookups_and_generic_calls_print_json() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.with_input(&["append", "s"], b"a\nb\n");
    let stats = json(&cluster, &["stats"]);
    assert_eq!(stats["totals"]["stream.append_in_records"]["s"], 2, "{stats}");
    let shown = cluster.printed(&["stats", "stream"]);
    assert!(shown.contains("append_in_records") && shown.contains("| s "), "{shown}");
    let rates = cluster.printed(&["stats", "--rate", "append_in_records", "--interval", "10s,1min"]);
    assert!(rates.contains("| 10s ") && rates.contains("| s "), "{rates}");
    for words in
        [&["lookup", "stream", "s"][..], &["lookup", "key", "k"], &["call", "lookup-resource", "stream", "s"]]
    {
        assert_eq!(json(&cluster, words)["id"], 1, "{words:?}");
    }
    let calls = json(&cluster, &["call"]);
    assert!(calls.as_array().unwrap().iter().any(|call| call["name"] == "get_stream"));
    json(&cluster, &["call", "create_stream", "t", "options={\"shard_count\":3}"]);
    assert_eq!(json(&cluster, &["call", "get_stream", "t"])["shard_count"], 3);
    assert_eq!(json(&cluster, &["node", "list"])[0]["state"], "running");
    assert_eq!(json(&cluster, &["connector", "list"]), json!([]));
    let admin = json(&cluster, &["admin", "stream", "list"]);
    assert_eq!(admin.as_array().unwrap().len(), 2, "{admin}");
}

#[test]
fn context_supplies_address_and_token() {
    let cluster = Cluster::start_with(&["--token", "c2VjcmV0"], &[]);
    let hstream = |words: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hstream"));
        command.args(words).env("HSTREAM_CONFIG", cluster.dir.path().join("kept/contexts.json"));
        command.env_remove("HSTREAM_TOKEN").env_remove("HSTREAM_CONTEXT");
        cluster::parts(command.output().unwrap())
    };
    let added = hstream(&["context", "add", "test", "--service-url", &cluster.url, "--token", "c2VjcmV0"]);
    assert_eq!(added, (Some(0), "Done.\n".to_owned(), String::new()));
    assert_eq!(hstream(&["stream", "list"]).0, Some(0));
    assert_eq!(hstream(&["stream", "list", "--context", "test"]).0, Some(0));
    let (_, listed, _) = hstream(&["context", "list"]);
    assert!(listed.contains(&cluster.url) && !listed.contains("c2VjcmV0"), "{listed}");
    // An address on the command line must not receive the context's token.
    let (code, _, stderr) = hstream(&["stream", "list", "--service-url", &cluster.url]);
    assert!(code == Some(1) && stderr.contains("not authenticated"), "{stderr}");
    let (code, _, stderr) = hstream(&["stream", "list", "--context", "prod"]);
    assert!(code == Some(1) && stderr.contains("there are test"), "{stderr}");
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt as _;
        let about = std::fs::metadata(cluster.dir.path().join("kept/contexts.json")).unwrap();
        assert_eq!(about.permissions().mode() & 0o777, 0o600);
    }
    assert_eq!(hstream(&["context", "delete", "test"]).0, Some(0));
}

#[test]
fn help_has_the_options_of_a_command_before_those_for_the_connection() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_hstream"))
        .args(["connector", "create", "--help"])
        .output();
    let help = String::from_utf8(output.unwrap().stdout).unwrap();
    let index = |option: &str| help.find(option).unwrap_or_else(|| panic!("{option}: {help}"));
    let heading = index("\nConnection:\n");
    for own in ["--source <", "--config <", "--interval <", "--no-wait", "--json"] {
        assert!(index(own) < heading, "{own}: {help}");
    }
    assert!(index("--no-wait") < index("--json"), "{help}");
    for other in ["--host <", "--port <", "--context <", "--tls-ca <", "--token <", "--retry-timeout <"] {
        assert!(index(other) > heading, "{other}: {help}");
    }
}

#[test]
fn shells_complete_commands_and_every_command_has_a_manual_page() {
    let dir = tempfile::tempdir().unwrap();
    let hstream = || std::process::Command::new(env!("CARGO_BIN_EXE_hstream"));
    for shell in ["bash", "zsh", "fish"] {
        let output = hstream().args(["completions", shell]).output().unwrap();
        let script = String::from_utf8(output.stdout).unwrap();
        assert!(script.contains("subscribe") && script.contains("key-from"), "{shell}");
        if shell == "bash" {
            let file = dir.path().join("completions");
            std::fs::write(&file, &script).unwrap();
            assert!(std::process::Command::new("bash").arg("-n").arg(file).status().unwrap().success());
        }
    }
    assert!(hstream().arg("man").arg(dir.path()).status().unwrap().success());
    let page = std::fs::read_to_string(dir.path().join("hstream-append.1")).unwrap();
    assert!(page.contains("key\\-from"), "{page}");
}

#[test]
fn the_retention_of_a_stream_is_changed_and_its_size_is_shown() {
    let cluster = Cluster::start(&[]);
    cluster.printed(&["stream", "create", "s"]);
    cluster.with_input(&["stream", "append", "s"], format!("{}\n", "x".repeat(2000)).as_bytes());
    let altered = cluster.printed(&["stream", "alter", "s", "-b", "1h", "--retention-bytes", "2GiB"]);
    assert!(altered.contains("| s           | 3600 seconds   | 2.0 GiB    |"), "{altered}");
    let described = cluster.printed(&["stream", "describe", "s"]);
    assert!(
        described.contains("3600 seconds") && described.contains("| 1       | 2.0 GiB    |"),
        "{described}"
    );
    let changed = cluster.printed(&["sql", "-e", "ALTER STREAM s SET (RETENTION_BYTES = '1MB')"]);
    assert_eq!(changed, "Stream s changed.\n");
    let described = json(&cluster, &["stream", "describe", "s"]);
    assert_eq!(
        (&described["name"], &described["storage"]["retention_bytes"]),
        (&json!("s"), &json!(1_000_000))
    );
    assert!(described["storage"]["bytes"].as_u64() > Some(0), "{described}");
    assert_eq!(cluster.run(&["stream", "alter", "s"]).0, Some(2));
    assert_eq!(cluster.run(&["stream", "alter", "s", "--retention-bytes", "10.000"]).0, Some(2));
    assert_eq!(cluster.printed(&["stream", "raise-replicas"]), "No stream needs more replicas.\n");
    assert!(cluster.printed(&["stream", "lower-replicas"]).starts_with("No stream has replicas to remove."));
}

#[test]
fn creations_can_be_repeated_and_report_differences() {
    let cluster = Cluster::start(&[("dead", 1)]);
    let stream = ["stream", "create", "s"];
    let subscription = ["subscription", "create", "sub", "--stream"];
    for (command, more, code, says) in [
        (&stream[..], &["--shards", "2", "--retention-bytes", "1MB"][..], 0, ""),
        (&stream, &[], 0, ""),
        (&stream, &["--retention-bytes", "500KB"], 0, "retention_bytes 1000000 instead of 500000"),
        (&stream, &["--retention-bytes", "2MB"], 1, "retention_bytes 1000000 instead of 2000000"),
        (&stream, &["--shards", "1"], 1, "shard_count 2 instead of 1"),
        (&subscription, &["s", "--dead-letter-stream", "dead", "--offset", "earliest"], 0, ""),
        (&subscription, &["s"], 0, ""),
        (&subscription, &["dead"], 1, "stream \"s\" instead of \"dead\""),
    ] {
        let (found, _, stderr) = cluster.run(&[command, more].concat());
        assert!(
            found == Some(code) && stderr.contains(says) && stderr.is_empty() == says.is_empty(),
            "{more:?}: {stderr}"
        );
    }
    assert_eq!(json(&cluster, &["stream", "producer-names", "s"]), json!([]));
    let (code, _, stderr) = cluster.run(&["stream", "delete-producer-name", "s", "job"]);
    assert!(code == Some(1) && stderr.contains("job"), "{stderr}");
}

#[test]
fn doctor_warns_of_holds_and_lost_records_and_still_succeeds() {
    let cluster = Cluster::start(&[]);
    cluster.printed(&["stream", "create", "s", "--retention-bytes", "1"]);
    cluster.printed(&["sub", "create", "x", "--stream", "s", "--hold-records"]);
    cluster.with_input(&["append", "s"], b"a\nb\nc\n");
    let prints = |words: &[&str], expected: &str| {
        let printed = cluster.printed(words);
        assert!(printed.contains(expected), "{words:?}: {printed}");
    };
    prints(&["stream", "describe", "s"], "| subscription x | 3 ");
    prints(&["doctor"], "subscription x holds the most");

    assert_eq!(cluster.run(&["stream", "trim", "s", "--before", "latest"]).0, Some(1));
    cluster.printed(&["stream", "trim", "s", "--before", "latest", "--force"]);
    prints(&["sub", "status", "x"], "| Removed Unread | 3 ");
    prints(&["doctor"], "| WARNING | subscription x has lost 3 records");
    assert!(!cluster.printed(&["doctor", "--connection-only"]).contains("subscription x"));
    assert_eq!(
        json(&cluster, &["sub", "alter", "x", "--hold-records", "false"])["policy"]["hold_records"],
        false
    );
}

#[test]
fn a_queue_is_listed_paused_and_purged_and_one_job_is_cancelled() {
    let cluster = Cluster::start(&[]);
    let run = |words: &str| json(&cluster, &words.split(' ').collect::<Vec<_>>());
    run("queue create q");
    run("sub create other --stream q");
    cluster.with_input(&["append", "q"], b"a\x1b[2J\nb\nc\n");
    let shown = cluster.printed(&["queue", "jobs", "q", "--limit", "1"]);
    assert!(shown.contains("a\\u{1b}[2J"), "{shown}");
    let rest = run(&format!("queue jobs q --cursor {}", shown.split_whitespace().last().unwrap()));
    assert_eq!(rest["jobs"][0]["payload_preview"], "b");
    let id = rest["jobs"][0]["id"].as_str().unwrap();
    assert!(cluster.printed(&["queue", "job", "q", id]).contains("waiting"));
    assert_eq!(run(&format!("queue cancel q {id} --include-dead"))["outcome"], "cancelled");
    assert_eq!(run(&format!("queue job q {id}"))["state"], "finished");

    run("queue pause q");
    let listed = json!({"name": "q", "is_paused": true, "workers": 0, "waiting": 2, "scheduled": 0, "running": 0,
        "dead": 0, "is_estimate": false});
    assert_eq!(run("queue list"), json!([listed]));
    run("queue resume q --max-unacked-records 5");
    run("queue resume q");
    run("queue pause q");
    run("queue resume q");
    assert_eq!(run("sub describe q")["max_unacked_records"], 5);

    assert_ne!(cluster.run(&["queue", "purge", "q"]).0, Some(0));
    assert_eq!(run("queue status q")["waiting_records"], 2);
    assert_eq!(run("queue purge q --force"), json!({"jobs_before": 2, "jobs_after": 0, "jobs_running": 0}));
}
