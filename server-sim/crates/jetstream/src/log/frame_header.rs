//! The frame header: all metadata of a lane message, without the batch data.
//!
//! It is sent in base64 in a NATS header, so followers can track tails, times and stamps without receiving payloads.
//! The encoding is a version, a kind, the fields (mostly varints) and a CRC32C over the shard id and those bytes. A
//! header is therefore valid only in its own shard, and a flipped bit invalidates it.
//!
//! A later release may append fields, which this release ignores. The first release treats such a header as corrupt.
//! All releases treat an unknown version or kind as corrupt.

use super::frame_keys::FrameKeys;
use super::lsn::{self, EMPTY_TAIL, MAX_FRAME_BATCHES};
use super::totals::{Amount, Totals, crc};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use hstream_store::append_time::is_ahead;
use hstream_store::{Lsn, ProducerStamp, ShardId, varint};

/// Name of the header.
pub const HEADER: &str = "Hs";
const VERSION: u8 = 1;

/// The decoded header of a lane message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FrameHeader {
    /// A frame of batches.
    Frame(Frame),
    /// Replaces all earlier data of the shard. It is the shard's only message, and the next frame removes it.
    Mark(Mark),
    /// Everything up to and including this LSN was trimmed. Has its own subject.
    Trim(Lsn),
    /// A producer has claimed this epoch. Has its own subject.
    Fence { producer: u128, epoch: u32 },
}

/// Batches that were appended together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// A random id, by which the sender recognises the frame after a lost acknowledgement.
    pub id: u128,
    /// Whether it replaced a mark, so that all earlier data is gone. This informs nodes that missed the mark.
    pub first: bool,
    /// LSN of the shard's previous batch, which may have been removed.
    pub prev: Lsn,
    /// Append time of that batch; 0 if it is not known. On the wire never above `time_ms`.
    pub prev_ms: u64,
    /// Append time of all its batches, in milliseconds.
    pub time_ms: u64,
    /// Sequence of the last earlier frame with stamps; 0 if there is none.
    pub stamped: u64,
    /// The batches, at least one.
    pub batches: Vec<Batch>,
    /// The shard's totals, including this frame. They have their own NATS header, which earlier releases do not write.
    pub totals: Option<Totals>,
    /// The idempotency keys of its batches.
    pub keys: FrameKeys,
}

/// One batch of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Batch {
    /// Length in bytes.
    pub len: u32,
    /// CRC32C of the batch data.
    pub crc: u32,
    /// Number of records.
    pub records: u32,
    /// Its producer's stamp.
    pub stamp: Option<ProducerStamp>,
}

/// The placeholder that preserves the state of a shard without data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// A random id.
    pub id: u128,
    /// LSN of the last batch. `None` if it is unknown; the mark's own LSN is then used.
    pub tail: Option<Lsn>,
    /// Append time of that batch.
    pub time_ms: u64,
    /// Sequence of the last frame that held stamps.
    pub stamped: u64,
}

impl Frame {
    /// LSN of its last batch.
    pub fn last(&self, seq: u64) -> Lsn {
        lsn::lsn(seq, self.batches.len().saturating_sub(1))
    }

    /// Whether any of its batches has a stamp.
    pub fn is_stamped(&self) -> bool {
        self.batches.iter().any(|batch| batch.stamp.is_some())
    }

    /// Returns the records and bytes of its batches from index `first` on.
    pub fn amount_from(&self, first: usize) -> Amount {
        let of = |batch: &Batch| Amount { records: batch.records.into(), bytes: batch.len.into() };
        self.batches.iter().skip(first).fold(Amount::default(), |all, batch| all + of(batch))
    }

    /// Returns the total size of its batches in bytes.
    pub fn body_len(&self) -> usize {
        self.batches.iter().map(|batch| batch.len as usize).sum()
    }
}

