//! The stream that holds snapshots of producer tables: its subjects and its message format.

use bytes::Bytes;
use hstream_store::producer_table::ProducerTable;
use hstream_store::{Lsn, ShardId};
use serde_json::{Value, json};

/// Maximum bytes of a snapshot per message.
const MAX_PART_BYTES: usize = 256 << 10;
/// Upper bound of the size of a message, with its subject and headers.
pub const MAX_MESSAGE_BYTES: usize = MAX_PART_BYTES + 4096;
const VERSION: u8 = 2;

/// The stream of snapshots.
#[derive(Debug)]
pub struct Snapshots {
    pub stream: String,
    prefix: String,
    replicas: u32,
}

impl Snapshots {
    pub fn new(namespace: &str, replicas: u32) -> Self {
        let stream = format!("{namespace}_producers");
        let prefix = format!("{namespace}.producers.");
        Snapshots { stream, prefix, replicas }
    }

    pub fn config(&self) -> Value {
        json!({
            "name": self.stream,
            "subjects": [format!("{}>", self.prefix)],
            "storage": "file",
            "retention": "limits",
            "discard": "new",
            "num_replicas": self.replicas,
            "max_msgs_per_subject": 1,
            "allow_direct": true,
        })
    }

    /// The subject of a message that only advances the stream. Backups use it too.
    pub fn barrier(&self) -> String {
        format!("{}barrier", self.prefix)
    }

    pub fn all(&self, shard: ShardId) -> String {
        format!("{}{shard}.>", self.prefix)
    }

    pub fn of(&self, shard: ShardId, covers: Lsn) -> String {
        format!("{}{shard}.{covers}.>", self.prefix)
    }

    /// Returns the subject of one part. Two nodes may snapshot the same LSN with different tables, so the random number
    /// `by` keeps their parts apart.
    fn part(&self, shard: ShardId, covers: Lsn, by: u32, part: usize) -> String {
        format!("{}{shard}.{covers}.{by}.{part}", self.prefix)
    }

    /// Parses a subject into the shard and the LSN that the snapshot covers.
    pub fn about(&self, subject: &str) -> Option<(ShardId, Lsn)> {
        let mut parts = subject.strip_prefix(&self.prefix)?.split('.');
        Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
    }

    /// The messages of a snapshot, with their subjects.
    pub fn messages(&self, shard: ShardId, covers: Lsn, table: &ProducerTable) -> Vec<(String, Bytes)> {
        let mut bytes = Vec::new();
        table.encode(&mut bytes);
        let count = bytes.len().div_ceil(MAX_PART_BYTES);
        let by = rand::random();
        let message = |(part, chunk)| {
            (self.part(shard, covers, by, part), encode_part(shard, covers, by, part, count, chunk))
        };
        bytes.chunks(MAX_PART_BYTES).enumerate().map(message).collect()
    }
}

fn encode_part(shard: ShardId, covers: Lsn, by: u32, part: usize, count: usize, chunk: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(chunk.len() + 32);
    out.push(VERSION);
    out.extend(covers.to_le_bytes());
    out.extend(by.to_le_bytes());
    out.extend((part as u32).to_le_bytes());
    out.extend((count as u32).to_le_bytes());
    out.extend(chunk);
    let crc = crc(shard, &out);
    out.extend(crc.to_le_bytes());
    Bytes::from(out)
}

/// Decodes a part into the covered LSN, writer id, part index, part count and data. Returns `None` if it is corrupt.
pub fn decode_part(shard: ShardId, payload: &Bytes) -> Option<(Lsn, u32, usize, usize, Bytes)> {
    let (rest, stored) = payload.split_last_chunk::<4>()?;
    if u32::from_le_bytes(*stored) != crc(shard, rest) {
        return None;
    }
    let (head, chunk) = rest.split_first_chunk::<21>()?;
    let covers = u64::from_le_bytes(*head.get(1..9)?.first_chunk()?);
    let number = |at: usize| Some(u32::from_le_bytes(*head.get(at..)?.first_chunk()?));
    let by = number(9)?;
    let part = number(13)?;
    let count = number(17)?;
    let known = head.first() == Some(&VERSION);
    known.then(|| (covers, by, part as usize, count as usize, payload.slice_ref(chunk)))
}

fn crc(shard: ShardId, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&shard.to_le_bytes()), bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::lsn;

    #[test]
    fn parts_round_trip_and_detect_flipped_bits() {
        let payload = encode_part(7, lsn::lsn(9, 3), 5, 1, 3, b"abc");
        let found = decode_part(7, &payload).unwrap();
        assert_eq!(found, (lsn::lsn(9, 3), 5, 1, 3, Bytes::from_static(b"abc")));
        assert_eq!(decode_part(8, &payload), None);
        for bit in 0..payload.len() * 8 {
            let mut flipped = payload.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode_part(7, &Bytes::from(flipped)), None, "bit {bit}");
        }
        assert_eq!(decode_part(7, &Bytes::from_static(b"abc")), None);
    }
}
