//! Recognises RECORD messages that differ from an earlier one only in their data.
//!
//! A fast source repeats the stream and the time in thousands of records. Comparing those bytes is cheaper than parsing
//! them.

use crate::airbyte::Record;
use serde::de::IgnoredAny;

/// Maximum number of streams whose envelopes are kept.
const MAX_ENVELOPES: usize = 16;
/// Longer envelopes are not kept.
const MAX_START_BYTES: usize = 1024;
/// The text after the data, which closes the record and the message.
const END: &[u8] = b"}}";

/// The text around the data of a record, and its meaning.
#[derive(Debug, Default)]
pub(super) struct Envelope {
    /// The line up to the data.
    start: Vec<u8>,
    /// The position of the record's target.
    pub target: usize,
    /// The value of `emitted_at`, or an empty text.
    pub emitted_at: String,
}

/// The latest envelope of each recent stream.
#[derive(Debug, Default)]
pub(super) struct Envelopes {
    all: Vec<Envelope>,
    /// The position of the last match.
    last: usize,
}

impl Envelopes {
    /// Returns the envelope and the data of a line, if it is a valid record in a known envelope.
    pub fn open<'a>(&mut self, line: &'a [u8]) -> Option<(&Envelope, &'a str)> {
        let matches = |envelope: &Envelope| line.starts_with(&envelope.start);
        if !self.all.get(self.last).is_some_and(matches) {
            self.last = self.all.iter().position(matches)?;
        }
        let envelope = self.all.get(self.last)?;
        let data = line.get(envelope.start.len()..)?.strip_suffix(END)?;
        if !matches!(data, [b'{', .., b'}']) {
            return None;
        }
        let data = std::str::from_utf8(data).ok()?;
        serde_json::from_str::<IgnoredAny>(data).ok().map(|_| (envelope, data))
    }

    /// Keeps the envelope of a record that was parsed from `line`, if its data comes last.
    pub fn learn(&mut self, line: &[u8], record: &Record, target: usize, emitted_at: &str) {
        let Some(start) = line.strip_suffix(END).and_then(|rest| rest.strip_suffix(&record.data[..])) else {
            return;
        };
        // A later field could have the same text as the data.
        let is_data = std::ptr::eq(start.as_ptr_range().end, record.data.as_ptr());
        if !is_data || record.meta.is_some() || start.len() > MAX_START_BYTES {
            return;
        }
        self.last = match self.all.iter().position(|envelope| envelope.target == target) {
            Some(position) => position,
            None if self.all.len() == MAX_ENVELOPES => (self.last + 1) % MAX_ENVELOPES,
            None => {
                self.all.push(Envelope::default());
                self.all.len() - 1
            }
        };
        if let Some(envelope) = self.all.get_mut(self.last) {
            start.clone_into(&mut envelope.start);
            emitted_at.clone_into(&mut envelope.emitted_at);
            envelope.target = target;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::airbyte::Message;
    use bytes::Bytes;
    use proptest::prelude::*;

    const START: &str = r#"{"type":"RECORD","record":{"stream":"a","emitted_at":7,"data":"#;

    fn learnt(lines: &[String]) -> Envelopes {
        let mut envelopes = Envelopes::default();
        for (target, line) in lines.iter().enumerate() {
            let line = Bytes::from(line.clone());
            let Some(Message::Record(record)) = Message::parse(&line) else { panic!("{line:?}") };
            envelopes.learn(&line, &record, target, "7");
        }
        envelopes
    }

    #[test]
    fn records_of_alternating_streams_are_recognised() {
        let line = |stream: usize, id| {
            format!("{}{{\"id\":{id}}}}}}}", START.replace("\"a\"", &format!("\"{stream}\"")))
        };
        let mut envelopes = learnt(&(0..3).map(|stream| line(stream, 1)).collect::<Vec<_>>());
        for stream in [2, 0, 0, 1] {
            let line = line(stream, 2);
            let (envelope, data) = envelopes.open(line.as_bytes()).unwrap();
            assert_eq!((envelope.target, &*envelope.emitted_at, data), (stream, "7", r#"{"id":2}"#));
        }
        assert!(envelopes.open(line(3, 2).as_bytes()).is_none());
        assert_eq!(
            learnt(&(0..40).map(|stream| line(stream, 1)).collect::<Vec<_>>()).all.len(),
            MAX_ENVELOPES
        );
    }

    #[test]
    fn an_envelope_with_fields_after_the_data_is_not_kept() {
        for rest in [r#"{},"other":{}}}"#, r#"{},"meta":{}}}"#, r#"{}},"other":{"a":{}}}"#, "{} }}"] {
            assert!(learnt(&[format!("{START}{rest}")]).all.is_empty(), "{rest}");
        }
    }

    proptest! {
        #[test]
        fn a_recognised_line_parses_to_the_same_record(rest in r#"\{("a":|"data":|1|,|\{|\}|"\\u00e9"| ){0,6}\}\}\}"#) {
            let (mut envelopes, line) = (learnt(&[format!("{START}{{}}}}}}")]), Bytes::from(format!("{START}{rest}")));
            if let Some((_, data)) = envelopes.open(&line) {
                let parsed = Message::parse(&line);
                prop_assert!(matches!(&parsed, Some(Message::Record(record)) if record.text() == data), "{parsed:?}");
            }
        }
    }
}
