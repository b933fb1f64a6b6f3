//! The REJECTED message, which reports a record that a destination skips.
//!
//! It is an extension of the Airbyte protocol. A program sends it only if its environment has
//! [`REPORTING`].

use super::damaged::Damaged;
use hstreamdb_proto::api::RecordId;
use serde::Deserialize;
use std::str::FromStr as _;

/// The environment variable and value that ask a destination to report rejected records.
pub const REPORTING: (&str, &str) = ("HSTREAM_REJECTED_RECORDS", "report");

/// The type of the message.
pub(super) const KIND: &str = "REJECTED";

/// A record that a destination rejects, with the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    /// The record's `_hstream_record_id`.
    pub record: RecordId,
    /// The reason, as one sentence.
    pub reason: String,
}

impl Rejected {
    pub(super) fn parse(text: &[u8]) -> Result<Rejected, Damaged> {
        #[derive(Deserialize)]
        struct Wire {
            record_id: String,
            #[serde(default)]
            reason: String,
        }
        let Wire { record_id, reason } =
            serde_json::from_slice(text).map_err(|error| Damaged::new(KIND, error))?;
        let record = RecordId::from_str(&record_id)
            .map_err(|_| Damaged::new(KIND, format!("{record_id:?} is not a record id")))?;
        Ok(Rejected { record, reason })
    }
}
