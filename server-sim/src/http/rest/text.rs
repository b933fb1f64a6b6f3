//! JSON text that is encoded lazily, so that a large record takes no more memory than its stored size.
//!
//! Escaping can make a string six times as long.

use crate::limits::Charge;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::{Buf as _, Bytes};
use std::collections::VecDeque;
use std::sync::Arc;

/// Parts up to this size are encoded immediately.
const MAX_INLINE_BYTES: usize = 64 * 1024;
/// Number of bytes that encode to one group of four base64 digits.
const BASE64_GROUP_BYTES: usize = 3;
const HEX: &[u8; 16] = b"0123456789abcdef";

/// A JSON text.
#[derive(Debug, Default)]
pub(super) struct Text {
    parts: VecDeque<Part>,
    /// Encoded bytes that follow `parts`.
    end: Vec<u8>,
    len: usize,
    /// Memory charges for the bytes that `parts` share with batches.
    charges: Vec<Arc<Charge>>,
}

#[derive(Debug)]
enum Part {
    /// Bytes that are already encoded.
    Written(Bytes),
    /// JSON text that may contain line breaks between values.
    Json(Bytes),
    /// The content of a string, to be escaped.
    String(Bytes),
    /// The content of a string, to be encoded as base64.
    Base64(Bytes),
}

impl Text {
    /// Returns the number of encoded bytes that remain.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Appends text unchanged.
    pub(super) fn push(&mut self, text: &str) {
        self.len += text.len();
        self.end.extend_from_slice(text.as_bytes());
    }

    /// Appends a JSON string. `text` must be UTF-8.
    pub(super) fn push_string(&mut self, text: impl Into<Bytes>) {
        let text = text.into();
        self.push("\"");
        self.add(Part::String(text));
        self.push("\"");
    }

    /// Appends a JSON string with these bytes in base64.
    pub(super) fn push_base64(&mut self, bytes: Bytes) {
        self.push("\"");
        self.add(Part::Base64(bytes));
        self.push("\"");
    }

    /// Appends JSON text with its line breaks replaced by spaces. They occur only between values, and would
    /// split a record across lines.
    pub(super) fn push_json(&mut self, json: Bytes) {
        self.add(Part::Json(json));
    }

    /// Adds another text.
    pub(super) fn append(&mut self, mut text: Text) {
        text.finish();
        text.parts.into_iter().for_each(|part| self.add(part));
        self.charges.extend(text.charges);
    }

    fn add(&mut self, mut part: Part) {
        if part.held().len() <= MAX_INLINE_BYTES {
            let before = self.end.len();
            part.take(&mut self.end, usize::MAX);
            self.len += self.end.len() - before;
        } else {
            self.len += part.written_len();
            self.finish();
            self.parts.push_back(part);
        }
    }

    fn finish(&mut self) {
        if !self.end.is_empty() {
            self.parts.push_back(Part::Written(std::mem::take(&mut self.end).into()));
        }
    }

    /// Holds `charge` for as long as this text shares bytes with a batch.
    pub(super) fn charged(mut self, charge: Option<&Arc<Charge>>) -> Text {
        if self.parts.iter().any(Part::is_shared) {
            self.charges.extend(charge.cloned());
        }
        self
    }

    /// Copies the bytes shared with a batch, so that the batch can be freed.
    pub(super) fn detach(&mut self) {
        for part in &mut self.parts {
            if let Part::Json(bytes) | Part::String(bytes) | Part::Base64(bytes) = part {
                *bytes = Bytes::copy_from_slice(bytes);
            }
        }
        self.charges.clear();
    }

    /// Moves encoded bytes to `into` until it has at least `max_bytes` bytes. Returns true if none remain.
    pub(super) fn take(&mut self, into: &mut Vec<u8>, max_bytes: usize) -> bool {
        let before = into.len();
        self.finish();
        while let Some(part) = self.parts.front_mut() {
            if into.len() >= max_bytes {
                break;
            }
            if part.take(into, max_bytes) {
                self.parts.pop_front();
            }
        }
        self.len = self.len.saturating_sub(into.len() - before);
        self.parts.is_empty()
    }

    /// Encodes the whole text.
    pub(super) fn whole(mut self) -> Vec<u8> {
        if self.parts.is_empty() {
            return self.end;
        }
        let mut whole = Vec::with_capacity(self.len);
        self.take(&mut whole, usize::MAX);
        whole
    }
}

impl Part {
    fn held(&self) -> &[u8] {
        match self {
            Part::Written(bytes) | Part::Json(bytes) | Part::String(bytes) | Part::Base64(bytes) => bytes,
        }
    }

    fn is_shared(&self) -> bool {
        !matches!(self, Part::Written(_))
    }

