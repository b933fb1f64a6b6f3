//! Tests of `subscribe` and `copy` against real servers.

use crate::cluster::{Cluster, interrupt, parts};
use std::io::{BufRead as _, BufReader};

#[test]
fn subscribe_acknowledges_only_printed_records() {
    let cluster = Cluster::start(&[("s", 1)]);
    let options = ["--stream", "s", "--offset", "earliest", "--redeliver-on-disconnect"];
    cluster.printed(&[&["subscription", "create", "jobs"][..], &options].concat());
    cluster.with_input(&["append", "s"], b"1\n2\n3\n4\n");
    let take = |more: &[&str]| cluster.printed(&[&["subscribe", "jobs", "-n", "2"][..], more].concat());
    assert_eq!(take(&["--ack", "none"]), "1\n2\n");
    assert_eq!(take(&[]), "1\n2\n");
    let mut child = cluster.spawn(&["subscribe", "jobs", "-o", "json"]);
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    for value in ["\"value\":\"3\"", "\"value\":\"4\""] {
        let line = lines.next().unwrap();
        assert!(line.contains(value), "{line}");
    }
    interrupt(&child);
    let output = child.wait_with_output().unwrap();
    assert_eq!((output.status.code(), output.stderr), (Some(0), Vec::new()));
    cluster.with_input(&["append", "s"], b"5\n");
    assert_eq!(cluster.printed(&["subscribe", "jobs", "-n", "1"]), "5\n");
    let (code, _, stderr) = cluster.run(&["subscribe", "nothing"]);
    assert!(code == Some(1) && stderr.contains("nothing"), "{stderr}");
}

#[test]
fn exec_acknowledges_only_after_success_and_a_piped_queue_must_choose() {
    let cluster = Cluster::start(&[]);
    cluster.printed(&["queue", "create", "q"]);
    cluster.with_input(&["append", "q"], b"$(echo a)\nflaky\n");
    let (code, stdout, stderr) = cluster.run(&["subscribe", "q"]);
    assert!(code == Some(1) && stdout.is_empty() && stderr.contains("--exec"), "{stderr}");
    let command = r#"read -r job; echo "$job $HSTREAM_DELIVERY_COUNT"; test "$job $HSTREAM_DELIVERY_COUNT" != 'flaky 1'"#;
    let (code, stdout, stderr) = cluster.run(&["subscribe", "q", "--exec", command, "--until-caught-up"]);
    assert_eq!((code, stdout.as_str()), (Some(0), "$(echo a) 1\nflaky 1\nflaky 2\n"), "{stderr}");
    assert!(stderr.contains("failed with exit status: 1"), "{stderr}");
    cluster.with_input(&["append", "q"], b"last\n");
    assert_eq!(cluster.printed(&["subscribe", "q", "--ack", "read", "-n", "1"]), "last\n");
}

#[test]
fn a_read_or_copy_that_has_skipped_records_finishes_and_fails() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.with_input(&["append", "s"], b"first\n");
    let first: serde_json::Value = serde_json::from_str(&cluster.printed(&["read", "s", "--json"])).unwrap();
    let copy = ["copy", "s", "saved", "--create", "--state", "state"];
    cluster.printed(&copy);
    cluster.with_input(&["append", "s"], b"trimmed\n");
    cluster.printed(&["stream", "trim", "s", "--before", "latest"]);
    cluster.with_input(&["append", "s"], b"kept\n");
    let read = ["read", "s", "--from", first["id"].as_str().unwrap()];
    for (words, output) in [(&read[..], "kept\n"), (&copy, "1 records copied\n")] {
        let (code, stdout, stderr) = cluster.run(words);
        assert_eq!((code, stdout.as_str()), (Some(1), output));
        assert!(stderr.contains("missing (trimmed)"), "{stderr}");
    }
    assert_eq!(cluster.printed(&["read", "s"]), "kept\n");
}

