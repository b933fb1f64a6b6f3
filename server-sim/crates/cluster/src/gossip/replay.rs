//! Replay protection for gossip packets.

use super::refusal::Refusal;
use crate::NodeId;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// Number of 64-counter blocks kept per sender. One of them is partly filled.
const BLOCKS: usize = 32;
/// Width of the replay window. Older counters are treated as replays. A node sends tens of packets per second, so a
/// packet may arrive about a minute late.
const WINDOW_WIDTH: u64 = 64 * (BLOCKS as u64 - 1);
/// Maximum number of tracked senders. With a gossip key, only authenticated senders are tracked.
const MAX_SENDERS: usize = 1024;
/// When the table is full, a sender that has been idle for this long is evicted.
const SENDER_IDLE_TIMEOUT: Duration = Duration::from_secs(3600);

/// Tracks the packets received from the latest run of each node.
#[derive(Debug, Default)]
pub struct ReplayFilter {
    senders: HashMap<NodeId, Sender>,
}

#[derive(Debug)]
struct Sender {
    generation: u64,
    window: ReplayWindow,
    last: Instant,
}

impl ReplayFilter {
    /// Records a verified packet.
    ///
    /// # Errors
    /// [`Refusal::Replayed`], [`Refusal::Crowded`], or [`Refusal::OldRun`] if a later run of the node is known.
    pub fn note(&mut self, id: NodeId, generation: u64, counter: u64, now: Instant) -> Result<(), Refusal> {
        if !self.senders.contains_key(&id) && self.senders.len() >= MAX_SENDERS {
            self.make_room(now)?;
        }
        let fresh = || Sender { generation, window: ReplayWindow::default(), last: now };
        let sender = self.senders.entry(id).or_insert_with(fresh);
        if generation < sender.generation {
            return Err(Refusal::OldRun);
        }
        if generation > sender.generation {
            *sender = fresh();
        }
        if !sender.window.note(counter) {
            return Err(Refusal::Replayed);
        }
        sender.last = now;
        Ok(())
    }

    fn make_room(&mut self, now: Instant) -> Result<(), Refusal> {
        let (id, sender) =
            self.senders.iter().min_by_key(|(_, sender)| sender.last).ok_or(Refusal::Crowded)?;
        if now.saturating_duration_since(sender.last) < SENDER_IDLE_TIMEOUT {
            return Err(Refusal::Crowded);
        }
        let id = *id;
        self.senders.remove(&id);
        Ok(())
    }
}

/// A sliding bitmap of the counters received from one run.
#[derive(Debug, Default)]
struct ReplayWindow {
    highest: u64,
    received: [u64; BLOCKS],
}

impl ReplayWindow {
    /// Records a counter. Returns true if it is new.
    fn note(&mut self, counter: u64) -> bool {
        // Counters begin at 1.
        if counter == 0 || self.highest.saturating_sub(counter) >= WINDOW_WIDTH {
            return false;
        }
        let block = counter / 64;
        let top = self.highest / 64;
        if counter > self.highest {
            // Clear the reused blocks: their counters have left the window.
            for passed in 1..=(block - top).min(BLOCKS as u64) {
                *self.of(top + passed) = 0;
            }
            self.highest = counter;
        }
        let bit = 1 << (counter % 64);
        let bits = self.of(block);
        let first = *bits & bit == 0;
        *bits |= bit;
        first
    }

    #[allow(clippy::indexing_slicing, reason = "a remainder is below its divisor")]
    fn of(&mut self, block: u64) -> &mut u64 {
        &mut self.received[(block % BLOCKS as u64) as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};
    use std::collections::HashSet;

    #[test]
    fn window_accepts_each_counter_once_in_any_order() {
        let mut rng = StdRng::seed_from_u64(7);
        for jump in [1_u64, 40, 64, 500, 5_000] {
            let (mut window, mut received, mut highest) = (ReplayWindow::default(), HashSet::new(), 0_u64);
            for _ in 0..20_000 {
                let counter =
                    (highest + rng.random_range(0..=jump)).saturating_sub(rng.random_range(0..2_200));
                let in_time = counter > 0 && counter + WINDOW_WIDTH > highest;
                let expected = in_time && !received.contains(&counter);
                assert_eq!(window.note(counter), expected, "{counter} after {highest}, jumps of {jump}");
                if in_time {
                    received.insert(counter);
                }
                highest = highest.max(counter * u64::from(in_time));
            }
        }
    }

    #[test]
    fn window_spans_at_least_1024_counters_and_refuses_older_ones() {
        let mut window = ReplayWindow::default();
        assert!(window.note(1_000_000));
        assert!(window.note(1_000_000 - 1_024));
        assert!(window.note(1_000_000 - WINDOW_WIDTH + 1));
        assert!(!window.note(1_000_000 - WINDOW_WIDTH));
        assert!(!window.note(0));
        assert!(window.note(u64::MAX));
        assert!(!window.note(u64::MAX));
        assert!(!window.note(1_000_001));
        assert!(window.note(u64::MAX - 1));
    }

    #[tokio::test(start_paused = true)]
    async fn later_run_resets_the_window_and_excludes_earlier_runs() {
        let (mut received, now) = (ReplayFilter::default(), Instant::now());
        assert_eq!(received.note(NodeId(1), 5, 1, now), Ok(()));
        assert_eq!(received.note(NodeId(1), 5, 1, now), Err(Refusal::Replayed));
        assert_eq!(received.note(NodeId(2), 4, 1, now), Ok(()));
        assert_eq!(received.note(NodeId(1), 6, 1, now), Ok(()));
        assert_eq!(received.note(NodeId(1), 5, 2, now), Err(Refusal::OldRun));
        assert_eq!(received.note(NodeId(1), 6, 2, now), Ok(()));
    }

    #[tokio::test(start_paused = true)]
    async fn full_table_evicts_only_idle_senders() {
        let (mut received, now) = (ReplayFilter::default(), Instant::now());
        for id in 0..1024 {
            assert_eq!(received.note(NodeId(id), 1, 1, now), Ok(()));
        }
        assert_eq!(received.note(NodeId(2000), 1, 1, now), Err(Refusal::Crowded));
        assert_eq!(received.note(NodeId(5), 1, 2, now + SENDER_IDLE_TIMEOUT), Ok(()));
        for id in 0..1023 {
            assert_eq!(received.note(NodeId(2000 + id), 1, 1, now + SENDER_IDLE_TIMEOUT), Ok(()));
        }
        assert_eq!(received.note(NodeId(5), 1, 2, now + SENDER_IDLE_TIMEOUT), Err(Refusal::Replayed));
        assert_eq!(received.note(NodeId(4000), 1, 1, now + SENDER_IDLE_TIMEOUT), Err(Refusal::Crowded));
        assert_eq!(received.senders.len(), 1024);
    }
}
