//! Tests of JSON Lines files, and of behaviour that all targets share.

use crate::support::{Setup, catalog, ended, record, sqlite, state};
use serde_json::{Value, json};
use std::fs;

fn files() -> (Setup, Value) {
    (Setup::new(json!({"type": "jsonl"})), catalog(json!({}), json!({})))
}

#[test]
fn records_are_written_verbatim() {
    let (setup, catalog) = files();
    let lines = [
        r#"{"type":"LOG","log":{"level":"INFO","message":"m"}}"#.to_owned(),
        ended("STARTED"),
        record(r#"{"b": 1.2500, "a":"\u00e4"}"#),
        String::new(),
        state(1),
        r#"{"type":"TRACE","trace":{"type":"ESTIMATE","emitted_at":1}}"#.to_owned(),
        r#"{"type":"STATE","state":{"data":{"legacy":true}}}"#.to_owned(),
        record(r#"{"last":1e400}"#),
    ];
    let outcome = setup.write_all(&catalog, &lines);
    assert_eq!(outcome.states(), [&lines[4], &lines[6]]);
    let text = fs::read_to_string(setup.file("users.jsonl")).unwrap();
    assert_eq!(
        text, "{\"b\": 1.2500, \"a\":\"\\u00e4\"}\n{\"last\":1e400}\n",
        "what comes behind the last state counts, too"
    );
}

#[test]
fn resent_records_of_an_interrupted_stream_are_not_duplicated() {
    let (setup, catalog) = files();
    setup.write_all(&catalog, &[record(r#"{"n":1}"#), state(1), record(r#"{"n":2}"#), ended("INCOMPLETE")]);
    setup.write_all(&catalog, &[record(r#"{"n":2}"#), state(2), ended("COMPLETE")]);
    assert_eq!(fs::read_to_string(setup.file("users.jsonl")).unwrap(), "{\"n\":1}\n{\"n\":2}\n");
}

#[test]
fn records_are_deduplicated_by_id() {
    let (setup, catalog) = files();
    let data = |id: &str| format!(r#"{{"_hstream_record_id":"{id}"}}"#);
    let lines = |ids: &[&str]| ids.iter().map(|id| record(&data(id))).chain([state(1)]).collect::<Vec<_>>();
    setup.write_all(&catalog, &lines(&["7-9-0", "7-9-1", "8-1-0", "7-10-0"]));
    // Resend the records, as after a lost acknowledgement.
    setup.write_all(&catalog, &lines(&["7-9-1", "8-1-0", "7-10-0", "7-10-1", "8-1-1"]));
    let expected = ["7-9-0", "7-9-1", "8-1-0", "7-10-0", "7-10-1", "8-1-1"].map(data).join("\n");
    assert_eq!(fs::read_to_string(setup.file("users.jsonl")).unwrap(), expected + "\n");
}

#[test]
fn recovery_truncates_only_uncommitted_lines() {
    let (setup, catalog) = files();
    let path = setup.file("users.jsonl");
    // A file from another program, with an unterminated last line.
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, "{\"theirs\":1}").unwrap();
    setup.write_all(&catalog, &[record(r#"{"n":1}"#), state(1)]);
    let committed = "{\"theirs\":1}\n{\"n\":1}\n";
    assert_eq!(fs::read_to_string(&path).unwrap(), committed);
    // The state of the file after a crash.
    fs::write(&path, format!("{committed}{{\"n\":2}}\n{{\"n\"")).unwrap();
    setup.write_all(&catalog, &[record(r#"{"n":2}"#), state(2)]);
    assert_eq!(fs::read_to_string(&path).unwrap(), format!("{committed}{{\"n\":2}}\n"));
    // A collector has moved the file away, so a new one starts.
    fs::rename(&path, setup.file("old.jsonl")).unwrap();
    setup.write_all(&catalog, &[record(r#"{"n":3}"#), state(3)]);
    assert_eq!(fs::read_to_string(&path).unwrap(), "{\"n\":3}\n");
}

#[test]
fn a_generation_replaces_a_file_as_a_whole() {
    let (setup, _) = files();
    let stream = |generation: u32| {
        catalog(json!({}), json!({"generation_id": generation, "minimum_generation_id": generation}))
    };
    let text = || fs::read_to_string(setup.file("users.jsonl")).unwrap();
    setup.write_all(&stream(1), &[record(r#"{"n":1}"#), state(1)]);
    setup.write_all(&stream(1), &[record(r#"{"n":2}"#), state(2)]);
    assert_eq!(text(), "{\"n\":1}\n{\"n\":2}\n");
    let outcome = setup.write(&stream(2), &[record(r#"{"n":3}"#), state(3)]);
    assert_eq!(outcome.failure().1, "transient_error");
    assert_eq!(text(), "{\"n\":1}\n{\"n\":2}\n");
    let outcome = setup.write_all(&stream(2), &[record(r#"{"n":3}"#), state(3), ended("COMPLETE")]);
    assert_eq!((text(), outcome.states()), ("{\"n\":3}\n".to_owned(), vec![&*state(3)]));
    setup.write_all(&stream(2), &[record(r#"{"n":4}"#), state(4), ended("COMPLETE")]);
    assert_eq!(text(), "{\"n\":3}\n{\"n\":4}\n");
}

#[test]
fn stream_names_cannot_escape_the_folder() {
    let (setup, _) = files();
    let name = "../../etc/users";
    let catalog =
        json!({"streams": [{"stream": {"name": name}}, {"stream": {"name": ".hidden", "namespace": "n"}}]});
    setup.write_all(
        &catalog,
        &[json!({"type": "RECORD", "record": {"stream": name, "data": {}}}).to_string()],
    );
    let visible =
        fs::read_dir(setup.file("")).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let mut visible: Vec<String> = visible.filter(|name| !name.starts_with('.')).collect();
    visible.sort();
    assert!(
        visible.len() == 2 && visible[0].starts_with("_.._.._etc_users_") && visible[1] == "n..hidden.jsonl",
        "{visible:?}"
    );
}

/// A runtime deletes the program's working directory after the run.
#[test]
fn relative_folder_is_refused_under_a_runtime() {
    let (mut setup, catalog) = files();
    setup.arguments = vec!["--files".to_owned(), "files".to_owned()];
    let refused = setup.write(&catalog, &[record("{}")]);
    let (message, kind) = refused.failure();
    assert!(message.contains("--files files as an absolute path") && kind == "config_error", "{message}");
    assert!(!setup.file("").exists());
    setup.under_a_runtime = false;
    setup.write_all(&catalog, &[record("{}")]);
    assert_eq!(fs::read_to_string(setup.file("users.jsonl")).unwrap(), "{}\n");
}

#[test]
fn invalid_input_fails_the_run_with_the_reason() {
    let (setup, catalog) = files();
    for (line, message) in [
        (
            "{\"type\":\"RECORD\",\"record\":{\"stre",
            "line 3 of the input is not a message of the Airbyte protocol: it is cut off",
        ),
        (
            "Traceback hidden",
            "line 3 of the input is not a message of the Airbyte protocol: it cannot be read",
        ),
        (
            r#"{"type":"RECORD","record":{"stream":"other","data":{}}}"#,
            "a record of the stream \"other\", which the catalog does not have",
        ),
        (r#"{"type":"RECORD","record":{"stream":"users","data":[]}}"#, "a record is not a JSON object"),
    ] {
        let outcome = setup.write(&catalog, &[record(r#"{"n":1}"#), state(1), line.to_owned()]);
        let (failure, kind) = outcome.failure();
        assert!(failure.contains(message) && !failure.contains("hidden"), "{failure}");
        assert_eq!((kind, outcome.states().len()), ("system_error", 1));
    }
}

/// Simulates a full disk, where a write succeeds only in part.
#[test]
fn full_disk_neither_loses_nor_duplicates_records() {
    // Emit a state after every tenth record.
    let lines = |states: usize| {
        let pad = "x".repeat(1000);
        let tens = (states..30).flat_map(|ten| {
            let records = (ten * 10..ten * 10 + 10).map(|n| record(&format!(r#"{{"n":{n},"pad":"{pad}"}}"#)));
            records.chain([state(ten)]).collect::<Vec<_>>()
        });
        tens.collect::<Vec<_>>()
    };
    let catalog = catalog(json!({"n": {"type": "integer"}, "pad": {"type": "string"}}), json!({}));
    for (config, reason) in [
        (json!({"type": "jsonl"}), "File too large"),
        (json!({"type": "sqlite", "path": "all.db"}), "disk I/O error"),
    ] {
        let setup = Setup::new(config);
        let full = setup.write_within(200, &catalog, &lines(0));
        let (why, kind) = full.failure();
        assert!(why.starts_with("cannot ") && why.contains(reason), "{why}");
        let confirmed = full.states().len();
        assert!(kind == "transient_error" && (5..30).contains(&confirmed), "{kind} after {confirmed} states");
        setup.write_all(&catalog, &lines(confirmed));
        let numbers: Vec<usize> = if setup.file("all.db").exists() {
            let rows = sqlite(&setup.file("all.db"), "SELECT n FROM users ORDER BY rowid");
            rows.into_iter().map(|row| row[0].parse().unwrap()).collect()
        } else {
            let text = fs::read_to_string(setup.file("users.jsonl")).unwrap();
            let number = |line: &str| line.parse::<Value>().unwrap()["n"].as_u64().unwrap() as usize;
            text.lines().map(number).collect()
        };
        assert_eq!(numbers, (0..300).collect::<Vec<_>>());
    }
}