impl FrameHeader {
    /// Encodes the header value.
    pub fn encode(&self, shard: ShardId) -> String {
        let mut out = vec![VERSION];
        match self {
            FrameHeader::Frame(frame) => {
                out.push(if frame.first { 4 } else { 0 });
                encode_frame(frame, &mut out);
            }
            FrameHeader::Mark(mark) => {
                out.push(if mark.tail.is_some() { 1 } else { 2 });
                out.extend(mark.id.to_le_bytes());
                put_lsn(&mut out, mark.tail.unwrap_or(EMPTY_TAIL));
                varint::put(&mut out, mark.time_ms);
                varint::put(&mut out, mark.stamped);
            }
            FrameHeader::Trim(up_to) => {
                out.push(3);
                put_lsn(&mut out, *up_to);
            }
            FrameHeader::Fence { producer, epoch } => {
                out.push(5);
                out.extend(producer.to_le_bytes());
                varint::put(&mut out, u64::from(*epoch));
            }
        }
        let crc = crc(&out, shard);
        out.extend(crc.to_le_bytes());
        BASE64.encode(out)
    }

    /// Adds the value of the totals header to a frame. An unreadable value counts as absent.
    pub fn with_totals(mut self, value: Option<&str>, shard: ShardId) -> FrameHeader {
        if let FrameHeader::Frame(frame) = &mut self {
            frame.totals = value.and_then(|value| Totals::decode(value, shard));
        }
        self
    }

    /// Decodes a header value. Returns `None` if it is corrupt, of another shard or of a later version.
    pub fn decode(value: &str, shard: ShardId) -> Option<FrameHeader> {
        let bytes = BASE64.decode(value).ok()?;
        let (mut input, stored) = bytes.split_last_chunk::<4>()?;
        if u32::from_le_bytes(*stored) != crc(input, shard) {
            return None;
        }
        let [VERSION, kind] = take::<2>(&mut input)? else { return None };
        Some(match kind {
            0 | 4 => FrameHeader::Frame(decode_frame(&mut input, kind == 4)?),
            1 | 2 => {
                let id = u128::from_le_bytes(take(&mut input)?);
                let tail = Some(take_lsn(&mut input)?).filter(|_| kind == 1);
                let time_ms = varint::take(&mut input)?;
                let stamped = varint::take(&mut input)?;
                FrameHeader::Mark(Mark { id, tail, time_ms, stamped })
            }
            3 => FrameHeader::Trim(take_lsn(&mut input)?),
            5 => FrameHeader::Fence {
                producer: u128::from_le_bytes(take(&mut input)?),
                epoch: varint::take_u32(&mut input)?,
            },
            _ => return None,
        })
    }
}

/// Corrects times that are ahead of the server timestamp `taken_ms`. A node's clock may have been fast, and up to
/// release 0.6 Connectors all later frames of the shard inherited that time.
pub fn dated(mut frame_header: FrameHeader, taken_ms: u64) -> FrameHeader {
    match &mut frame_header {
        FrameHeader::Frame(frame) => {
            if is_ahead(frame.time_ms, taken_ms) {
                frame.time_ms = taken_ms;
            }
            if is_ahead(frame.prev_ms, taken_ms) {
                frame.prev_ms = 0;
            }
        }
        FrameHeader::Mark(mark) if is_ahead(mark.time_ms, taken_ms) => mark.time_ms = taken_ms,
        FrameHeader::Mark(_) | FrameHeader::Trim(_) | FrameHeader::Fence { .. } => {}
    }
    frame_header
}

fn encode_frame(frame: &Frame, out: &mut Vec<u8>) {
    out.extend(frame.id.to_le_bytes());
    put_lsn(out, frame.prev);
    varint::put(out, frame.time_ms);
    varint::put(out, frame.time_ms.saturating_sub(frame.prev_ms));
    varint::put(out, frame.stamped);
    varint::put(out, frame.batches.len() as u64);
    // Each producer is written once. Its later batches refer to it by index.
    let mut producers: Vec<(u128, u32)> = Vec::new();
    for batch in &frame.batches {
        varint::put(out, u64::from(batch.len));
        out.extend(batch.crc.to_le_bytes());
        varint::put(out, u64::from(batch.records));
        let Some(stamp) = batch.stamp else {
            varint::put(out, 0);
            continue;
        };
        let producer = (stamp.id, stamp.epoch);
        match producers.iter().rposition(|known| *known == producer) {
            Some(at) => varint::put(out, at as u64 + 2),
            None => {
                varint::put(out, 1);
                out.extend(stamp.id.to_le_bytes());
                varint::put(out, u64::from(stamp.epoch));
                producers.push(producer);
            }
        }
        varint::put(out, stamp.sequence);
    }
    frame.keys.encode(out);
}

