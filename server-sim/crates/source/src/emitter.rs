//! Buffers the messages of a `read`, and writes them to stdout in large blocks.

use crate::{
    catalog::{self, StreamName},
    condition::Condition,
    confirmations, json,
    state::State,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use serde_json::{Value, json};
use std::{
    collections::HashMap,
    fmt::Display,
    io::Write as _,
    time::{SystemTime, UNIX_EPOCH},
};

/// The buffer is written once it has this size.
const FLUSH_BYTES: usize = 64 << 10;

/// The encoded start of the RECORD messages of one stream.
#[derive(Debug, Clone)]
pub struct RecordPrefix(Vec<u8>);

impl RecordPrefix {
    pub fn new(stream: &StreamName) -> RecordPrefix {
        let mut text = br#"{"type":"RECORD","record":{"stream":"#.to_vec();
        json::string(&mut text, &stream.name);
        if let Some(namespace) = &stream.namespace {
            text.extend_from_slice(br#","namespace":"#);
            json::string(&mut text, namespace);
        }
        RecordPrefix(text)
    }
}

/// Returns whether the runtime understands transactions, positions and the conditions of tables.
pub fn has_transactions() -> bool {
    std::env::var_os("HSTREAM_TRANSACTIONS").is_some_and(|value| value == "1")
}

/// The reason for removing all rows of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Truncation {
    /// The table was truncated in the database. The number is an ordinal, as in [`Operation`].
    Statement(u64),
    /// All its rows follow.
    Snapshot,
}

/// The cause of a record. The number is its ordinal, which increases within a transaction and is the same in a replay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Snapshot,
    Insert(u64),
    Update(u64),
    Delete(u64),
}

