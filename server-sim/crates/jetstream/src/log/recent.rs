//! The sizes of a shard's latest frames, so that tailing readers reserve only the read budget that they need.

use super::frame_header::{Frame, FrameHeader};
use super::lsn;
use std::collections::VecDeque;

/// Number of frames tracked.
const MAX_FRAMES: usize = 32;
/// Allowance for a message's subject and headers.
pub const MESSAGE_OVERHEAD: usize = 512;
/// Upper bound of the bytes that a batch adds to the headers.
pub const MAX_BATCH_HEADER_BYTES: usize = 96;

/// The last frames of a shard.
#[derive(Debug, Default)]
pub struct RecentFrames {
    /// Sequence and bytes of each.
    frames: VecDeque<(u64, usize)>,
    /// Every frame after this sequence is tracked. With 0, the shard has no other frames.
    after: u64,
}

/// The frames from some position to the tail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemainingFrames {
    /// Number of frames.
    pub frames: usize,
    /// Upper bound of their message sizes in bytes.
    pub bytes: usize,
}

impl RecentFrames {
    /// Adds the shard's next message. `missed` means that earlier messages may not have been observed.
    pub fn observe(&mut self, seq: u64, frame_header: Option<&FrameHeader>, missed: bool) {
        let Some(FrameHeader::Frame(frame)) = frame_header else {
            (self.frames, self.after) = (VecDeque::new(), seq);
            return;
        };
        if missed {
            self.frames.clear();
        }
        if self.frames.is_empty() {
            self.after = lsn::seq(frame.prev);
        }
        self.frames.push_back((seq, bytes(frame)));
        if self.frames.len() > MAX_FRAMES
            && let Some((seq, _)) = self.frames.pop_front()
        {
            self.after = seq;
        }
    }

    /// Returns the frames from `seq` on, or `None` if there are none or not all are tracked.
    pub fn since(&self, seq: u64) -> Option<RemainingFrames> {
        let frames = self.frames.iter().filter(|(at, _)| *at >= seq);
        let there = frames.fold(RemainingFrames { frames: 0, bytes: 0 }, |there, (_, bytes)| {
            RemainingFrames { frames: there.frames + 1, bytes: there.bytes + bytes }
        });
        ((seq > self.after || self.after == 0) && there.frames > 0).then_some(there)
    }
}

fn bytes(frame: &Frame) -> usize {
    frame.body_len()
        + MESSAGE_OVERHEAD
        + MAX_BATCH_HEADER_BYTES * frame.batches.len()
        + frame.keys.header_bytes()
}

#[cfg(test)]
mod tests {
    use super::super::chunk::tests::part;
    use super::*;

    fn frame(seq: u64, prev: u64) -> FrameHeader {
        FrameHeader::Frame(Frame::clone(&part(seq, prev, 1, 1000).frame))
    }

    #[test]
    fn remaining_frames_are_known_back_to_the_last_missed_frame() {
        const ONE: usize = 1000 + MESSAGE_OVERHEAD + MAX_BATCH_HEADER_BYTES;
        let mut recent = RecentFrames::default();
        assert_eq!(recent.since(1), None);
        recent.observe(5, Some(&frame(5, 3)), true);
        recent.observe(9, Some(&frame(9, 5)), false);
        assert_eq!(recent.since(3), None, "the frame before may be any size");
        for (from, frames) in [(4, 2), (5, 2), (6, 1), (9, 1)] {
            assert_eq!(recent.since(from), Some(RemainingFrames { frames, bytes: frames * ONE }), "{from}");
        }
        assert_eq!(recent.since(10), None);
        recent.observe(20, Some(&frame(20, 15)), true);
        assert_eq!((recent.since(15), recent.since(16).map(|there| there.frames)), (None, Some(1)));
        for seq in 21..=60 {
            recent.observe(seq, Some(&frame(seq, seq - 1)), false);
        }
        assert_eq!((recent.since(28), recent.since(29).map(|there| there.frames)), (None, Some(MAX_FRAMES)));
        recent.observe(61, None, true);
        assert_eq!(recent.since(61), None);

        let mut recent = RecentFrames::default();
        recent.observe(5, Some(&frame(5, 0)), false);
        assert_eq!(recent.since(0), Some(RemainingFrames { frames: 1, bytes: ONE }), "it is the first frame");
    }
}
