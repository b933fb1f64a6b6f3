//! Tests of `--edition`.

use crate::cluster::{Cluster, parts};
use serde_json::Value;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn the_edition_ranks_above_the_defaults_and_below_options_and_existing_settings() {
    let cluster = Cluster::start(&[("old", 2)]);
    for (line, field, expected) in [
        ("stream create s", "backlog_duration_secs", 0),
        ("stream create short -b 1h", "backlog_duration_secs", 3600),
        ("stream create old", "backlog_duration_secs", 7 * 86_400),
        ("subscription create new --stream s", "ack_timeout_secs", 60),
        ("subscription create slow --stream s --ack-timeout 5m", "ack_timeout_secs", 300),
        ("subscription create slow --stream s", "ack_timeout_secs", 300),
        ("copy s old --create", "copied", 0),
    ] {
        let answer = cluster.printed(&words(&format!("{line} --edition 2027 --json")));
        assert_eq!(serde_json::from_str::<Value>(&answer).unwrap()[field], expected, "{line}");
    }
    let again = words("stream create s");
    assert_eq!(cluster.run(&again).0, Some(1));
    for (year, code) in [("2027", 0), ("2026", 2)] {
        assert_eq!(
            parts(cluster.command(&again).env("HSTREAM_EDITION", year).output().unwrap()).0,
            Some(code)
        );
    }
    cluster.printed(&words("context add new --edition 2027"));
    let mut in_context = std::process::Command::new(env!("CARGO_BIN_EXE_hstream"));
    in_context.env("HSTREAM_CONFIG", cluster.dir.path().join("contexts.json"));
    let (code, _, stderr) = parts(in_context.args(again).args(["--context", "new"]).output().unwrap());
    assert_eq!(code, Some(0), "{stderr}");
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
        let (ended, stdout, stderr) =
            cluster.run(&words(&format!("append {line} --edition 2027 --token writer")));
        assert!(
            ended == Some(code) && stdout.starts_with(stored) && stderr.contains(says),
            "{line}: {stdout}{stderr}"
        );
    }
}
