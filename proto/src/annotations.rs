//! Internal: the idempotency keys and delivery times that travel beside the records of a batch.

pub use crate::extension::{
    AnnotatedBatch, AnnotatedOutcome, AppendAnnotatedRequest, AppendAnnotatedResponse, BatchAnnotations,
    DuplicateRecord,
};
use sha2::{Digest as _, Sha256};

/// Path of the call that appends batches with annotations.
pub const APPEND_ANNOTATED: &str = "/hstream.extension.Extensions/AppendAnnotated";
/// Maximum number of records in a batch that has digests.
pub const MAX_KEYED_RECORDS: usize = 4096;
/// Maximum length of an idempotency key in bytes.
pub const MAX_KEY_BYTES: usize = 1024;
/// Upper bound of the bytes that annotations add to a batch for each record.
pub const MAX_BYTES_PER_RECORD: usize = 26;
/// The time for which a stream remembers an idempotency key, unless it has a setting or a shorter retention.
pub const DEFAULT_WINDOW_SECS: u32 = 120;
/// The longest such time.
pub const MAX_WINDOW_SECS: u32 = 7 * 86_400;

/// Identifies a pair of a partition key and an idempotency key.
pub type Digest = [u8; 16];

/// The digest of a record without an idempotency key.
pub const NO_KEY: Digest = [0; 16];

/// Returns the first half of the SHA-256 of the partition key, the byte 0xFF and the idempotency key.
///
/// The hash is cryptographic, because idempotency keys often come from untrusted senders, and a collision drops a
/// record.
pub fn digest(key: &str, idempotency_key: &str) -> Digest {
    // UTF-8 never contains 0xFF.
    let hash = Sha256::new().chain_update(key).chain_update([0xff]).chain_update(idempotency_key).finalize();
    hash.first_chunk().copied().unwrap_or_default()
}

/// Validates an idempotency key.
///
/// # Errors
/// Returns the reason if it is empty or too long.
pub fn check_key(idempotency_key: &str) -> Result<(), String> {
    match idempotency_key.len() {
        1..=MAX_KEY_BYTES => Ok(()),
        bytes => {
            Err(format!("an idempotency key must have 1 to {MAX_KEY_BYTES} bytes, but this one has {bytes}"))
        }
    }
}

/// Returns the idempotency key of the record at a position, from 1, of an input that has one key.
pub fn key_at(key: &str, position: u64) -> String {
    if position == 1 { key.to_owned() } else { format!("{key}\n{position}") }
}

impl BatchAnnotations {
    /// Whether the batch has no annotations.
    pub fn is_empty(&self) -> bool {
        self.key_digests.is_empty() && self.due_ms.is_empty()
    }

    /// Returns the digest of each record, or none at all.
    pub fn digests(&self) -> &[Digest] {
        self.key_digests.as_chunks().0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_has_the_documented_value_and_separates_both_keys() {
        assert_eq!(u128::from_be_bytes(digest("customer-7", "order-1")), 0x9b23b4b4d360a783265f68d95a69693f);
        assert_ne!(digest("ab", "c"), digest("a", "bc"));
    }
}
