//! Writes STATE messages and stream statuses for destinations.
//!
//! Each function appends one line to a buffer that the caller reuses. Destinations get only
//! records, states and stream statuses, because some fail on any other message.

use super::stream_name::StreamName;
use super::trace::Status;
use serde::Serialize;
use serde_json::value::RawValue;

/// Validated JSON text.
#[derive(Clone, Copy, Debug)]
pub struct Json<'a>(&'a str);

impl<'a> Json<'a> {
    /// The empty object.
    pub const EMPTY: Json<'static> = Json("{}");

    /// Validates `text` and trims surrounding whitespace. Returns `None` if it is not JSON.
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

/// Writes the status of a stream. `emitted_at` is in milliseconds since the Unix epoch.
///
/// Destinations expect one COMPLETE or INCOMPLETE per stream before the end of input, and no later
/// message for that stream.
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
    // Serialising numbers, strings and stream names into memory cannot fail.
    let _ = serde_json::to_writer(out, value);
}

/// Appends JSON text as a single line.
///
/// Line breaks become spaces, which is safe because those in strings are escaped. Carriage returns
/// are replaced too, because Python and Java treat them as line ends.
pub fn put_line(out: &mut Vec<u8>, json: &str) {
    let start = out.len();
    out.extend_from_slice(json.as_bytes());
    // Branch-free, so that the compiler can vectorise the loop.
    for byte in out.get_mut(start..).unwrap_or_default() {
        *byte = if matches!(*byte, b'\n' | b'\r') { b' ' } else { *byte };
    }
}
