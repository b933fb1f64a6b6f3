//! Tests of reading the log.

use super::*;
use crate::subscription::state::new_records::MAX_WINDOW_WAIT;
use hstream_store::{Gap, GapKind, ReadChunk};

#[test]
fn batches_arrive_in_order_once_a_consumer_attaches() {
    let mut sim = Sim::new(1000, 2);
    for _ in 0..150 {
        sim.append(1, 1);
        sim.append(2, 2);
    }
    assert_eq!(sim.run(), None, "nothing to wait for without a consumer");
    let consumer = sim.attach("a");
    let seen = sim.drain(consumer);
    for shard in [1, 2] {
        let lsns: Vec<Lsn> = seen.iter().filter(|seen| seen.0 == shard).map(|seen| seen.1).collect();
        assert_eq!(lsns, (1..=150).collect::<Vec<_>>());
    }
    assert_eq!(sim.state.shares.unacked(), 450);
}

#[test]
fn gaps_count_as_acknowledged_and_reading_continues() {
    for kind in [GapKind::Trimmed, GapKind::DataLoss] {
        let mut sim = Sim::new(100, 1);
        let consumer = sim.attach("a");
        sim.state.tail(1, 20);
        assert!(matches!(sim.state.next_job(sim.now), Job::Read { shard: 1, from: 1, .. }));
        let gap = Some(Gap { kind, from: 1, to: 9 });
        sim.state.arrived(1, ReadChunk { gap, batches: vec![batch(10, 1, 1)], next: 11 }, sim.now);
        assert_eq!(sim.state.unsaved(), [(1, 9)]);
        assert_eq!(sim.take(consumer), Some((1, 10, vec![0])));
        assert!(matches!(sim.state.next_job(sim.now), Job::Read { shard: 1, from: 11, .. }));
    }
}

#[test]
fn empty_read_below_the_tail_is_retried_after_a_delay() {
    let mut sim = Sim::new(100, 1);
    sim.attach("a");
    sim.state.tail(1, 5);
    sim.state.arrived(1, ReadChunk { next: 1, ..Default::default() }, sim.now);
    assert_eq!(sim.state.next_job(sim.now), Job::Wait(Some(sim.now + READ_RETRY_DELAY)));
    sim.now += READ_RETRY_DELAY;
    assert!(matches!(sim.state.next_job(sim.now), Job::Read { .. }));
}

#[test]
fn batches_evicted_from_the_read_ahead_buffer_are_still_delivered() {
    let mut sim = Sim::new(100, 20);
    for shard in 1..=20 {
        // Together these batches exceed the read-ahead buffer.
        for _ in 0..2 {
            sim.append_bytes(shard, 300, 2000);
        }
    }
    let consumer = sim.attach("a");
    let mut seen = BTreeSet::new();
    loop {
        let new = sim.drain(consumer);
        if new.is_empty() {
            break;
        }
        for (shard, lsn, indexes) in new {
            seen.extend(indexes.iter().map(|index| (shard, lsn, *index)));
            sim.ack(shard, lsn, indexes);
        }
        sim.now += MAX_WINDOW_WAIT;
    }
    assert_eq!(seen.len(), 20 * 2 * 300);
}
