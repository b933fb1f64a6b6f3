//! Tests of files that another program moves, deletes or truncates during a run.

use crate::support::{Setup, catalog, record, sqlite, state};
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    ops::Range,
    path::Path,
    process::{Child, ChildStdin, ChildStdout},
};

/// A running program.
struct Run(Child, ChildStdin, BufReader<ChildStdout>);

fn numbered(n: u64, pad: usize) -> String {
    record(&format!(r#"{{"_hstream_record_id":"1-{n}-0","n":{n},"pad":"{}"}}"#, "x".repeat(pad)))
}

fn users() -> Value {
    catalog(json!({"n": {"type": "integer"}}), json!({}))
}

impl Run {
    fn start(setup: &Setup) -> Run {
        let (child, input, output) = setup.start(&users());
        Run(child, input, output)
    }

    fn send(&mut self, numbers: Range<u64>, pad: usize) {
        numbers.for_each(|n| writeln!(self.1, "{}", numbered(n, pad)).unwrap());
    }

    /// Sends records and a state. Returns the next message.
    fn commit(&mut self, numbers: Range<u64>) -> Value {
        let lines: Vec<String> = numbers.map(|n| numbered(n, 0)).chain([state(1)]).collect();
        self.1.write_all((lines.join("\n") + "\n").as_bytes()).unwrap();
        let mut line = String::new();
        self.2.read_line(&mut line).unwrap();
        line.parse().unwrap()
    }

    fn confirm(&mut self, numbers: Range<u64>) {
        let message = self.commit(numbers);
        assert_eq!(message["type"], "STATE", "{message}");
    }

    /// Expects that the program asks for a retry instead of confirming the records.
    fn fail(mut self, numbers: Range<u64>) {
        let error = &self.commit(numbers)["trace"]["error"];
        assert!(error["message"].as_str().unwrap().starts_with("another program"), "{error}");
        assert_eq!(error["failure_type"], "transient_error");
        assert_eq!(self.0.wait().unwrap().code(), Some(1));
    }

    fn end(self) {
        let Run(mut child, input, _output) = self;
        drop(input);
        assert!(child.wait().unwrap().success());
    }
}

/// The ways to archive a file, as `mv`, `gzip` and logrotate's `create` and `copytruncate` do.
const ARCHIVERS: [fn(&Path, &Path); 4] = [move_away, copy_and_delete, move_and_create, copy_and_truncate];

fn move_away(path: &Path, archive: &Path) {
    fs::rename(path, archive).unwrap();
}

fn copy_and_delete(path: &Path, archive: &Path) {
    fs::copy(path, archive).unwrap();
    fs::remove_file(path).unwrap();
}

fn move_and_create(path: &Path, archive: &Path) {
    move_away(path, archive);
    fs::write(path, "").unwrap();
}

fn copy_and_truncate(path: &Path, archive: &Path) {
    fs::copy(path, archive).unwrap();
    fs::write(path, "").unwrap();
}

fn numbers(path: &Path) -> Vec<u64> {
    let text = fs::read_to_string(path).unwrap();
    text.lines().map(|line| line.parse::<Value>().unwrap()["n"].as_u64().unwrap()).collect()
}

#[test]
fn records_after_archiving_go_to_a_new_file() {
    for archiver in ARCHIVERS {
        let setup = Setup::new(json!({"type": "jsonl"}));
        let (path, archive) = (setup.file("users.jsonl"), setup.file("archive"));
        let mut run = Run::start(&setup);
        run.confirm(1..2);
        archiver(&path, &archive);
        run.confirm(2..4);
        run.end();
        setup.write_all(&users(), &[numbered(3, 0), numbered(4, 0), state(1)]);
        assert_eq!((numbers(&archive), numbers(&path)), (vec![1], vec![2, 3, 4]));
    }
}

#[test]
fn a_folder_that_was_moved_is_created_again() {
    let setup = Setup::new(json!({"type": "jsonl", "path": "out"}));
    let mut run = Run::start(&setup);
    run.confirm(1..2);
    move_away(&setup.file("out"), &setup.file("old"));
    run.confirm(2..3);
    assert!(fs::File::open(setup.file("out/.users.jsonl.lock")).unwrap().try_lock().is_err());
    run.end();
    assert_eq!(
        [numbers(&setup.file("old/users.jsonl")), numbers(&setup.file("out/users.jsonl"))],
        [[1], [2]]
    );
}

/// Confirms record 1, and waits until record 2 is in the file without being committed.
fn with_uncommitted_record(setup: &Setup) -> Run {
    const LARGER_THAN_THE_BUFFER: usize = 300 << 10;
    let mut run = Run::start(setup);
    run.confirm(1..2);
    run.send(2..3, LARGER_THAN_THE_BUFFER);
    eventually_blocking("the record is written", HANG_TIMEOUT, || {
        fs::read_to_string(setup.file("users.jsonl")).unwrap().matches('\n').count() >= 2
    });
    run
}

#[test]
fn uncommitted_records_move_to_the_new_file() {
    let setup = Setup::new(json!({"type": "jsonl"}));
    let (path, archive) = (setup.file("users.jsonl"), setup.file("archive"));
    let mut run = with_uncommitted_record(&setup);
    move_away(&path, &archive);
    run.confirm(3..4);
    run.end();
    assert_eq!((numbers(&archive), numbers(&path)), (vec![1], vec![2, 3]));
}

#[test]
fn uncommitted_records_that_were_truncated_are_not_confirmed() {
    let setup = Setup::new(json!({"type": "jsonl"}));
    let run = with_uncommitted_record(&setup);
    fs::write(setup.file("users.jsonl"), "").unwrap();
    run.fail(3..4);
    setup.write_all(&users(), &[numbered(2, 0), numbered(3, 0), state(1)]);
    assert_eq!(numbers(&setup.file("users.jsonl")), [2, 3]);
}

#[test]
fn an_archived_sqlite_file_has_the_confirmed_rows_and_gets_no_others() {
    for archiver in ARCHIVERS {
        let setup = Setup::new(json!({"type": "sqlite", "path": "a.db"}));
        let (path, archive) = (setup.file("a.db"), setup.file("archive.db"));
        let mut run = Run::start(&setup);
        run.confirm(1..2);
        archiver(&path, &archive);
        run.fail(2..4);
        setup.write_all(&users(), &[numbered(2, 0), numbered(3, 0), state(1)]);
        assert_eq!(sqlite(&archive, "SELECT n FROM users"), [["1"]]);
        assert_eq!(sqlite(&path, "SELECT n FROM users ORDER BY n"), [["2"], ["3"]]);
    }
}
