//! The fingerprints of a frame's idempotency keys, which end its header.
//!
//! With them, a node that loses the race for a shard can send its frame again without reading the winner's batches.

use hstream_store::condition::Fingerprints;
use hstream_store::varint;

/// Upper bound of the bytes that a fingerprint adds to a header in base64.
pub const FINGERPRINT_BYTES: usize = 6;
const LISTED: u8 = 1;
const UNLISTED: u8 = 2;

/// The idempotency keys in the batches of a frame.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum FrameKeys {
    /// The frame has no keys. Its header is that of earlier releases.
    #[default]
    None,
    Listed(Fingerprints),
    /// The frame has keys, but its message has no room for their fingerprints.
    Unlisted,
}

impl FrameKeys {
    pub fn new(fingerprints: Vec<u32>, has_room: bool) -> Self {
        match (fingerprints.is_empty(), has_room) {
            (true, _) => FrameKeys::None,
            (false, true) => FrameKeys::Listed(fingerprints.into()),
            (false, false) => FrameKeys::Unlisted,
        }
    }

    /// Returns an upper bound of the size of the fingerprints in the header.
    pub fn header_bytes(&self) -> usize {
        match self {
            FrameKeys::Listed(fingerprints) => fingerprints.len() * FINGERPRINT_BYTES,
            FrameKeys::None | FrameKeys::Unlisted => 0,
        }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            FrameKeys::None => {}
            FrameKeys::Listed(fingerprints) => {
                out.push(LISTED);
                varint::put(out, fingerprints.len() as u64);
                out.extend(fingerprints.iter().flat_map(|fingerprint| fingerprint.to_le_bytes()));
            }
            FrameKeys::Unlisted => out.push(UNLISTED),
        }
    }

    /// Decodes the rest of a header. Returns `None` if it is malformed.
    pub fn decode(input: &[u8]) -> Option<Self> {
        Some(match input.split_first() {
            Some((&LISTED, mut rest)) => {
                let count = varint::take_u32(&mut rest)? as usize;
                let listed = rest.as_chunks().0.get(..count)?;
                FrameKeys::Listed(listed.iter().copied().map(u32::from_le_bytes).collect())
            }
            Some((&UNLISTED, _)) => FrameKeys::Unlisted,
            _ => FrameKeys::None,
        })
    }
}
