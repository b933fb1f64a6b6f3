//! Tests of `append`, `read` and `tail` against real servers.

use crate::cluster::{Cluster, interrupt, parts};
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use std::io::{BufRead as _, BufReader, Write as _};

#[test]
fn lines_round_trip_in_every_encoding() {
    let cluster = Cluster::start(&[("s", 1)]);
    let text = "Grün\r\n\r\n two \nlast";
    let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
    for (name, bytes) in [
        ("plain", text.as_bytes().to_vec()),
        ("marked", [b"\xef\xbb\xbf", text.as_bytes()].concat()),
        ("little", [vec![0xff, 0xfe], utf16(u16::to_le_bytes)].concat()),
        ("big", [vec![0xfe, 0xff], utf16(u16::to_be_bytes)].concat()),
    ] {
        cluster.file(name, bytes);
        assert_eq!(cluster.printed(&["append", "s", name]), "3 records stored\n", "{name}");
    }
    cluster.file("unmarked", utf16(u16::to_le_bytes));
    cluster.printed(&["append", "s", "--encoding", "utf-16le", "unmarked"]);
    cluster.file("old", b"Gr\xfcn");
    cluster.printed(&["append", "s", "--encoding", "windows-1252", "old"]);
    assert_eq!(cluster.printed(&["read", "s"]), "Grün\n two \nlast\n".repeat(5) + "Grün\n");
    assert_eq!(cluster.printed(&["tail", "s", "-n", "2"]), "last\nGrün\n");
    // Invalid UTF-8 is stored unchanged.
    let (code, ..) = cluster.with_input(&["append", "s", "--encoding", "utf-8"], b"a\xff\x00b\n");
    assert_eq!(code, Some(0));
    let output = cluster.command(&["tail", "s", "-n", "1"]).output().unwrap();
    assert_eq!(output.stdout, b"a\xff\x00b\n");
}

#[test]
fn a_repeated_input_is_stored_once_and_can_be_scheduled() {
    let cluster = Cluster::start(&[]);
    let run = |line: &str| cluster.printed(&line.split(' ').collect::<Vec<_>>());
    run("stream create s -b 7d --idempotency-window 1h");
    assert!(run("stream describe s").contains("Idempotency window: 3600 seconds"));
    assert!(run("stream alter s --idempotency-window 2h").contains("Idempotency window: 7200 seconds"));
    cluster.file("a.ndjson", "{\"id\": 1} {\"id\": 1}\n{\"id\": 2}\n");
    cluster.file("b.csv", "id,n\n2,a\n3,b\n");
    assert_eq!(run("append s a.ndjson --idempotency-key day --lines 2"), "1 record stored\n");
    assert_eq!(run("append s a.ndjson --idempotency-key day"), "2 records stored, 1 duplicate skipped\n");
    assert_eq!(
        run("append s a.ndjson b.csv --typed --idempotency-key-from id --delay 1h"),
        "3 records stored, 2 duplicates skipped\n"
    );
    for (flag, value, input, reason) in [
        ("--idempotency-key-from", "id", "{}", "no \"id\" to take the idempotency key"),
        ("--idempotency-key-from", "id", "{\"id\": 123456789012345678901234567890}", "too long"),
        ("--delay", "8d", "x", "retention"),
        ("--deliver-at", "2099-01-31T12:00:00Z", "x", "retention"),
    ] {
        let (code, _, said) = cluster.with_input(&["append", "s", flag, value], input.as_bytes());
        assert!(code == Some(1) && said.contains(reason), "{said}");
    }
    for date in ["20270105", "202701051300"] {
        let (code, _, said) = cluster.with_input(&["append", "s", "--deliver-at", date], b"");
        assert!(code != Some(0) && said.contains("without separators"), "{said}");
    }
    assert_eq!(run("read s").lines().count(), 6);

    let due_times = |command: &str| -> Vec<Option<String>> {
        let time = |line: &str| {
            serde_json::from_str::<serde_json::Value>(line).unwrap()["deliver_at"].as_str().map(str::to_owned)
        };
        run(&format!("{command} -o json")).lines().map(time).collect()
    };
    let original = due_times("tail s");
    assert_eq!(original.iter().flatten().count(), 3);
    cluster.file("dump", run("read s -o json"));
    assert!(run("queue create t --idempotency-window 3h").contains("10800"));
    run("copy s t");
    run("append t dump --format records");
    run("copy s t --ignore-due-times");
    run("append t dump --format records --delay 0s");
    assert_eq!(due_times("read t"), [original.clone(), original, vec![None; 12]].concat());
}