impl Operation {
    fn write(self, out: &mut Vec<u8>) {
        let (text, ordinal) = match self {
            Operation::Snapshot => return out.extend_from_slice(br#","op":"snapshot""#),
            Operation::Insert(ordinal) => (br#","op":"insert","ordinal":"#, ordinal),
            Operation::Update(ordinal) => (br#","op":"update","ordinal":"#, ordinal),
            Operation::Delete(ordinal) => (br#","op":"delete","ordinal":"#, ordinal),
        };
        out.extend_from_slice(text);
        json::number(out, ordinal);
    }
}

/// Appends the old row of a change as a JSON object.
pub type OldRow<'a> = &'a dyn Fn(&mut Vec<u8>) -> Result<()>;

/// The output of a `read`. Its methods block while the runtime applies backpressure.
///
/// It leaves out the messages and fields that the runtime does not understand.
#[derive(Debug, Default)]
pub struct Emitter {
    buffer: Vec<u8>,
    /// The field that follows a record's prefix, with the time of the buffer's first message.
    emitted_at: String,
    /// The last catalog entry that was sent for each stream.
    declared: HashMap<StreamName, Value>,
    /// The last condition that was sent for each stream since its snapshot began.
    conditions: HashMap<StreamName, (Condition, String)>,
    /// The id of the last snapshot of each stream that has had parts in this run.
    divided: HashMap<StreamName, Option<u64>>,
    /// Whether a timeline was sent.
    is_framed: bool,
    timeline_id: String,
    /// The BEGIN message of a transaction that has no record yet.
    opening: Vec<u8>,
    /// The position of the open transaction.
    transaction: Option<u64>,
    /// All transactions up to this position have been added.
    reached: u64,
    /// The same, as far as the runtime was told.
    announced: u64,
}

impl Emitter {
    /// Names the history in which positions are comparable. It precedes all other messages, and abandons an open
    /// transaction.
    ///
    /// The transactions after `start` follow. `end` is the current end of the database's log.
    pub fn timeline(&mut self, id: &str, start: Option<u64>, end: u64) -> Result<()> {
        self.is_framed = has_transactions();
        id.clone_into(&mut self.timeline_id);
        self.opening.clear();
        (self.transaction, self.reached, self.announced) = (None, 0, 0);
        self.extension(&json!({"type": "TIMELINE", "timeline": {"id": id, "start": start, "end": end}}))
    }

    pub fn timeline_id(&self) -> &str {
        &self.timeline_id
    }

    /// Opens a transaction, which is sent only if it gets a record. `id` must need no escapes in JSON.
    pub fn begin(&mut self, position: u64, unix_micros: i64, id: impl Display) {
        if self.is_framed {
            self.transaction = Some(position);
            self.opening.clear();
            let _ = writeln!(
                self.opening,
                r#"{{"type":"BEGIN","begin":{{"position":{position},"time":{unix_micros},"id":"{id}"}}}}"#
            );
        }
    }

    /// Ends the open transaction, if there is one.
    pub fn commit(&mut self) {
        let Some(position) = self.transaction.take() else { return };
        if self.opening.is_empty() {
            self.buffer.extend_from_slice(b"{\"type\":\"COMMIT\"}\n");
            self.announced = position;
        }
        self.opening.clear();
        self.reach(position);
    }

    /// Notes that all transactions up to `position` have been added. The next flush outside a transaction reports it.
    pub fn reach(&mut self, position: u64) {
        self.reached = self.reached.max(position);
    }

    /// Adds a record that is not a change. `data` appends its JSON object, on one line. If `data` fails, the record is
    /// left out.
    pub fn record(
        &mut self,
        prefix: &RecordPrefix,
        data: impl FnOnce(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        self.add(prefix, None, |_| Ok(()), data)
    }

    /// Adds a change record, as [`Emitter::record`] does.
    pub fn change(
        &mut self,
        prefix: &RecordPrefix,
        operation: Operation,
        old: Option<OldRow<'_>>,
        data: impl FnOnce(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let fields = |out: &mut Vec<u8>| {
            let Some(old) = old else { return Ok(()) };
            out.extend_from_slice(br#","old":"#);
            old(out)
        };
        self.add(prefix, Some(operation), fields, data)
    }

    /// Reports a row that has no JSON form, so that the runtime skips it or fails. `key` appends its key as an object.
    pub fn reject(
        &mut self,
        prefix: &RecordPrefix,
        operation: Operation,
        failure: Failure,
        key: impl FnOnce(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        if !self.is_framed {
            return Err(failure);
        }
        let fields = |out: &mut Vec<u8>| {
            out.extend_from_slice(br#","rejected":"#);
            json::string(out, &failure.message);
            Ok(())
        };
        self.add(prefix, Some(operation), fields, |out| {
            out.push(b'{');
            let start = out.len();
            out.extend_from_slice(br#""key":"#);
            key(out).unwrap_or_else(|_| out.truncate(start));
            out.push(b'}');
            Ok(())
        })
    }

    fn add(
        &mut self,
        prefix: &RecordPrefix,
        operation: Option<Operation>,
        fields: impl FnOnce(&mut Vec<u8>) -> Result<()>,
        data: impl FnOnce(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        if self.emitted_at.is_empty() {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
            self.emitted_at = format!(r#","emitted_at":{now}"#);
        }
        let out = &mut self.buffer;
        out.append(&mut self.opening);
        let start = out.len();
        out.extend_from_slice(&prefix.0);
        out.extend_from_slice(self.emitted_at.as_bytes());
        if let Some(operation) = operation.filter(|_| self.is_framed) {
            operation.write(out);
            fields(out).inspect_err(|_| out.truncate(start))?;
        }
        out.extend_from_slice(br#","data":"#);
        data(out).inspect_err(|_| out.truncate(start))?;
        out.extend_from_slice(b"}}\n");
        if out.len() >= FLUSH_BYTES { self.flush() } else { Ok(()) }
    }

    /// Sends the catalog entry of the stream's following records, unless this run has just sent the same one.
    ///
    /// A runtime without the extension does not expect a catalog during a `read`, and gets none.
    pub fn declare(&mut self, stream: &StreamName, entry: Value) -> Result<()> {
        if !confirmations::are_sent() || self.declared.get(stream) == Some(&entry) {
            return Ok(());
        }
        self.message(&catalog::message(std::slice::from_ref(&entry)))?;
        self.declared.insert(stream.clone(), entry);
        Ok(())
    }

    /// Reports that the table no longer has the rows of earlier records.
    pub fn truncate(&mut self, stream: &StreamName, reason: Truncation) -> Result<()> {
        let mut truncate = json!({"stream_descriptor": stream, "snapshot": reason == Truncation::Snapshot});
        match reason {
            Truncation::Statement(ordinal) if self.is_framed => {
                self.buffer.append(&mut self.opening);
                truncate["ordinal"] = json!(ordinal);
            }
            Truncation::Statement(_) => {}
            Truncation::Snapshot => drop(self.conditions.remove(stream)),
        }
        self.message(&json!({"type": "TRUNCATE", "truncate": truncate}))
    }

    /// Starts a further part of the snapshot `id`. After `None`, no run continues the table's snapshot.
    pub fn snapshot_part(&mut self, stream: &StreamName, id: Option<u64>) -> Result<()> {
        self.conditions.remove(stream);
        self.divided.insert(stream.clone(), id);
        let part = json!({"stream_descriptor": stream, "id": id});
        self.extension(&json!({"type": "SNAPSHOT_PART", "snapshot_part": part}))
    }

    /// Returns the ids of the snapshots that may continue, from this run and from earlier ones.
    pub fn open_snapshots(&self) -> Vec<u64> {
        let earlier = std::env::var("HSTREAM_OPEN_SNAPSHOTS").unwrap_or_default();
        earlier.split(' ').map(|id| id.parse().ok()).chain(self.divided.values().copied()).flatten().collect()
    }

    /// Ends a snapshot that has the transactions up to `position`.
    pub fn end_snapshot(&mut self, stream: &StreamName, position: u64) -> Result<()> {
        let end = json!({"stream_descriptor": stream, "position": position});
        self.extension(&json!({"type": "SNAPSHOT_END", "snapshot_end": end}))
    }

    /// Reports a table's condition, unless this run has just sent the same one. A problem also goes to the log.
    pub fn condition(&mut self, stream: &StreamName, condition: Condition, reason: &str) -> Result<()> {
        if self.conditions.get(stream).is_some_and(|last| last.0 == condition && last.1 == reason) {
            return Ok(());
        }
        self.conditions.insert(stream.clone(), (condition, reason.to_owned()));
        if !reason.is_empty() && ![Condition::Copying, Condition::CatchingUp].contains(&condition) {
            output::log("WARN", reason)?;
        }
        let table = json!({"stream_descriptor": stream, "state": condition, "reason": reason});
        if condition == Condition::Dropped {
            self.declared.remove(stream);
        }
        self.extension(&json!({"type": "TABLE", "table": table}))
    }

    fn extension(&mut self, message: &Value) -> Result<()> {
        if self.is_framed { self.message(message) } else { Ok(()) }
    }

    /// Sends a state, which covers all earlier records.
    pub fn state(&mut self, state: &State) -> Result<()> {
        self.message(&state.message())
    }

    /// Sends a message after all earlier ones.
    pub fn message(&mut self, message: &Value) -> Result<()> {
        self.announce();
        self.buffer.extend_from_slice(message.to_string().as_bytes());
        self.buffer.push(b'\n');
        self.flush()
    }

    fn announce(&mut self) {
        if self.is_framed && self.transaction.is_none() && self.reached > self.announced {
            self.announced = self.reached;
            let _ = writeln!(self.buffer, r#"{{"type":"REACHED","position":{}}}"#, self.reached);
        }
    }

    /// Writes the buffer. Call it before waiting for more input.
    pub fn flush(&mut self) -> Result<()> {
        self.announce();
        let mut output = std::io::stdout().lock();
        let written = output.write_all(&self.buffer).and_then(|()| output.flush());
        self.buffer.clear();
        self.buffer.shrink_to(2 * FLUSH_BYTES);
        self.emitted_at.clear();
        written.map_err(|error| {
            Failure::system(format!("cannot answer the runtime that started this program: {error}"))
        })
    }
}
