//! Builds a stream snapshot in the format of nats-server, without I/O.
//!
//! Restoring a snapshot is the only way to preserve message sequences. A snapshot is a tar archive in Snappy frames. It
//! holds the stream's configuration and blocks of consecutive messages, from which the servers rebuild all other state.
//! The format is stable, because servers read the snapshots of earlier versions.

use super::archive::Stored;
use bytes::{Bytes, BytesMut};
use highway::{HighwayHash as _, HighwayHasher, Key};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// Maximum size of a block.
const BLOCK_BYTES: usize = 4 << 20;
/// A larger gap in the sequences starts a new block, because the servers track each missing sequence within a block.
const MAX_SEQUENCE_GAP: u64 = 1 << 14;
/// Flag in a message's length field: the message has headers.
const HAS_HEADERS: u32 = 1 << 31;
/// Bytes of a message besides subject, headers and data.
const MESSAGE_OVERHEAD: usize = 30;
/// The Snappy frame type for uncompressed data.
const UNCOMPRESSED_FRAME: u8 = 1;
const MAX_FRAME_BYTES: usize = 64 << 10;
const FIRST_FRAME: &[u8] = b"\xff\x06\x00\x00sNaPpY";
/// The block size of tar.
const TAR_BLOCK_BYTES: usize = 512;

/// A snapshot under construction, whose output is taken incrementally.
pub(super) struct Image {
    /// Name of the stream.
    name: String,
    block: Vec<u8>,
    /// Number of the block.
    number: u32,
    last: u64,
    ready: BytesMut,
}

impl Image {
    /// Starts the snapshot of a stream with this name and configuration.
    pub fn new(name: &str, config: &Value) -> Image {
        let ready = BytesMut::from(FIRST_FRAME);
        let block = Vec::new();
        let mut image = Image { name: name.to_owned(), block, number: 1, last: 0, ready };
        let config = config.to_string().into_bytes();
        let sum = format!("{:016x}", hash(name, &[&config]).swap_bytes());
        image.add_file("meta.inf", &config);
        image.add_file("meta.sum", sum.as_bytes());
        image
    }

    /// Adds a message. It must have its full subject and a higher sequence than all earlier ones.
    pub fn add(&mut self, message: &Stored) {
        let Stored { seq, time_ns, subject, headers, payload } = message;
        let room = subject.len() + headers.len() + payload.len() + MESSAGE_OVERHEAD + 4;
        if !self.block.is_empty()
            && (self.block.len() + room > BLOCK_BYTES || *seq > self.last + MAX_SEQUENCE_GAP)
        {
            self.end_block();
        }
        self.last = *seq;
        let key = format!("{}-{}", self.name, self.number);
        let seq = seq.to_le_bytes();
        let time = time_ns.to_le_bytes();
        let sum = hash(&key, &[&seq, &time, subject.as_bytes(), headers, payload]);
        let len = u32::try_from(if headers.is_empty() { room - 4 } else { room }).unwrap_or(u32::MAX);
        let block = &mut self.block;
        block.extend((if headers.is_empty() { len } else { len | HAS_HEADERS }).to_le_bytes());
        block.extend(seq);
        block.extend(time);
        block.extend(u16::try_from(subject.len()).unwrap_or(u16::MAX).to_le_bytes());
        block.extend(subject.as_bytes());
        if !headers.is_empty() {
            block.extend(u32::try_from(headers.len()).unwrap_or(u32::MAX).to_le_bytes());
            block.extend(&headers[..]);
        }
        block.extend(&payload[..]);
        block.extend(sum.to_le_bytes());
    }

    /// Takes `len` bytes of output, if that many are ready.
    pub fn take(&mut self, len: usize) -> Option<Bytes> {
        (self.ready.len() >= len).then(|| self.ready.split_to(len).freeze())
    }

    /// Ends the snapshot and returns the remaining output.
    pub fn end(mut self) -> Bytes {
        self.end_block();
        self.frame(&[0; 2 * TAR_BLOCK_BYTES]);
        self.ready.freeze()
    }

    fn end_block(&mut self) {
        if !self.block.is_empty() {
            let block = std::mem::take(&mut self.block);
            self.add_file(&format!("msgs/{}.blk", self.number), &block);
            self.number += 1;
        }
    }

    fn add_file(&mut self, name: &str, content: &[u8]) {
        let mut head = [0; TAR_BLOCK_BYTES];
        let mut put = |at: usize, text: &str| {
            head.iter_mut().skip(at).zip(text.bytes()).for_each(|(slot, byte)| *slot = byte);
        };
        put(0, name);
        put(100, "0000600\0");
        put(108, "0000000\0");
        put(116, "0000000\0");
        put(124, &format!("{:011o}\0", content.len()));
        put(136, "00000000000\0");
        // Tar computes the checksum with this field set to spaces.
        put(148, "        ");
        put(156, "0");
        put(257, "ustar\x0000");
        let sum: u32 = head.iter().map(|byte| u32::from(*byte)).sum();
        let sum = format!("{sum:06o}\0 ");
        head.iter_mut().skip(148).zip(sum.bytes()).for_each(|(slot, byte)| *slot = byte);
        self.frame(&head);
        self.frame(content);
        self.frame(&vec![0; content.len().next_multiple_of(TAR_BLOCK_BYTES) - content.len()]);
    }

    fn frame(&mut self, bytes: &[u8]) {
        for part in bytes.chunks(MAX_FRAME_BYTES) {
            let len = u32::try_from(part.len() + 4).unwrap_or_default().to_le_bytes();
            let sum = crc32c::crc32c(part).rotate_right(15).wrapping_add(0xa282_ead8);
            self.ready.extend_from_slice(&[UNCOMPRESSED_FRAME, len[0], len[1], len[2]]);
            self.ready.extend_from_slice(&sum.to_le_bytes());
            self.ready.extend_from_slice(part);
        }
    }
}

/// Returns the HighwayHash of `parts`, with a key derived from `name`.
fn hash(name: &str, parts: &[&[u8]]) -> u64 {
    let key = Sha256::digest(name);
    let mut words = key.chunks_exact(8).map(|word| word.try_into().map_or(0, u64::from_le_bytes));
    let mut hasher = HighwayHasher::new(Key([0; 4].map(|_: u64| words.next().unwrap_or_default())));
    parts.iter().for_each(|part| hasher.append(part));
    hasher.finalize64()
}
