//! The subject of a constraint error, and its form in gRPC trailers.

use serde::{Deserialize, Serialize};
use tonic::metadata::{MetadataMap, MetadataValue};

const TRAILER: &str = "hstream-sql-violation-bin";
/// Clients accept 8 KiB of trailers, of which the message can take more than half.
const MAX_TRAILER_BYTES: usize = 2048;

/// The fields by which programs recognize a violated constraint in PostgreSQL's errors.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub table: String,
    pub column: Option<String>,
    pub constraint: Option<String>,
    /// The key or the row, in PostgreSQL's words. ORMs parse it.
    pub detail: Option<String>,
}

impl Violation {
    /// NULL in a `NOT NULL` column.
    pub fn not_null(table: &str, column: &str) -> Violation {
        Violation { table: table.to_owned(), column: Some(column.to_owned()), ..Violation::default() }
    }

    /// Omits a detail that does not fit.
    pub fn write(self, trailers: &mut MetadataMap) {
        let encoded =
            |one: &Violation| serde_json::to_vec(one).ok().filter(|json| json.len() <= MAX_TRAILER_BYTES);
        if let Some(json) = encoded(&self).or_else(|| encoded(&Violation { detail: None, ..self })) {
            trailers.insert_bin(TRAILER, MetadataValue::from_bytes(&json));
        }
    }

    /// Returns `None` for other errors, and if the sender is older than 0.9.
    pub fn read(trailers: &MetadataMap) -> Option<Violation> {
        serde_json::from_slice(&trailers.get_bin(TRAILER)?.to_bytes().ok()?).ok()
    }
}