fn decode_frame(input: &mut &[u8], first: bool) -> Option<Frame> {
    let id = u128::from_le_bytes(take(input)?);
    let prev = take_lsn(input)?;
    let time_ms = varint::take(input)?;
    let prev_ms = time_ms.checked_sub(varint::take(input)?)?;
    let stamped = varint::take(input)?;
    let count =
        usize::try_from(varint::take(input)?).ok().filter(|count| (1..=MAX_FRAME_BATCHES).contains(count))?;
    let mut batches = Vec::with_capacity(count);
    let mut producers: Vec<(u128, u32)> = Vec::new();
    for _ in 0..count {
        let len = varint::take_u32(input)?;
        let crc = u32::from_le_bytes(take(input)?);
        let records = varint::take_u32(input)?;
        let stamp = match varint::take(input)? {
            0 => None,
            reference => {
                if reference == 1 {
                    producers.push((u128::from_le_bytes(take(input)?), varint::take_u32(input)?));
                }
                let at = usize::try_from(reference).ok()?.checked_sub(2);
                let (id, epoch) = *at.map_or(producers.last(), |at| producers.get(at))?;
                Some(ProducerStamp { id, epoch, sequence: varint::take(input)? })
            }
        };
        batches.push(Batch { len, crc, records, stamp });
    }
    Some(Frame {
        id,
        first,
        prev,
        prev_ms,
        time_ms,
        stamped,
        batches,
        totals: None,
        keys: FrameKeys::decode(input)?,
    })
}

fn put_lsn(out: &mut Vec<u8>, lsn: Lsn) {
    varint::put(out, lsn.saturating_sub(EMPTY_TAIL));
}

fn take_lsn(input: &mut &[u8]) -> Option<Lsn> {
    EMPTY_TAIL.checked_add(varint::take(input)?)
}

