//! Records that are put aside because nothing could be done with them: they keep their key and payload, and say where they come from.

use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader, RecordId};

/// Attribute with the record's id as text.
pub const RECORD_ID: &str = "dead-letter-record-id";

/// Gives a record its id and what else is to be known about it as attributes.
pub fn mark(record: &mut HStreamRecord, id: &RecordId, about: [(&str, String); 2]) {
    let header = record.header.get_or_insert_with(HStreamRecordHeader::default);
    header.attributes.insert(RECORD_ID.to_owned(), id.to_string());
    header.attributes.extend(about.map(|(name, value)| (name.to_owned(), value)));
}
