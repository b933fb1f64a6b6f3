//! Writes what destinations read besides records: how far their input is, and that a stream has ended.
//!
//! Each function appends one line to `out`, which the caller uses again. Destinations get RECORD, STATE and the status of
//! streams, and nothing else: some of them stop at any other message.

use super::stream_name::StreamName;
use super::trace::Status;
use serde::Serialize;
use serde_json::value::RawValue;

/// The checked text of a JSON value.
#[derive(Clone, Copy, Debug)]
pub struct Json<'a>(&'a str);

impl<'a> Json<'a> {
    /// An object without members.
    pub const EMPTY: Json<'static> = Json("{}");

    /// The value that these bytes are, without the spaces around it; `None` if they are no JSON.
    pub fn parse(text: &'a [u8]) -> Option<Json<'a>> {
        serde_json::from_slice(text).ok().map(|value: &RawValue| Json(value.get()))
    }
}

/// Writes a STATE of type STREAM. It covers all records of the stream that were written before.
pub fn state(out: &mut Vec<u8>, stream: &StreamName, stream_state: Json<'_>) {
    out.extend_from_slice(br#"{"type":"STATE","state":{"type":"STREAM","stream":{"stream_descriptor":"#);
    put(out, stream);
    out.extend_from_slice(br#","stream_state":"#);
    put_line(out, stream_state.0);
    out.extend_from_slice(b"}}}\n");
}

/// Writes the status of a stream. Destinations want one COMPLETE or INCOMPLETE for each stream before the end of their input,
/// and nothing of that stream behind it. `emitted_at` is in milliseconds since 1970.
pub fn stream_status(out: &mut Vec<u8>, stream: &StreamName, status: Status, emitted_at: i64) {
    out.extend_from_slice(br#"{"type":"TRACE","trace":{"type":"STREAM_STATUS","emitted_at":"#);
    put(out, &emitted_at);
    out.extend_from_slice(br#","stream_status":{"stream_descriptor":"#);
    put(out, stream);
    out.extend_from_slice(br#","status":"#);
    put(out, &status);
    out.extend_from_slice(b"}}}\n");
}

fn put<T: Serialize + ?Sized>(out: &mut Vec<u8>, value: &T) {
    // Numbers, texts and names of streams can always be written into memory.
    let _ = serde_json::to_writer(out, value);
}

/// Writes the text of JSON into one line. Line ends are spaces there: in texts they are escaped. Python and Java end a line at
/// a carriage return, too.
pub fn put_line(out: &mut Vec<u8>, json: &str) {
    let start = out.len();
    out.extend_from_slice(json.as_bytes());
    // Without a branch, as many bytes are looked at in one step as the processor can.
    for byte in out.get_mut(start..).unwrap_or_default() {
        *byte = if matches!(*byte, b'\n' | b'\r') { b' ' } else { *byte };
    }
}
