//! Encodes a destination's input: records, states and stream statuses, one JSON object per line.
//!
//! Only a destination with the extension `tables` gets other messages, because some fail on them.

use super::copy::KeptPosition;
use super::key_types::KeyTypes;
use super::payload::{Reading, Scratch};
use super::pending_states::{Offsets, StateId};
use super::schema::{ATTRIBUTES, DATA, ENCODING, Form, PAYLOAD, Schema, Undeclared};
use crate::airbyte::write::{self, Json, put_line};
use crate::airbyte::{Status, StreamName};
use crate::view_feed::CHANGE_COLUMN;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, SecondsFormat};
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::change::Attributes;
use hstreamdb_proto::change::field::{DELETED_AT, ORDER, RECORD_ID, TRUNCATE};
use serde_json::json;
use std::fmt::Write as _;
use std::io::Write as _;

/// The text after the data of a message.
const RECORD_END: &[u8] = b"}}\n";

/// A bound of a snapshot.
#[derive(Debug, Clone, Copy)]
pub(super) enum Bound {
    /// It replaces the truncate record at this index of the batch.
    Begin(u32),
    End,
}

/// Appends messages about one stream to a buffer.
#[derive(Debug)]
pub(super) struct Lines {
    stream: StreamName,
    /// Whether records get the [`ORDER`] field.
    ordered: bool,
    /// The prefix that all record lines of a batch share. It ends before the index in the record
    /// id.
    head: Vec<u8>,
    /// Offset of the data in `head`.
    data: usize,
    /// Offset of the record id in `head`.
    id: usize,
    /// The batch's prefix of the [`ORDER`] field.
    order: String,
    /// The append time of the batch.
    time_ms: u64,
    reading: Reading,
    scratch: Scratch,
    /// The number of appended records whose unpaired surrogates were replaced.
    pub repaired: u64,
    /// The current record without its type labels.
    plain: String,
    /// The types in the keys of the appended records.
    pub key_types: KeyTypes,
    /// Whether the deletions of a view are left out.
    pub omits_deletions: bool,
    /// The generation for the position in each state, if the destination keeps it.
    pub kept_generation: Option<u64>,
}

impl Lines {
    pub fn new(stream: StreamName, schema: &Schema, reading: Reading) -> Lines {
        Lines {
            stream,
            ordered: !schema.primary_key().is_empty(),
            head: Vec::new(),
            data: 0,
            id: 0,
            order: String::new(),
            time_ms: 0,
            reading,
            scratch: Scratch::default(),
            repaired: 0,
            plain: String::new(),
            key_types: KeyTypes::default(),
            omits_deletions: false,
            kept_generation: None,
        }
    }

