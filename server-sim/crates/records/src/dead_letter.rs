//! Attributes of dead-letter records.
//!
//! A record that cannot be processed keeps its key and payload. Added attributes identify its origin.

use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader, RecordId};

/// Name of the attribute that holds the original record id as text.
pub const RECORD_ID: &str = "dead-letter-record-id";

/// Adds the original record id and the attributes in `about` to a record.
pub fn mark(record: &mut HStreamRecord, id: &RecordId, about: [(&str, String); 2]) {
    let header = record.header.get_or_insert_with(HStreamRecordHeader::default);
    header.attributes.insert(RECORD_ID.to_owned(), id.to_string());
    header.attributes.extend(about.map(|(name, value)| (name.to_owned(), value)));
}