#[test]
fn a_copy_stops_exactly_at_a_refused_due_time() {
    let cluster = Cluster::start(&[("s", 1)]);
    let run = |command: &str| cluster.printed(&Vec::from_iter(command.split(' ')));
    let record = |(value, minutes)| {
        let time = chrono::Utc::now() + chrono::TimeDelta::minutes(minutes);
        format!("{}\n", serde_json::json!({"value": value, "deliver_at": time.to_rfc3339()}))
    };
    cluster.file("dump", [("a", -1), ("b", 5), ("c", -1), ("d", 60), ("e", -1)].map(record).concat());
    run("append s dump --format records");
    run("stream create short -b 10m");
    let (code, _, said) = cluster.with_input(&["copy", "s", "short", "--state", "position"], b"");
    assert!(
        code == Some(1) && said.contains("3 records copied") && said.contains("--ignore-due-times"),
        "{said}"
    );
    run("copy s short --state position --ignore-due-times");
    assert_eq!(run("read short"), run("read s"));
}

#[test]
fn keys_come_from_fields_columns_and_separators() {
    let cluster = Cluster::start(&[("s", 3)]);
    cluster.file("a.ndjson", "{\"id\": 7, \"text\": \"x\"}\n\n{\"id\":\"b\",\"n\":{\"a\":[1,null]}}\r\n");
    cluster.file("b.csv", "id;price; name \r\n007;1.5;\"a;\"\"b\"\"\nc\"\r\n\r\n8;;\r\n");
    assert_eq!(cluster.printed(&["append", "s", "--key-from", "id", "a.ndjson"]), "2 records stored\n");
    assert_eq!(
        cluster.printed(&["append", "s", "--key-from", "id", "--typed", "b.csv"]),
        "2 records stored\n"
    );
    let (code, stdout, _) = cluster.with_input(&["append", "s", "--separator", "@"], b"k@v@w\nno key\n");
    assert_eq!((code, stdout.as_str()), (Some(0), "2 records stored\n"));
    // A spreadsheet's "Unicode text".
    let sheet: Vec<u8> =
        "\u{feff}id\tname\r\nu\tGrün\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    cluster.file("c.txt", sheet);
    assert_eq!(
        cluster.printed(&["append", "s", "-f", "csv", "--key-from", "id", "c.txt"]),
        "1 record stored\n"
    );
    let by_key = |key| cluster.printed(&["read", "s", "--key", key]);
    assert_eq!(by_key("7"), "{\"id\":7,\"text\":\"x\"}\n");
    assert_eq!(by_key("b"), "{\"id\":\"b\",\"n\":{\"a\":[1,null]}}\n");
    assert_eq!(by_key("007"), "{\"id\":\"007\",\"name\":\"a;\\\"b\\\"\\nc\",\"price\":1.5}\n");
    assert_eq!(by_key("u"), "{\"id\":\"u\",\"name\":\"Grün\"}\n");
    assert_eq!(by_key("8"), "{\"id\":\"8\",\"name\":null,\"price\":null}\n");
    assert_eq!((by_key("k"), by_key("")), ("v@w\n".to_owned(), "no key\n".to_owned()));
}