    /// Starts a batch. `latest_ms` is the highest append time of the shard up to this batch.
    pub fn batch(&mut self, shard: ShardId, lsn: Lsn, time_ms: u64, latest_ms: u64) {
        self.time_ms = time_ms;
        self.head.clear();
        self.head.extend_from_slice(br#"{"type":"RECORD","record":{"stream":"#);
        json_text(&mut self.head, &self.stream.name);
        put(&mut self.head, format_args!(r#","emitted_at":{time_ms},"data":"#));
        self.data = self.head.len();
        put(&mut self.head, format_args!(r#"{{"{RECORD_ID}":""#));
        self.id = self.head.len();
        put(&mut self.head, format_args!("{shard}-{lsn}-"));
        if self.ordered {
            // Append times may go backwards, but the order must not. Zero-padded numbers sort
            // correctly as text.
            self.order = format!(r#""{ORDER}":"{latest_ms:013}-{lsn:019}-"#);
        }
    }

    /// Appends the record at `index` of the batch.
    ///
    /// # Errors
    /// [`Undeclared`]. Nothing is appended.
    pub fn record(
        &mut self,
        index: u32,
        record: &[u8],
        schema: &Schema,
        out: &mut Vec<u8>,
    ) -> Result<(), Undeclared> {
        let Lines {
            ordered,
            head,
            data,
            id,
            order,
            time_ms,
            reading,
            scratch,
            repaired,
            plain,
            key_types,
            omits_deletions,
            ..
        } = self;
        let payload = reading.read(record, scratch);
        let form = schema.form(payload)?;
        *repaired += u64::from(payload.is_repaired);
        if let Form::Object(text, _) = form {
            key_types.observe(text);
        }
        let form = if payload.is_literal { form } else { schema.without_labels(form, plain) };
        let deleted_ms = schema.is_deletion(&form).then_some(*time_ms);
        if *omits_deletions && deleted_ms.is_some() {
            return Ok(());
        }
        let envelope = head.get(..*data).unwrap_or_default();
        let id = head.get(*id..).unwrap_or_default();
        if let Form::Object(text, Some(position)) = form {
            out.extend_from_slice(envelope);
            // Copy the text before the old id, including any leading whitespace.
            put_line(out, text.get(..position.start).unwrap_or_default());
            out.push(b'"');
            out.extend_from_slice(id);
            put(out, format_args!("{index}\""));
            put_line(out, text.get(position.end..).unwrap_or_default());
            if *ordered {
                out.truncate(out.trim_ascii_end().len() - 1);
                put(out, format_args!(",{order}{index:010}\"}}"));
            }
            end_record(out, deleted_ms);
            return Ok(());
        }
        out.extend_from_slice(head);
        number(out, index);
        out.push(b'"');
        if *ordered {
            put(out, format_args!(",{order}{index:010}\""));
        }
        match form {
            Form::Object(text, _) => put_members(out, text),
            Form::Inside(text) => {
                put(out, format_args!(r#","{DATA}":"#));
                put_line(out, text);
                out.push(b'}');
            }
            Form::Text(text) => {
                put(out, format_args!(r#","{PAYLOAD}":"#));
                json_text(out, text);
                out.push(b'}');
            }
            Form::Binary(bytes) => {
                let text = STANDARD.encode(bytes);
                put(out, format_args!(r#","{PAYLOAD}":"{text}","{ENCODING}":"base64"}}"#));
            }
        }
        end_record(out, deleted_ms);
        Ok(())
    }

    /// Appends a record that removes all rows, or with `is_deferred` begins a snapshot. Its id and its time precede
    /// those of the stream's records.
    pub fn truncation(&mut self, shard: ShardId, time_ms: u64, is_deferred: bool, out: &mut Vec<u8>) {
        self.batch(shard, 0, time_ms, time_ms);
        if is_deferred {
            return self.snapshot(Bound::Begin(0), out);
        }
        out.extend_from_slice(self.head.get(..self.data).unwrap_or_default());
        self.truncation_data(0, out);
        end_record(out, None);
    }

    fn truncation_data(&self, index: u32, out: &mut Vec<u8>) {
        out.extend_from_slice(self.head.get(self.data..).unwrap_or_default());
        put(out, format_args!("{index}\""));
        if self.ordered {
            put(out, format_args!(",{}{index:010}\"", self.order));
        }
        put(out, format_args!(r#","{CHANGE_COLUMN}":"{TRUNCATE}"}}"#));
    }

    /// Appends a SNAPSHOT message.
    pub fn snapshot(&self, bound: Bound, out: &mut Vec<u8>) {
        put(
            out,
            format_args!(r#"{{"type":"SNAPSHOT","snapshot":{{"stream_descriptor":{},"#, json!(self.stream)),
        );
        match bound {
            Bound::Begin(index) => {
                out.extend_from_slice(br#""bound":"begin","data":"#);
                self.truncation_data(index, out);
            }
            Bound::End => out.extend_from_slice(br#""bound":"end""#),
        }
        out.extend_from_slice(RECORD_END);
    }

    /// Appends a state that covers every record before it.
    pub fn state(&self, mark: StateId, offsets: &Offsets, out: &mut Vec<u8>) {
        let StateId { run, state } = mark;
        let mut text = format!(r#"{{"run":{run},"state":{state},"shards":{{"#);
        for (position, (shard, reached)) in offsets.iter().enumerate() {
            let comma = if position == 0 { "" } else { "," };
            // Writing to a `String` cannot fail.
            let _ = write!(text, r#"{comma}"{shard}":"{}""#, reached.record(*shard));
        }
        text.push('}');
        if let Some(generation) = self.kept_generation {
            let _ = write!(
                text,
                r#","position":{}"#,
                json!(KeptPosition { generation, offsets: offsets.clone() })
            );
        }
        text.push('}');
        write::state(out, &self.stream, Json::parse(text.as_bytes()).unwrap_or(Json::EMPTY));
    }

    /// Appends the final status of the stream.
    pub fn status(&self, status: Status, now_ms: u64, out: &mut Vec<u8>) {
        write::stream_status(out, &self.stream, status, i64::try_from(now_ms).unwrap_or(i64::MAX));
    }
}

/// Closes a record message whose data is complete. A deletion gets its time as the last field of the data.
fn end_record(out: &mut Vec<u8>, deleted_ms: Option<u64>) {
    if let Some(time_ms) = deleted_ms {
        let time = i64::try_from(time_ms).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
        out.truncate(out.trim_ascii_end().len() - 1);
        put(
            out,
            format_args!(r#","{DELETED_AT}":"{}"}}"#, time.to_rfc3339_opts(SecondsFormat::Millis, true)),
        );
    }
    out.extend_from_slice(RECORD_END);
}

/// Adds the attributes of a stored record to the record message at the end of `out`.
pub(super) fn add_attributes(out: &mut Vec<u8>, record: &[u8]) {
    out.truncate(out.len() - RECORD_END.len());
    out.truncate(out.trim_ascii_end().len() - 1);
    put(out, format_args!(r#","{ATTRIBUTES}":{{"#));
    for (index, (name, value)) in Attributes::all(record).enumerate() {
        if index > 0 {
            out.push(b',');
        }
        json_text(out, &String::from_utf8_lossy(name));
        out.push(b':');
        json_text(out, &String::from_utf8_lossy(value));
    }
    out.extend_from_slice(b"}}");
    out.extend_from_slice(RECORD_END);
}

/// Appends the fields and the closing brace of a JSON object, after another field.
pub(super) fn put_members(out: &mut Vec<u8>, object: &str) {
    let rest = object.trim_ascii().get(1..).unwrap_or_default().trim_ascii_start();
    if rest != "}" {
        out.push(b',');
    }
    put_line(out, rest);
}

pub(super) fn put(out: &mut Vec<u8>, text: std::fmt::Arguments<'_>) {
    // Writing to a `Vec` cannot fail.
    let _ = out.write_fmt(text);
}

/// Appends a decimal number without `fmt`, which is too slow to call for every record.
pub(super) fn number(out: &mut Vec<u8>, mut number: u32) {
    let mut digits = [b'0'; 10];
    let mut from = digits.len();
    while let Some(digit) = from.checked_sub(1).and_then(|position| digits.get_mut(position)) {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
        from -= 1;
        if number == 0 {
            break;
        }
    }
    out.extend_from_slice(digits.get(from..).unwrap_or_default());
}

fn json_text(out: &mut Vec<u8>, text: &str) {
    // Serialising a string into a `Vec` cannot fail.
    let _ = serde_json::to_writer(out, text);
}

#[cfg(test)]
mod tests {
    use super::super::columns::Columns;
    use super::super::payload::tests::{stored, structured};
    use super::super::pending_states::ShardOffset;
    use super::*;
    use crate::settings;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    fn write(wanted: &settings::Schema, key: &[&str], payload: &[u8]) -> String {
        let key: Vec<String> = key.iter().map(|name| (*name).to_owned()).collect();
        let mut schema = Schema::new(wanted, &key, Columns::default());
        let record = stored(payload);
        schema.learn(Reading::default().read(&record, &mut Scratch::default()));
        let (mut lines, mut out) =
            (Lines::new(StreamName::new("a \"b\""), &schema, Reading::default()), b"before\n".to_vec());
        lines.batch(7, 1_000_000_000_000_000_004, 1_700_000_000_000, 1_700_000_000_000);
        lines.record(41, &record, &schema, &mut out).unwrap();
        String::from_utf8(out).unwrap().strip_prefix("before\n").unwrap().to_owned()
    }

    fn data(payload: &[u8]) -> String {
        let line = write(&settings::Schema::Learned, &[], payload);
        let (head, data) = line.split_once(r#","data":"#).unwrap();
        assert_eq!(head, r#"{"type":"RECORD","record":{"stream":"a \"b\"","emitted_at":1700000000000"#);
        data.strip_suffix("}}\n").unwrap().to_owned()
    }

    #[test]
    fn attributes_become_the_last_field() {
        use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader};
        let header =
            HStreamRecordHeader { attributes: [("a\"".into(), "b\n".into())].into(), ..Default::default() };
        let record =
            prost::Message::encode_to_vec(&HStreamRecord { header: Some(header), ..Default::default() });
        let mut line = b"{\"record\":{\"data\":{\"n\":1} }}\n".to_vec();
        add_attributes(&mut line, &record);
        let expected = json!({"record": {"data": {"n": 1, ATTRIBUTES: {"a\"": "b\n"}}}});
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&line).unwrap(), expected);
    }

    #[test]
    fn payload_is_written_verbatim_with_its_record_id() {
        let id = r#""_hstream_record_id":"7-1000000000000000004-41""#;
        for (payload, expected) in [
            (
                r#"{"a":1.2500,"b":[1e400, 9007199254740993]}"#,
                r#"ID,"a":1.2500,"b":[1e400, 9007199254740993]}"#,
            ),
            (" { } ", "ID}"),
            ("\n{\r\n \"a\": \"\\n\"\n}\n", r#"ID,"a": "\n" }"#),
            ("text \"x\"\n", r#"ID,"_payload":"text \"x\"\n"}"#),
            ("[1]", r#"ID,"_payload":"[1]"}"#),
            ("", r#"ID,"_payload":""}"#),
        ] {
            assert_eq!(data(payload.as_bytes()), format!("{{{}", expected.replace("ID", id)), "{payload:?}");
        }
        assert_eq!(data(b"\xff\x00"), format!(r#"{{{id},"_payload":"/wA=","_payload_encoding":"base64"}}"#));
        assert_eq!(data(br#"{"_hstream_record_id":{"x":1},"a":2}"#), format!(r#"{{{id},"a":2}}"#));
    }

    #[test]
    fn single_column_schema_nests_the_record_under_data() {
        let line = write(&settings::Schema::SingleColumn, &[], b"{\"a\":\n1.50}");
        assert!(line.contains(r#"-41","data":{"a": 1.50}}}}"#), "{line}");
    }

    #[test]
    fn type_labels_are_removed_unless_the_schema_declares_an_object() {
        let payload = br#"{"a":{"$numberLong":"1"},"_hstream_record_id":5,"b":{"c":{"$date":"2026-01-05"}}}"#;
        let plain = r#"{"a":1,"_hstream_record_id":"7-1000000000000000004-41","b":{"c":"2026-01-05"}}"#;
        assert_eq!(data(payload), plain);
        let line = write(&settings::Schema::SingleColumn, &[], payload);
        assert!(line.contains(r#""data":{"a":1,"_hstream_record_id":5,"b":{"c":"2026-01-05"}}"#), "{line}");
        let given = |kind: Value| {
            let schema = json!({"properties": {"a": {"type": kind}, "b": {"type": "object"}}});
            write(&settings::Schema::Given(schema), &[], payload)
        };
        assert!(given(json!("integer")).contains(plain));
        assert!(given(json!(["null", "object"])).contains(&plain.replace(":1,", r#":{"$numberLong":"1"},"#)));
    }

    #[test]
    fn an_included_sink_gets_json_text_as_it_is_stored() {
        let send = |record: &[u8]| {
            let reading = Reading { keeps_text: true, repairs_text: false };
            let mut schema = Schema::new(&settings::Schema::Learned, &[], Columns::default());
            schema.learn(reading.read(record, &mut Scratch::default()));
            let (mut lines, mut out) = (Lines::new(StreamName::new("s"), &schema, reading), Vec::new());
            lines.batch(7, 4, 0, 0);
            lines.record(0, record, &schema, &mut out).unwrap();
            let message: Value = serde_json::from_slice(&out).unwrap();
            (message["record"]["data"].clone(), schema.json()["properties"]["a"]["type"][1].clone())
        };
        let (data, kind) = send(&stored(br#"{"a":{"$numberLong":"1"}}"#));
        assert_eq!((&data["a"], kind), (&json!({"$numberLong": "1"}), json!("object")));
        let (data, kind) = send(&structured());
        assert_eq!((&data["a"], kind), (&json!(1), json!("integer")));
        let lookalike = r#"{"_payload":"hello"}"#;
        assert_eq!(send(&stored(lookalike.as_bytes())).0[PAYLOAD], lookalike);
        assert_eq!(send(&stored(br#"{"_payload":"hello","b":1}"#)).0[PAYLOAD], "hello");
    }

    #[test]
    fn records_with_a_primary_key_get_an_order_field() {
        let order = r#""_hstream_order":"1700000000000-1000000000000000004-0000000041""#;
        for payload in [r#"{"a":1}"#, r#"{"a":1,"_hstream_record_id":5 } "#] {
            let line = write(&settings::Schema::Learned, &["a"], payload.as_bytes());
            assert!(line.contains(order), "{line}");
            let message: Value = serde_json::from_str(&line).unwrap();
            assert_eq!(message["record"]["data"]["_hstream_record_id"], "7-1000000000000000004-41");
            assert_eq!(message["record"]["data"]["a"], 1);
        }
    }

    #[test]
    fn a_state_has_its_number_and_the_last_record_of_each_shard() {
        let schema = Schema::new(&settings::Schema::Learned, &[], Columns::default());
        let offsets = [
            (7, ShardOffset { lsn: 5, index: 3, whole: false, latest_ms: 0 }),
            (8, ShardOffset { lsn: 6, index: 0, whole: true, latest_ms: 0 }),
        ];
        let mut out = Vec::new();
        Lines::new(StreamName::new("s"), &schema, Reading::default()).state(
            StateId { run: 2, state: 9 },
            &offsets.into(),
            &mut out,
        );
        let message: Value = serde_json::from_slice(&out).unwrap();
        let state = json!({"run": 2, "state": 9, "shards": {"7": "7-5-3", "8": "8-6-0"}});
        assert_eq!(message["state"]["stream"]["stream_state"], state);
    }

    proptest! {
        #[test]
        fn every_payload_becomes_one_line_of_json(payload in prop_oneof![
            any::<Vec<u8>>(),
            r#"[ \n]{0,2}\{[ \r\n]{0,2}("(a|_hstream_record_id)" ?:[ \n]?("x"|1)){0,1}[ \n]{0,2}\}[ \n]{0,2}"#
                .prop_map(String::into_bytes),
        ]) {
            for wanted in [settings::Schema::Learned, settings::Schema::SingleColumn] {
                let line = write(&wanted, &[], &payload);
                prop_assert_eq!(line.find(['\n', '\r']), Some(line.len() - 1));
                let message: Value = serde_json::from_str(&line).unwrap();
                prop_assert_eq!(&message["record"]["data"]["_hstream_record_id"], "7-1000000000000000004-41");
            }
        }

        #[test]
        fn numbers_are_written_in_full(value: u32) {
            let mut out = Vec::new();
            number(&mut out, value);
            prop_assert_eq!(String::from_utf8(out).unwrap(), value.to_string());
        }
    }
}
