//! Encodes the input of a mirror's destination. Each function appends one line.

use super::position::MirrorPosition;
use super::table::Condition;
use crate::airbyte::write::put_line;
use crate::airbyte::{ConfiguredStream, StreamName};
use crate::sink::lines::{number, put, put_members};
use hstream_records::commit_log::{TableSchema, Uncaptured};
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::change::TableState;
use hstreamdb_proto::change::field::RECORD_ID;
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

/// Returns the catalog entry of a table, which has the source's declaration.
pub(super) fn configured(name: StreamName, schema: &TableSchema) -> ConfiguredStream {
    // Serialising a JSON value cannot fail.
    let text = to_raw_value(&schema.json_schema).unwrap_or_default();
    ConfiguredStream::for_destination(
        name,
        &text,
        Vec::new(),
        vec![RECORD_ID.to_owned()],
        schema.version.into(),
    )
}

pub(super) fn catalog(out: &mut Vec<u8>, catalog: &str) {
    out.extend_from_slice(br#"{"type":"CATALOG","catalog":"#);
    put_line(out, catalog);
    out.extend_from_slice(b"}\n");
}

pub(super) fn condition(out: &mut Vec<u8>, name: &StreamName, Condition { state, reason }: &Condition) {
    line(
        out,
        &json!({"type": "TABLE", "table": {"stream_descriptor": name, "state": state, "reason": reason}}),
    );
}

/// Says that a table has all its records. With `is_expected`, that is no failure.
pub(super) fn dropped(out: &mut Vec<u8>, name: &StreamName, reason: &str, is_expected: bool) {
    let state = TableState::Failed;
    let dropped = if is_expected { "expected" } else { "unexpected" };
    let table = json!({"stream_descriptor": name, "state": state, "reason": reason, "dropped": dropped});
    line(out, &json!({"type": "TABLE", "table": table}));
}

pub(super) fn uncaptured(out: &mut Vec<u8>, tables: &[Uncaptured]) {
    line(out, &json!({"type": "UNCAPTURED", "uncaptured": tables}));
}

pub(super) fn resume(out: &mut Vec<u8>, name: &StreamName) {
    line(out, &json!({"type": "RESUME", "resume": {"stream_descriptor": name}}));
}

pub(super) fn snapshot(out: &mut Vec<u8>, name: &StreamName, bound: &str) {
    line(out, &json!({"type": "SNAPSHOT", "snapshot": {"stream_descriptor": name, "bound": bound}}));
}

pub(super) fn state(out: &mut Vec<u8>, position: &MirrorPosition) {
    out.extend_from_slice(
        br#"{"type":"STATE","state":{"type":"GLOBAL","global":{"stream_states":[],"shared_state":"#,
    );
    // Serialising into a `Vec` cannot fail.
    let _ = serde_json::to_writer(&mut *out, position);
    out.extend_from_slice(b"}}}\n");
}

fn line(out: &mut Vec<u8>, message: &Value) {
    put(out, format_args!("{message}\n"));
}

/// Encodes the records of one table.
#[derive(Debug)]
pub(super) struct RecordLines {
    /// The start of the lines of the last batch, up to the index in the record id.
    head: Vec<u8>,
    /// The length of the part of `head` that all batches share.
    shared: usize,
    batch: Option<(ShardId, Lsn)>,
}

impl RecordLines {
    pub fn new(table: &StreamName) -> RecordLines {
        let name = json!(table.name);
        let namespace = json!(table.namespace);
        let head = format!(r#"{{"type":"RECORD","record":{{"stream":{name},"namespace":{namespace},"#);
        RecordLines { shared: head.len(), head: head.into_bytes(), batch: None }
    }

    /// `object` is the text of a JSON object.
    pub fn record(
        &mut self,
        out: &mut Vec<u8>,
        (shard, lsn, index): (ShardId, Lsn, u32),
        time_ms: u64,
        object: &str,
    ) {
        if self.batch.replace((shard, lsn)) != Some((shard, lsn)) {
            self.head.truncate(self.shared);
            put(
                &mut self.head,
                format_args!(r#""emitted_at":{time_ms},"data":{{"{RECORD_ID}":"{shard}-{lsn}-"#),
            );
        }
        out.extend_from_slice(&self.head);
        number(out, index);
        out.push(b'"');
        put_members(out, object);
        out.extend_from_slice(b"}}\n");
    }
}