#[test]
fn failed_lines_are_reported_by_number_and_can_be_retried() {
    let cluster = Cluster::start(&[("s", 1)]);
    let long = format!("{{\"a\":\"{}\"}}", "x".repeat(9 << 20));
    let digits = format!("{{\"a\":5,\"n\":{}}}", "7".repeat(39));
    let lines = ["{\"a\":1}", "{\"a\":", "", "[1]", &digits, &long, "{\"b\":2}", "{\"a\":3}"];
    cluster.file("in.ndjson", lines.join("\n"));
    let (code, stdout, stderr) = cluster.run(&["append", "s", "in.ndjson", "--key-from", "a"]);
    assert_eq!((code, stdout.as_str()), (Some(1), "2 records stored\n"));
    for says in [
        "in.ndjson: line 2: not stored: it is not valid JSON: EOF while parsing a value at column 5",
        "line 4: not stored: it is not a JSON object",
        "line 5: not stored: it cannot be stored as an HRecord",
        "line 6: not stored: it is longer than 8 MiB",
        "line 7: not stored: it has no \"a\"",
        "5 lines were not stored; once that is correct, --lines 2,4-7 appends what is missing",
    ] {
        assert!(stderr.contains(says), "{says}: {stderr}");
    }
    cluster.file("in.ndjson", "x\n{\"a\":2}\nx\n{\"a\":4}\n{\"a\":5}\n{\"a\":6}\n{\"a\":7}\n{\"a\":8}");
    assert_eq!(cluster.printed(&["append", "s", "in.ndjson", "--lines", "2,4-7"]), "5 records stored\n");
    let read = cluster.printed(&["read", "s"]);
    assert_eq!(read.matches(char::is_numeric).collect::<String>(), "1324567");

    cluster.file("rows.csv", "a,b\r\n1,\"x\ny\"\r\n\r\n1,2,3\r\n5,6");
    let (code, stdout, stderr) = cluster.run(&["append", "s", "rows.csv", "--json"]);
    assert_eq!(code, Some(1));
    assert!(
        stderr.contains("rows.csv: line 5: not stored: it has 3 columns, but line 1 names 2"),
        "{stderr}"
    );
    assert!(stdout.contains("\"missing_lines\":\"5\"") && stdout.contains("\"stored\":2"), "{stdout}");
    for (name, text, says) in [
        ("twice.csv", "a,a\n1,2\n".to_owned(), "names two columns \"a\""),
        ("open.csv", format!("a,b\n1,\"{}", "x\n".repeat(5 << 20)), "maybe a quote is not closed"),
    ] {
        cluster.file(name, text);
        let (code, stdout, stderr) = cluster.run(&["append", "s", name]);
        assert_eq!((code, stdout.as_str()), (Some(1), "0 records stored\n"));
        assert!(stderr.contains(says), "{stderr}");
    }
    let (code, _, stderr) = cluster.run(&["append", "nowhere", "rows.csv"]);
    assert!(code == Some(1) && stderr.contains("`hstream stream create nowhere` creates it"), "{stderr}");
}

#[test]
fn output_formats_preserve_record_contents() {
    let cluster = Cluster::start(&[("s", 1), ("copy", 1), ("text", 1)]);
    cluster.file("a.ndjson", "{\"x\":1,\"y\":\"a,b\"}\n{\"x\":[2],\"z\":true}\n");
    cluster.printed(&["append", "s", "a.ndjson", "--key", "k"]);
    let (code, stdout, stderr) = cluster.run(&["read", "s", "-o", "csv"]);
    assert_eq!((code, stdout.as_str()), (Some(1), "x,y\n1,\"a,b\"\n"));
    assert!(stderr.contains("a record with z,") && stderr.contains("--fields"), "{stderr}");
    let chosen = cluster.printed(&["read", "s", "-o", "csv", "--fields", "@key,z,x"]);
    assert_eq!(chosen, "@key,z,x\nk,,1\nk,true,[2]\n");
    cluster.with_input(&["append", "text"], b"{\"a\":1,\"b\":2}\n");
    assert_eq!(cluster.printed(&["read", "text", "-o", "csv", "--fields", "a,b"]), "a,b\n1,2\n");

    cluster.with_input(&["append", "s"], b"text\n\xff\n");
    let dump = cluster.printed(&["read", "s", "-o", "json"]);
    let first = dump.lines().next().unwrap();
    assert!(
        first.starts_with("{\"id\":\"")
            && first.ends_with(",\"key\":\"k\",\"value\":{\"x\":1,\"y\":\"a,b\"}}")
    );
    assert!(dump.contains("\"value\":\"text\"") && dump.contains("\"base64\":\"/w==\""), "{dump}");
    cluster.file("dump", &dump);
    assert_eq!(cluster.printed(&["append", "copy", "-f", "records", "dump"]), "4 records stored\n");
    let held = |text: &str| -> Vec<String> {
        text.lines().map(|line| line.split_once("\"key\"").unwrap().1.to_owned()).collect()
    };
    assert_eq!(held(&cluster.printed(&["read", "copy", "-o", "json"])), held(&dump));
}