fn take<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    let (head, rest) = input.split_first_chunk::<N>()?;
    *input = rest;
    Some(*head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_store::FIRST_LSN;

    fn frame() -> FrameHeader {
        let stamp = |id, sequence| Some(ProducerStamp { id, epoch: 3, sequence });
        let batch = |records, stamp| Batch { len: 1000, crc: 0xdead_beef, records, stamp };
        FrameHeader::Frame(Frame {
            id: 1 << 100,
            first: false,
            prev: FIRST_LSN + 5,
            prev_ms: 1_700_000_000_000,
            time_ms: 1_700_000_000_009,
            stamped: 7,
            totals: None,
            keys: Default::default(),
            batches: vec![
                batch(1, stamp(u128::MAX, 4)),
                batch(2, None),
                batch(3, stamp(9, 0)),
                batch(4, stamp(u128::MAX, 5)),
            ],
        })
    }

    /// What the first release writes for [`all`].
    const FIRST_RELEASE: [&str; 5] = [
        "AQAAAAAAAAAAAAAAAAAQAAAABonQlf+8MQkHBOgH776t3gEB/////////////////////wME6Afvvq3eAgDoB+++rd4DAQkAAAAAAAAAAAAAAAAAAAADAOgH776t3gQCBVN+b1o",
        "AQQAAAAAAAAAAAAAAAAQAAAABonQlf+8MQkHBOgH776t3gEB/////////////////////wME6Afvvq3eAgDoB+++rd4DAQkAAAAAAAAAAAAAAAAAAAADAOgH776t3gQCBdzYJkY",
        "AQEFAAAAAAAAAAAAAAAAAAAATggAxfZzRQ",
        "AQIGAAAAAAAAAAAAAAAAAAAAAAADnTXXcg",
        "AQME5inyqg",
    ];

    #[test]
    fn headers_match_the_first_release_and_allow_trailing_fields() {
        let written: Vec<String> = all().iter().map(|frame_header| frame_header.encode(4)).collect();
        assert_eq!(written, FIRST_RELEASE);
        for (frame_header, text) in all().into_iter().zip(FIRST_RELEASE) {
            assert_eq!(FrameHeader::decode(text, 4), Some(frame_header.clone()));
            let mut bytes = BASE64.decode(text).unwrap();
            bytes.truncate(bytes.len() - 4);
            bytes.extend(b"more");
            let crc = crc(&bytes, 4);
            bytes.extend(crc.to_le_bytes());
            assert_eq!(FrameHeader::decode(&BASE64.encode(bytes), 4), Some(frame_header));
        }
    }

    #[test]
    fn times_ahead_of_the_server_are_replaced_by_the_server_time() {
        let FrameHeader::Frame(frame) = frame() else { unreachable!() };
        let (taken, later) = (1_800_000_000_000, 2_100_000_000_000);
        let of = |prev_ms, time_ms| {
            let FrameHeader::Frame(frame) =
                dated(FrameHeader::Frame(Frame { prev_ms, time_ms, ..frame.clone() }), taken)
            else {
                unreachable!()
            };
            (frame.prev_ms, frame.time_ms)
        };
        assert_eq!(of(taken - 9, taken + 9), (taken - 9, taken + 9));
        assert_eq!(of(taken - 9, later), (taken - 9, taken));
        assert_eq!(of(later, later), (0, taken));
        let mark = |time_ms| FrameHeader::Mark(Mark { id: 5, tail: None, time_ms, stamped: 0 });
        assert_eq!(dated(mark(later), taken), mark(taken));
        assert_eq!(dated(mark(later), 0), mark(later), "the servers' time is not known");
    }

    /// Release 0.6 Connectors cannot read a frame whose time is below that of the previous batch.
    #[test]
    fn backward_time_step_is_encoded_readably_for_all_releases() {
        let FrameHeader::Frame(frame) = frame() else { unreachable!() };
        let back = Frame { prev_ms: frame.time_ms + 1, ..frame.clone() };
        let read = FrameHeader::decode(&FrameHeader::Frame(back).encode(4), 4);
        assert_eq!(read, Some(FrameHeader::Frame(Frame { prev_ms: frame.time_ms, ..frame })));
    }

    fn all() -> Vec<FrameHeader> {
        let FrameHeader::Frame(first) = frame() else { unreachable!() };
        vec![
            frame(),
            FrameHeader::Frame(Frame { first: true, ..first }),
            FrameHeader::Mark(Mark { id: 5, tail: Some(FIRST_LSN + 77), time_ms: 8, stamped: 0 }),
            FrameHeader::Mark(Mark { id: 6, tail: None, time_ms: 0, stamped: 3 }),
            FrameHeader::Trim(FIRST_LSN + 3),
        ]
    }

    #[test]
    fn headers_round_trip_and_detect_flipped_bits_and_truncation() {
        for frame_header in
            all().into_iter().chain([FrameHeader::Fence { producer: u128::MAX - 5, epoch: 300 }])
        {
            let text = frame_header.encode(4);
            assert_eq!(FrameHeader::decode(&text, 4), Some(frame_header.clone()));
            assert_eq!(FrameHeader::decode(&text, 5), None, "of another shard");
            let bytes = BASE64.decode(&text).unwrap();
            for bit in 0..bytes.len() * 8 {
                let mut flipped = bytes.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(FrameHeader::decode(&BASE64.encode(flipped), 4), None, "bit {bit}");
            }
            for len in 0..bytes.len() {
                assert_eq!(FrameHeader::decode(&BASE64.encode(&bytes[..len]), 4), None);
            }
        }
    }

    #[test]
    fn a_producer_is_written_once_in_a_frame() {
        let FrameHeader::Frame(mut frame_header) = frame() else { unreachable!() };
        let before = FrameHeader::Frame(frame_header.clone()).encode(1).len();
        let batch = *frame_header.batches.last().unwrap();
        frame_header.batches.push(batch);
        assert!(FrameHeader::Frame(frame_header).encode(1).len() - before < 16);
    }

    #[test]
    fn header_with_too_many_batches_is_refused() {
        let FrameHeader::Frame(frame_header) = frame() else { unreachable!() };
        let batches = vec![frame_header.batches[1]; MAX_FRAME_BATCHES + 1];
        assert_eq!(
            FrameHeader::decode(&FrameHeader::Frame(Frame { batches, ..frame_header }).encode(1), 1),
            None
        );
    }
}
