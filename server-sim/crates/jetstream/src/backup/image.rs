//! A stream as the servers take it whole: the form of their own snapshots. Pure.
//!
//! Only so a message can have the sequence that it had. A snapshot is a tar archive in frames of Snappy. It has the configuration of the stream
//! and blocks, which are messages one behind the other. Servers read the snapshots of earlier versions, so this form stays. What they know of a
//! stream besides, they find out from the blocks.

use super::archive::Stored;
use bytes::{Bytes, BytesMut};
use highway::{HighwayHash as _, HighwayHasher, Key};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// Size at which a block ends.
const BLOCK_BYTES: usize = 4 << 20;
/// A block also ends before so many sequences that are not there: servers remember each of them.
const MAX_SEQUENCE_GAP: u64 = 1 << 14;
/// Marks a length whose message has headers.
const HAS_HEADERS: u32 = 1 << 31;
/// Bytes of a message besides subject, headers and data.
const MESSAGE_OVERHEAD: usize = 30;
/// A frame of Snappy without compression.
const UNCOMPRESSED_FRAME: u8 = 1;
const MAX_FRAME_BYTES: usize = 64 << 10;
const FIRST_FRAME: &[u8] = b"\xff\x06\x00\x00sNaPpY";
/// Tar writes in pieces of this size.
const TAR_BLOCK_BYTES: usize = 512;

/// See the module.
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
    /// Begins the snapshot of a stream with this name and configuration.
    pub fn new(name: &str, config: &Value) -> Image {
        let (ready, block) = (BytesMut::from(FIRST_FRAME), Vec::new());
        let mut image = Image { name: name.to_owned(), block, number: 1, last: 0, ready };
        let config = config.to_string().into_bytes();
        let sum = format!("{:016x}", hash(name, &[&config]).swap_bytes());
        image.add_file("meta.inf", &config);
        image.add_file("meta.sum", sum.as_bytes());
        image
    }

    /// Adds a message. Its subject is the whole one, and its sequence higher than those before.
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
        let (seq, time) = (seq.to_le_bytes(), time_ns.to_le_bytes());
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

    /// What can be sent, once it is as long as this.
    pub fn take(&mut self, len: usize) -> Option<Bytes> {
        (self.ready.len() >= len).then(|| self.ready.split_to(len).freeze())
    }

    /// Ends the snapshot; the rest of it.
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
            head.iter_mut().skip(at).zip(text.bytes()).for_each(|(place, byte)| *place = byte);
        };
        put(0, name);
        put(100, "0000600\0");
        put(108, "0000000\0");
        put(116, "0000000\0");
        put(124, &format!("{:011o}\0", content.len()));
        put(136, "00000000000\0");
        // Counted as if the sum were spaces.
        put(148, "        ");
        put(156, "0");
        put(257, "ustar\x0000");
        let sum: u32 = head.iter().map(|byte| u32::from(*byte)).sum();
        let sum = format!("{sum:06o}\0 ");
        head.iter_mut().skip(148).zip(sum.bytes()).for_each(|(place, byte)| *place = byte);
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

/// The checksum of these parts under a key that is made of a name.
fn hash(name: &str, parts: &[&[u8]]) -> u64 {
    let key = Sha256::digest(name);
    let mut words = key.chunks_exact(8).map(|word| word.try_into().map_or(0, u64::from_le_bytes));
    let mut hasher = HighwayHasher::new(Key([0; 4].map(|_: u64| words.next().unwrap_or_default())));
    parts.iter().for_each(|part| hasher.append(part));
    hasher.finalize64()
}