#[test]
fn read_honours_range_limit_and_shard_options() {
    let cluster = Cluster::start(&[("s", 2)]);
    cluster.with_input(&["append", "s", "--separator", "@"], b"a@1\nb@2\nc@3\nd@4\n");
    assert_eq!(cluster.printed(&["read", "s", "--from", "-10m"]).lines().count(), 4);
    assert_eq!(cluster.printed(&["read", "s", "--until", "-10m"]), "");
    assert_eq!(cluster.printed(&["read", "s", "--from", "latest"]), "");
    assert_eq!(cluster.printed(&["read", "s", "-n", "3"]).lines().count(), 3);
    let all = cluster.printed(&["read", "s", "-o", "json"]);
    let shard = |line: &str| line.split(['"', '-']).nth(3).unwrap().to_owned();
    let first = all.lines().next().map(shard).unwrap();
    let of_shard = cluster.printed(&["read", "s", "--shard", &first, "-o", "json"]);
    let expected: Vec<&str> = all.lines().filter(|line| shard(line) == first).collect();
    assert_eq!(of_shard.lines().collect::<Vec<_>>(), expected);
    let last = expected.last().unwrap();
    let id = last.split('"').nth(3).unwrap();
    assert!(cluster.printed(&["read", "s", "--from", id, "-o", "json"]).contains(last));
    let (code, _, stderr) = cluster.run(&["read", "s", "--from", "yesterday"]);
    assert!(code == Some(2) && stderr.contains("-10m"), "{stderr}");
}

#[test]
fn follow_prints_new_records_until_interrupt_or_closed_pipe() {
    let cluster = Cluster::start(&[("s", 2)]);
    cluster.with_input(&["append", "s", "--separator", "@"], b"k@old\nother@old\n");
    for words in [&["tail", "-f", "s", "--key", "k"][..], &["read", "-f", "s", "--key", "k"]] {
        let mut child = cluster.spawn(words);
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "old");
        // Each line is stored as soon as it is entered.
        let mut typing = cluster.spawn(&["append", "s", "--separator", "@"]);
        typing.stdin.as_mut().unwrap().write_all(b"other@x\nk@new\n").unwrap();
        assert_eq!(lines.next().unwrap().unwrap(), "new");
        assert!(typing.wait_with_output().unwrap().status.success());
        interrupt(&child);
        let output = child.wait_with_output().unwrap();
        assert_eq!((output.status.code(), output.stderr), (Some(0), Vec::new()));
        cluster.printed(&["stream", "delete", "-f", "s"]);
        cluster.printed(&["stream", "create", "s"]);
        cluster.with_input(&["append", "s", "--separator", "@"], b"k@old\n");
    }
    let mut child = cluster.spawn(&["tail", "-f", "s"]);
    let mut reader = BufReader::new(child.stdout.take().unwrap());
    reader.read_line(&mut String::new()).unwrap();
    // Nothing more is appended: the command ends because its reader has gone.
    drop(reader);
    let output = child.wait_with_output().unwrap();
    assert_eq!((output.status.code(), output.stderr), (Some(0), Vec::new()));
}

#[test]
fn interrupted_append_reports_the_remaining_lines() {
    let cluster = Cluster::start(&[("s", 1)]);
    let mut child = cluster.spawn(&["append", "s", "-"]);
    child.stdin.as_mut().unwrap().write_all(b"one\ntwo\n").unwrap();
    let mut seen = cluster.spawn(&["read", "-f", "-n", "2", "s"]);
    assert!(seen.wait().unwrap().success());
    interrupt(&child);
    let input = child.stdin.take();
    let (code, stdout, stderr) = parts(child.wait_with_output().unwrap());
    drop(input);
    assert_eq!((code, stdout.as_str()), (Some(130), "2 records stored\n"));
    assert!(stderr.contains("--lines 3- appends what is missing"), "{stderr}");
}

