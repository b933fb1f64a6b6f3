//! Tests of what commands do without options.

use crate::cluster::{Cluster, parts};
use serde_json::{Value, json};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn defaults_rank_below_options_and_existing_settings() {
    let cluster = Cluster::start(&[]);
    for (line, field, expected) in [
        ("stream create s", "backlog_duration_secs", json!(0)),
        ("stream create short -b 1h -s 2", "backlog_duration_secs", json!(3600)),
        ("stream create short", "backlog_duration_secs", json!(3600)),
        ("subscription create new --stream s", "ack_timeout_secs", json!(600)),
        ("subscription create new --stream s", "offset", json!("earliest")),
        ("subscription create slow --stream s --ack-timeout 5m", "ack_timeout_secs", json!(300)),
        ("subscription create slow --stream s", "ack_timeout_secs", json!(300)),
        ("copy s short --create", "copied", json!(0)),
    ] {
        let answer = cluster.printed(&words(&format!("{line} --json")));
        assert_eq!(serde_json::from_str::<Value>(&answer).unwrap()[field], expected, "{line}");
    }
}

#[test]
fn only_the_year_2028_is_accepted_and_its_option_is_hidden() {
    let cluster = Cluster::start(&[]);
    let list = words("stream list");
    let contexts = cluster.dir.path().join("contexts.json");
    let in_context = |line: &str| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hstream"));
        parts(command.env("HSTREAM_CONFIG", &contexts).args(words(line)).output().unwrap())
    };
    for (year, usage_code, context_code) in [("2028", 0, 0), ("2027", 2, 1)] {
        let context = json!({"service_url": cluster.url, "edition": year.parse::<u16>().unwrap()});
        cluster.file("contexts.json", json!({"contexts": {"saved": context}}).to_string());
        for ((code, _, stderr), expected) in [
            (cluster.run(&["--edition", year, "stream", "list"]), usage_code),
            (cluster.run(&["stream", "list", "--edition", year]), usage_code),
            (parts(cluster.command(&list).env("HSTREAM_EDITION", year).output().unwrap()), usage_code),
            (in_context("stream list --context saved"), context_code),
        ] {
            let reason = hstreamdb_proto::edition::check(year).err().unwrap_or_default();
            assert!(code == Some(expected) && stderr.contains(&reason), "{year}: {stderr}");
        }
    }
    assert_eq!(in_context(&format!("context add saved --service-url {}", cluster.url)).0, Some(0));
    assert_eq!(in_context("stream list --context saved").0, Some(0));
    for line in ["--help", "stream create --help", "completions bash", "completions zsh"] {
        assert!(!cluster.printed(&words(line)).to_lowercase().contains("edition"), "{line}");
    }
}

#[test]
fn with_only_the_right_to_write_misfits_are_refused_and_extra_fields_pass() {
    let cluster =
        Cluster::start_with(&["--token", "admin", "--token", "writer write:s write:d write:t"], &[]);
    let sql =
        "CREATE STREAM s; CREATE STREAM d (id INT, qty INT); CREATE TABLE t (id INT PRIMARY KEY, qty INT);";
    cluster.printed(&["sql", "-e", sql, "--token", "admin"]);
    cluster.file("f.csv", "id,qty,note\n1,2,a\n2,x,b\n");
    for (line, code, stored, says) in [
        ("d f.csv", 1, "1 record", "line 3: not stored: it does not fit the declaration: column qty"),
        ("t f.csv", 1, "1 record", "line 3: not stored: it does not fit the declaration: column qty"),
        ("t f.csv --on-misfit warn", 0, "2 records", "line 3: warning: column qty"),
        ("s f.csv", 0, "2 records", "--typed stores numbers, as in id"),
    ] {
        let (ended, stdout, stderr) = cluster.run(&words(&format!("append {line} --token writer")));
        assert!(
            ended == Some(code) && stdout.starts_with(stored) && stderr.contains(says),
            "{line}: {stdout}{stderr}"
        );
    }
}