/// Records left in a pipe when its reader exits are not acknowledged.
#[test]
#[cfg(target_os = "linux")]
fn records_unread_from_a_pipe_are_redelivered() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.printed(&["subscription", "create", "q", "--stream", "s", "--offset", "earliest"]);
    let numbers: String = (1..=50).map(|number| format!("{number}\n")).collect();
    cluster.with_input(&["append", "s"], numbers.as_bytes());
    let into = |reader: &str| {
        let script = format!("\"$@\" subscribe q | {reader}");
        let mut shell = std::process::Command::new("bash");
        let program = [env!("CARGO_BIN_EXE_hstream"), "--service-url", &cluster.url];
        shell.args(["-c", &script, "bash"]).args(program).env_remove("HSTREAM_TOKEN");
        parts(shell.output().unwrap())
    };
    for (reader, received) in [
        ("head -n 3", "1\n2\n3\n"),
        ("true", ""),
        ("while read -r x; do echo \"$x\"; test \"$x\" != 5 || break; done", "4\n5\n"),
        ("sed 2q", "6\n7\n"),
        ("python3 -c 'import sys; print(sys.stdin.readline(), end=str())'", "8\n"),
    ] {
        assert_eq!(into(reader), (Some(0), received.to_owned(), String::new()), "{reader}");
    }
    assert_eq!(cluster.printed(&["subscribe", "q", "-n", "2"]), "9\n10\n");
    // `--ack written` loses them.
    cluster.printed(&["subscription", "create", "w", "--stream", "s"]);
    let mut child = cluster.spawn(&["subscribe", "w", "--ack", "written"]);
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert!(child.wait().unwrap().success());
    cluster.with_input(&["append", "s"], b"51\n");
    assert_eq!(cluster.printed(&["subscribe", "w", "-n", "1"]), "51\n");
}

#[test]
fn stalled_pipe_reader_does_not_block_an_interrupt() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.printed(&["subscription", "create", "q", "--stream", "s", "--offset", "earliest"]);
    let long = "x".repeat(300_000);
    cluster.with_input(&["append", "s"], format!("1\n{long}\n3\n4\n").as_bytes());
    let mut child = cluster.spawn(&["subscribe", "q"]);
    let mut reader = BufReader::new(child.stdout.take().unwrap());
    for expected in ["1", &long, "3"] {
        let mut line = String::new();
        reader.read_line(&mut line).unwrap();
        assert_eq!(line.trim_end(), expected);
    }
    interrupt(&child);
    assert!(child.wait().unwrap().success());
    assert_eq!(cluster.printed(&["subscribe", "q", "-n", "1"]), "4\n");
}

#[test]
fn copy_keeps_keys_attributes_and_order_and_resumes() {
    let (here, there) = (Cluster::start(&[("s", 2)]), Cluster::start(&[]));
    let lines = |numbers: std::ops::Range<u32>| -> String {
        numbers
            .map(|n| {
                format!(
                    "{{\"key\":\"{}\",\"attributes\":{{\"n\":\"{n}\"}},\"value\":{{\"n\":{n}}}}}\n",
                    n % 5
                )
            })
            .collect()
    };
    here.with_input(&["append", "s", "-f", "records"], lines(0..500).as_bytes());
    let copy = ["copy", "s", "t", "--create", "--to-service-url", &there.url, "--state", "place"];
    assert_eq!(here.printed(&copy), "500 records copied\n");
    here.with_input(&["append", "s", "-f", "records"], lines(500..600).as_bytes());
    assert_eq!(here.printed(&copy), "100 records copied\n");
    assert_eq!(here.printed(&copy), "0 records copied\n");
    for key in 0..5 {
        let read = there.printed(&["read", "t", "--key", &key.to_string(), "-o", "json"]);
        let held: Vec<&str> =
            read.lines().map(|line| line.split_once(",\"attributes\"").unwrap().1).collect();
        let expected: Vec<String> = (0..600)
            .filter(|n| n % 5 == key)
            .map(|n| format!(":{{\"n\":\"{n}\"}},\"value\":{{\"n\":{n}}}}}"))
            .collect();
        assert_eq!(held, expected);
    }
    assert!(there.printed(&["stream", "describe", "t"]).contains("| 2 "));
    let (code, _, stderr) = here.run(&["copy", "s", "s", "-f"]);
    assert!(code == Some(1) && stderr.contains("into itself"), "{stderr}");
    here.file("place", "elsewhere");
    let (code, _, stderr) = here.run(&copy);
    assert!(
        code == Some(1) && stderr.contains("place is not a checkpoint file of `hstream copy`"),
        "{stderr}"
    );
}