/// Runs a command on a pseudo-terminal, using Python's standard library, and returns its output.
fn on_a_terminal(cluster: &Cluster, words: &[&str]) -> String {
    let terminal = "import pty, sys; pty.spawn(sys.argv[1:])";
    let mut command = std::process::Command::new("python3");
    command.args(["-c", terminal, env!("CARGO_BIN_EXE_hstream"), "--service-url", &cluster.url]).args(words);
    command.env("TERM", "xterm").env_remove("NO_COLOR").current_dir(cluster.dir.path());
    command.stdin(std::process::Stdio::null());
    parts(command.output().unwrap()).1
}

#[test]
fn bars_and_colours_are_for_terminals() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.file("lines", "some text\n".repeat(50_000));
    let shown = on_a_terminal(&cluster, &["append", "s", "lines"]);
    assert!(shown.contains("/s, ") && shown.contains(" left, "), "{shown}");
    assert!(shown.trim_end().ends_with("50000 records stored"), "{shown}");
    assert_eq!(cluster.printed(&["append", "s", "lines"]), "50000 records stored\n");
    assert!(on_a_terminal(&cluster, &["node", "status"]).contains('\u{1b}'));
    assert!(!cluster.printed(&["node", "status"]).contains('\u{1b}'));
}

#[test]
fn csv_output_guards_formulas_and_round_trips() {
    let cluster = Cluster::start(&[("s", 1), ("t", 1)]);
    let lines = [
        r#"{"=a":"=1+1","b":"@x","c":-2,"d":"-2.5"}"#,
        r#"{"=a":"'=1+1","b":"'tis","c":1,"d":"+49 30 1"}"#,
        r#"{"=a":"\t=1","b":"a;=1+1;","c":0,"d":"-"}"#,
    ];
    cluster.file("in.ndjson", lines.join("\n"));
    cluster.printed(&["append", "s", "in.ndjson", "--key", "=k"]);
    let table = cluster.printed(&["read", "s", "-o", "csv", "--fields", "@key,=a,b,c,d"]);
    let expected = "@key,'=a,b,c,d\n'=k,'=1+1,'@x,-2,-2.5\n'=k,''=1+1,'tis,1,'+49 30 1\n'=k,\"'\t'=1\",\"a;'=1+1;\",0,-\n";
    assert_eq!(table, expected);
    let plain = cluster.printed(&["read", "s", "-o", "csv", "--raw", "-n", "1"]);
    assert_eq!(plain, "=a,b,c,d\n=1+1,@x,-2,-2.5\n");
    let lone = cluster.printed(&["read", "s", "-o", "csv", "--fields", "d,c"]);
    assert!(lone.ends_with("\n\"-\",0\n"), "{lone}");
    cluster.file("out.csv", cluster.printed(&["read", "s", "-o", "csv"]));
    cluster.printed_with_hint(&["append", "t", "out.csv"]);
    let text =
        |line: &str| line.replace("-2,", "\"-2\",").replace(":1,", ":\"1\",").replace(":0,", ":\"0\",");
    assert_eq!(cluster.printed(&["read", "t"]), text(&(lines.join("\n") + "\n")));
}

#[test]
fn stalled_append_reports_waiting_records_and_timeout() {
    let cluster = Cluster::start(&[("s", 1)]);
    let mut child = cluster.spawn(&["append", "s"]);
    child.stdin.as_mut().unwrap().write_all(b"1\n").unwrap();
    eventually_blocking("the first record is stored", HANG_TIMEOUT, || {
        !cluster.printed(&["read", "s"]).is_empty()
    });
    cluster.server.pause().unwrap();
    child.stdin.as_mut().unwrap().write_all(b"2\n").unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    let line = lines.next().unwrap();
    assert!(line.contains("append") && line.contains("; 1 record waiting, trying again for "), "{line}");
    interrupt(&child);
    let line = lines.next().unwrap();
    assert!(line.contains("waiting for 1 record; giving up after 10 s"), "{line}");
    cluster.server.resume().unwrap();
    let (code, stdout, _) = parts(child.wait_with_output().unwrap());
    assert_eq!((code, stdout.as_str()), (Some(130), "2 records stored\n"));
}
