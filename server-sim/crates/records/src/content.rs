//! Classifies the payload of a stored record as a JSON object, text or binary data.

use hstreamdb_proto::structure::Object;
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_types::Struct;

/// The payload of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content<'a> {
    /// Text that starts with `{`. It is not validated as JSON.
    Object(&'a str),
    /// Other text.
    Text(&'a str),
    /// Not UTF-8.
    Binary(&'a [u8]),
}

impl<'a> Content<'a> {
    /// Returns the content of an encoded `HStreamRecord`. A protobuf Struct is converted to JSON in
    /// `scratch`.
    ///
    /// Clients write objects in two ways: as text with the RAW flag, or as a protobuf Struct with the JSON
    /// flag. The upstream Erlang client writes text with the JSON flag.
    pub fn read(record: &'a [u8], scratch: &'a mut Vec<u8>) -> Content<'a> {
        // Appends are not validated, so bytes that are not a record count as the payload.
        let (json_flag, payload) = parse_record(record).unwrap_or((false, record));
        if json_flag && write_struct(payload, scratch) {
            return Content::of(scratch);
        }
        Content::of(payload)
    }

    fn of(payload: &'a [u8]) -> Content<'a> {
        match std::str::from_utf8(payload) {
            Ok(text) if text.trim_ascii_start().starts_with('{') => Content::Object(text),
            Ok(text) => Content::Text(text),
            Err(_) => Content::Binary(payload),
        }
    }
}

/// Returns whether the record has the JSON flag, and its payload, without copying.
fn parse_record(record: &[u8]) -> Option<(bool, &[u8])> {
    let mut json_flag = true;
    let mut payload = &record[..0];
    let mut rest = record;
    while !rest.is_empty() {
        match field(&mut rest)? {
            (1, Field::Bytes(mut header)) => {
                while !header.is_empty() {
                    if let (1, Field::Number(flag)) = field(&mut header)? {
                        json_flag = flag == 0;
                    }
                }
            }
            (2, Field::Bytes(found)) => payload = found,
            _ => {}
        }
    }
    Some((json_flag, payload))
}

enum Field<'a> {
    Bytes(&'a [u8]),
    Number(u64),
    Other,
}

/// Consumes the next field of a protobuf message.
fn field<'a>(rest: &mut &'a [u8]) -> Option<(u32, Field<'a>)> {
    let (number, wire_type) = decode_key(rest).ok()?;
    let field = match wire_type {
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(rest).ok()?).ok()?;
            let (bytes, after) = rest.split_at_checked(length)?;
            *rest = after;
            Field::Bytes(bytes)
        }
        WireType::Varint => Field::Number(decode_varint(rest).ok()?),
        _ => {
            skip_field(wire_type, number, rest, DecodeContext::default()).ok()?;
            Field::Other
        }
    };
    Some((number, field))
}

/// Replaces `text` with the JSON form of a protobuf Struct. Returns false if the payload is not a Struct.
fn write_struct(payload: &[u8], text: &mut Vec<u8>) -> bool {
    // A non-empty Struct starts with the key of field 1.
    if payload.first().is_some_and(|first| *first != 0x0a) {
        return false;
    }
    let Ok(fields) = Struct::decode(payload) else { return false };
    text.clear();
    serde_json::to_writer(text, &Object(&fields)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb::{HRecord, Record};
    use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader};
    use proptest::prelude::*;
    use prost_types::{Value, value::Kind};

    const JSON: i32 = 0;
    const RAW: i32 = 1;

    fn record(flag: i32, payload: &[u8]) -> Vec<u8> {
        let attributes = [("a".to_owned(), "b".to_owned())].into();
        let header = HStreamRecordHeader { flag, key: "k".into(), attributes };
        HStreamRecord { header: Some(header), payload: payload.to_vec().into() }.encode_to_vec()
    }

    #[test]
    fn payloads_are_classified_regardless_of_their_flag() {
        for flag in [JSON, RAW] {
            let read =
                |payload: &[u8]| format!("{:?}", Content::read(&record(flag, payload), &mut Vec::new()));
            assert_eq!(read(b"{\"a\":1.2500}"), r#"Object("{\"a\":1.2500}")"#);
            assert_eq!(read(b"\n {}"), r#"Object("\n {}")"#);
            assert_eq!(read(b"[1]"), r#"Text("[1]")"#);
            assert_eq!(read(b"\xff{"), "Binary([255, 123])");
        }
        assert_eq!(Content::read(&record(RAW, b""), &mut Vec::new()), Content::Text(""));
        assert_eq!(Content::read(&record(JSON, b""), &mut Vec::new()), Content::Object("{}"));
        assert_eq!(Content::read(b"\xff\xff", &mut Vec::new()), Content::Binary(b"\xff\xff"));
    }

    #[test]
    fn structs_of_clients_are_the_objects_they_were_made_of() {
        let object =
            r#"{"a":null,"b":true,"c":[1,[],{"d":"ü\n"},-2.5],"e":{},"f":-0.0,"g":9007199254740991}"#;
        let payload = HRecord::from_json(object).unwrap();
        let payload = Record::hrecord(&payload).payload;
        assert_eq!(Content::read(&record(JSON, &payload), &mut Vec::new()), Content::Object(object));
        // The flag decides how the payload is read.
        assert!(matches!(
            Content::read(&record(RAW, &payload), &mut Vec::new()),
            Content::Text(_) | Content::Binary(_)
        ));
        let infinite = Value { kind: Some(Kind::NumberValue(f64::INFINITY)) };
        let payload = Struct { fields: [("a".to_owned(), infinite)].into() }.encode_to_vec();
        assert_eq!(Content::read(&record(JSON, &payload), &mut Vec::new()), Content::Object(r#"{"a":null}"#));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let _ = Content::read(&bytes, &mut Vec::new());
            let _ = Content::read(&record(JSON, &bytes), &mut Vec::new());
        }
    }
}