    /// Returns the encoded length.
    fn written_len(&self) -> usize {
        match self {
            Part::String(text) => text.iter().fold(0, |len, byte| len + written_len(*byte)),
            Part::Base64(bytes) => bytes.len().div_ceil(BASE64_GROUP_BYTES) * 4,
            _ => self.held().len(),
        }
    }

    /// As [`Text::take`].
    fn take(&mut self, into: &mut Vec<u8>, max_bytes: usize) -> bool {
        let room = max_bytes.saturating_sub(into.len()).max(1);
        match self {
            Part::Written(bytes) => into.extend_from_slice(&bytes.split_to(room.min(bytes.len()))),
            Part::Json(bytes) => {
                let taken = bytes.split_to(room.min(bytes.len()));
                into.extend(
                    taken.iter().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte }),
                );
            }
            Part::String(text) => {
                let mut rest = &text[..];
                while let Some(first) = rest.first().filter(|_| into.len() < max_bytes) {
                    let taken = if written_len(*first) == 1 {
                        let max_bytes = rest.get(..max_bytes - into.len()).unwrap_or(rest);
                        let plain = max_bytes.iter().position(|byte| written_len(*byte) != 1);
                        let plain = max_bytes.get(..plain.unwrap_or(max_bytes.len())).unwrap_or_default();
                        into.extend_from_slice(plain);
                        plain.len()
                    } else {
                        escape(*first, into);
                        1
                    };
                    rest = rest.get(taken..).unwrap_or_default();
                }
                let taken = text.len() - rest.len();
                text.advance(taken);
            }
            Part::Base64(bytes) => {
                let taken = bytes.split_to((room.div_ceil(4) * BASE64_GROUP_BYTES).min(bytes.len()));
                into.extend_from_slice(BASE64_STANDARD.encode(taken).as_bytes());
            }
        }
        self.held().is_empty()
    }
}

/// Returns the length of a byte after JSON escaping.
fn written_len(byte: u8) -> usize {
    match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 0x08 | 0x0c => 2,
        0..0x20 => 6,
        _ => 1,
    }
}

fn escape(byte: u8, into: &mut Vec<u8>) {
    let short = match byte {
        b'"' | b'\\' => byte,
        b'\n' => b'n',
        b'\r' => b'r',
        b'\t' => b't',
        0x08 => b'b',
        0x0c => b'f',
        _ => {
            let digit = |half: u8| HEX.get(usize::from(half)).copied().unwrap_or(b'0');
            into.extend_from_slice(&[b'\\', b'u', b'0', b'0', digit(byte >> 4), digit(byte & 15)]);
            return;
        }
    };
    into.extend_from_slice(&[b'\\', short]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn in_pieces(mut text: Text, max_bytes: usize) -> String {
        let (mut whole, expected_text) = (Vec::new(), text.len());
        loop {
            let mut piece = Vec::new();
            let is_last = text.take(&mut piece, max_bytes);
            assert!(piece.len() <= max_bytes.saturating_add(5), "{} of {max_bytes}", piece.len());
            whole.extend(piece);
            assert_eq!(text.len(), expected_text - whole.len());
            if is_last {
                return String::from_utf8(whole).unwrap();
            }
        }
    }

    #[test]
    fn large_string_is_escaped_only_while_it_is_sent() {
        let zeros = Bytes::from(vec![0; MAX_INLINE_BYTES + 1]);
        let mut text = Text::default();
        text.push_string(zeros.clone());
        assert_eq!(text.len(), 6 * zeros.len() + 2);
        let in_memory: usize = text.parts.iter().map(|part| part.held().len()).sum();
        assert_eq!(in_memory + text.end.len(), zeros.len() + 2);
        assert_eq!(in_pieces(text, 1000), format!("\"{}\"", "\\u0000".repeat(zeros.len())));
    }

    proptest! {
        #![proptest_config(crate::sample::seeded())]

        #[test]
        fn chunked_string_output_matches_serde(
            pieces in proptest::collection::vec(prop_oneof![Just("\u{0}".to_owned()), "\\PC{0,5}", "[\\x00-\\x7f]{0,5}"], 0..20),
            times in prop_oneof![Just(1), Just(20_000)],
            max_bytes in 1_usize..5000,
        ) {
            let string = pieces.concat().repeat(times).chars().take(100_000).collect::<String>();
            let written = serde_json::to_string(&string).unwrap();
            let base64 = format!("\"{}\"", BASE64_STANDARD.encode(&string));
            let text = || {
                let mut text = Text::default();
                text.push_string(string.clone());
                text.push_base64(string.clone().into());
                text
            };
            prop_assert_eq!(in_pieces(text(), max_bytes), format!("{written}{base64}"));
            prop_assert_eq!(text().whole(), format!("{written}{base64}").into_bytes());
        }
    }
}
