//! One running `read`.

use super::store::Store;
use hstream_testkit::HANG_TIMEOUT;
use serde_json::{Value, json};
use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, Command, Stdio},
    sync::mpsc::{Receiver, RecvTimeoutError, sync_channel},
    time::{Duration, Instant},
};

/// Interval between checks of a condition while the program prints nothing.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The error that has ended the program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failed {
    pub message: String,
    /// `config_error`, `transient_error` or `system_error`.
    pub kind: String,
}

impl Failed {
    /// Reads a TRACE message with an error.
    pub fn of(message: &Value) -> Option<Failed> {
        let error = &message["trace"]["error"];
        Some(Failed {
            message: error["message"].as_str()?.into(),
            kind: error["failure_type"].as_str()?.into(),
        })
    }
}

/// The program is killed on drop. It is under backpressure whenever no method of its run is being called.
#[derive(Debug)]
pub struct Run<'a> {
    pub store: &'a mut Store,
    /// Whether states are confirmed as they arrive.
    pub confirms: bool,
    child: Child,
    lines: Receiver<String>,
    failed: Option<Failed>,
    has_ended: bool,
}

impl<'a> Run<'a> {
    pub(super) fn start(mut command: Command, store: &'a mut Store, confirms: bool) -> Run<'a> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let (sender, lines) = sync_channel(64);
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Run { store, confirms, child, lines, failed: None, has_ended: false }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the next line as the program has printed it, without storing it.
    pub fn line(&mut self) -> String {
        let line = self.lines.recv_timeout(HANG_TIMEOUT).expect("the program prints a line");
        assert!(!line.contains(r#""type":"TRACE""#), "{line}");
        line
    }

    /// Stores the next message, if one arrives soon.
    pub fn poll(&mut self) -> Option<Value> {
        let line = self.lines.recv_timeout(POLL_INTERVAL);
        self.has_ended = line == Err(RecvTimeoutError::Disconnected);
        let line = line.ok()?;
        let message: Value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line}"));
        self.store.apply(&message);
        self.failed = self.failed.take().or_else(|| Failed::of(&message));
        if self.confirms && message["type"] == "STATE" {
            self.confirm();
        }
        Some(message)
    }

    /// Confirms the last stored state.
    pub fn confirm(&mut self) {
        let line = format!("{}\n", json!({"type": "STATE", "state": self.store.state}));
        // The program may have ended.
        let _ = self.child.stdin.as_mut().unwrap().write_all(line.as_bytes());
    }

    /// Stores messages up to the first one that is wanted, and returns it.
    pub fn message(&mut self, what: &str, mut is_wanted: impl FnMut(&Value) -> bool) -> Value {
        let end = Instant::now() + HANG_TIMEOUT;
        loop {
            match self.poll() {
                Some(message) if is_wanted(&message) => return message,
                _ => self.assert_alive(what, end),
            }
        }
    }

    /// Stores messages up to the next state.
    pub fn state(&mut self) -> Value {
        self.message("a state", |message| message["type"] == "STATE")["state"].take()
    }

    /// Stores messages up to the next catalog, and returns its only stream. No record or truncation may precede it.
    pub fn catalog(&mut self) -> Value {
        let is_wanted =
            |message: &Value| matches!(message["type"].as_str(), Some("CATALOG" | "RECORD" | "TRUNCATE"));
        let mut message = self.message("a catalog", is_wanted);
        assert_eq!(message["catalog"]["streams"].as_array().map(Vec::len), Some(1), "{message}");
        message["catalog"]["streams"][0].take()
    }

    /// Stores messages up to the next record, and returns its row. No catalog may precede it.
    pub fn row(&mut self) -> Value {
        let is_wanted = |message: &Value| matches!(message["type"].as_str(), Some("CATALOG" | "RECORD"));
        let mut message = self.message("a record", is_wanted);
        assert_eq!(message["type"], "RECORD", "{message}");
        message["record"]["data"]["value"].take()
    }

    /// Stores messages until the condition holds. It is checked every few milliseconds, not after each message.
    pub fn until(&mut self, what: &str, mut condition: impl FnMut(&Store) -> bool) {
        let end = Instant::now() + HANG_TIMEOUT;
        while !condition(self.store) {
            self.assert_alive(what, end);
            let next_check = Instant::now() + POLL_INTERVAL;
            while self.poll().is_some() && Instant::now() < next_check {}
        }
    }

    /// Stores messages until the stream's table has exactly these rows, in any order.
    pub fn until_rows(&mut self, stream: &str, expected: &[Value]) {
        let sorted = |rows: &[Value]| {
            let mut texts: Vec<String> = rows.iter().map(Value::to_string).collect();
            texts.sort();
            texts
        };
        let (expected, end) = (sorted(expected), Instant::now() + HANG_TIMEOUT);
        self.until(&format!("the rows of {stream}"), |store| {
            let actual = sorted(&store.rows(stream));
            let first_difference = || {
                let extra = actual.iter().find(|row| expected.binary_search(row).is_err());
                let missing = expected.iter().find(|row| actual.binary_search(row).is_err());
                format!("{stream} has the extra row {extra:?}, and lacks {missing:?}")
            };
            assert!(
                actual == expected || Instant::now() + Duration::from_secs(1) < end,
                "{}",
                first_difference()
            );
            actual == expected
        });
    }

    /// Stores messages until a table has a state, and returns the reason.
    pub fn until_condition(&mut self, stream: &str, state: &str) -> String {
        let (what, end) = (format!("{stream} is {state}"), Instant::now() + HANG_TIMEOUT);
        while self.store.condition(stream).0 != state {
            self.assert_alive(&what, end);
            self.poll();
        }
        self.store.condition(stream).1.to_owned()
    }

    /// Stores messages up to the next warning about a subject, and returns its text.
    pub fn warning(&mut self, subject: &str) -> String {
        let message = self.message(subject, |message| message["log"]["hstream"]["warning"] == subject);
        message["log"]["message"].as_str().unwrap().to_owned()
    }

    /// Stores messages up to the next row of a snapshot.
    pub fn snapshot_row(&mut self) {
        self.message("a row of a snapshot", |message| message["record"]["op"] == "snapshot");
    }

    /// Stores all remaining messages, and returns how the program has ended.
    pub fn end(mut self) -> Result<(), Failed> {
        let end = Instant::now() + HANG_TIMEOUT;
        while !self.has_ended {
            assert!(Instant::now() < end, "the program has not ended");
            self.poll();
        }
        let status = self.child.wait().unwrap();
        assert_eq!(status.code(), Some(i32::from(self.failed.is_some())), "{:?}", self.failed);
        self.failed.take().map_or(Ok(()), Err)
    }

    fn assert_alive(&self, what: &str, end: Instant) {
        assert!(!self.has_ended, "the program has ended before {what}: {:?}", self.failed);
        assert!(Instant::now() < end, "timeout while waiting for {what}; the log: {:?}", self.store.log);
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
