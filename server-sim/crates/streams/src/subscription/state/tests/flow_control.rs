//! Tests of the window's limit, and of its division among shards and consumers.

use super::*;
use crate::subscription::state::new_records::MAX_WINDOW_WAIT;
use std::collections::VecDeque;

#[test]
fn a_batch_larger_than_the_window_comes_in_parts_and_the_window_is_kept() {
    let mut sim = Sim::new(8, 1);
    for records in [3, 20, 1] {
        sim.append(1, records);
    }
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer), [(1, 1, vec![0, 1, 2]), (1, 2, vec![0, 1]), (1, 2, vec![2, 3])]);
    assert_eq!(sim.run(), Some(sim.now + MAX_WINDOW_WAIT), "one record is not worth a message yet");
    sim.now += MAX_WINDOW_WAIT;
    let mut open: VecDeque<WatchEvent> = sim.drain(consumer).into();
    assert_eq!(open, [(1, 2, vec![4])]);
    assert_eq!(sim.state.progress()[0].delivered, 1, "the second one is not complete");
    sim.ack(1, 1, 0..3);
    sim.ack(1, 2, 0..4);
    let mut seen = Vec::new();
    while let Some((shard, lsn, indexes)) = open.pop_front() {
        seen.extend(indexes.iter().map(|index| (lsn, *index)));
        sim.ack(shard, lsn, indexes);
        sim.now += MAX_WINDOW_WAIT;
        open.extend(sim.drain(consumer));
        assert!(sim.state.shares.unacked() <= 8);
    }
    let expected = (4..20).map(|index| (2, index)).chain([(3, 0)]);
    assert_eq!(seen, expected.collect::<Vec<_>>());
    assert_eq!(sim.state.unsaved(), [(1, 3)]);
}

#[test]
fn a_window_of_zero_delivers_nothing() {
    let mut sim = Sim::new(0, 1);
    sim.append(1, 1);
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer), []);
}

#[test]
fn a_large_batch_is_not_starved_by_small_ones_of_other_shards() {
    let mut sim = Sim::new(10, 2);
    let consumer = sim.attach("a");
    for _ in 0..5 {
        sim.append(2, 1);
    }
    let first = sim.drain(consumer);
    sim.append(1, 8);
    for _ in 0..100 {
        sim.append(2, 1);
    }
    let mut open: VecDeque<WatchEvent> = first.into();
    let mut large_came = false;
    for _ in 0..20 {
        open.extend(sim.drain(consumer));
        large_came |= open.iter().any(|seen| seen.0 == 1);
        let Some((shard, lsn, indexes)) = open.pop_front() else { break };
        sim.ack(shard, lsn, indexes);
    }
    assert!(large_came);
}

#[test]
fn small_batches_wait_behind_a_part_of_a_large_one_for_a_moment_only() {
    let mut sim = Sim::new(40, 2);
    let consumer = sim.attach("a");
    sim.append(1, 35);
    assert_eq!(sim.drain(consumer).len(), 1);
    sim.append(2, 30);
    assert_eq!(sim.drain(consumer), [], "five records are not worth a message yet");
    sim.append(1, 1);
    assert_eq!(sim.drain(consumer), [], "the large one comes first");
    sim.now += MAX_WINDOW_WAIT;
    sim.run();
    assert_eq!(sim.take(consumer), Some((2, 1, (0..5).collect())));
    sim.ack(1, 1, 0..35);
    assert_eq!(sim.drain(consumer), [(1, 2, vec![0]), (2, 1, (5..30).collect())]);
}

#[test]
fn stalled_consumer_does_not_block_other_consumers() {
    let mut sim = Sim::new(1_000_000, 2);
    let slow = sim.attach("slow");
    let fast = sim.attach("fast");
    for _ in 0..1000 {
        sim.append_bytes(1, 1, 10_000);
        sim.append_bytes(2, 1, 10_000);
    }
    assert_eq!(sim.drain(fast).len(), 1000);
    sim.now += TIMEOUT;
    let again = sim.drain(fast).len();
    assert_eq!(again, 1000, "unacknowledged ones come again");
    assert!(sim.state.shares.unacked() < 1100, "the slow one holds one outbox, not the shard");
    assert!(!sim.drain(slow).is_empty());
}

#[test]
fn a_silent_consumer_leaves_room_for_the_others() {
    let mut sim = Sim::new(100, 2);
    let (silent, busy) = (sim.attach("silent"), sim.attach("busy"));
    for _ in 0..200 {
        sim.append(1, 1);
        sim.append(2, 1);
    }
    let held = sim.drain(silent).len();
    let mut got = 0;
    while let seen = sim.drain(busy)
        && !seen.is_empty()
    {
        got += seen.len();
        for (shard, lsn, indexes) in seen {
            sim.ack(shard, lsn, indexes);
        }
    }
    assert_eq!(got, 200, "the silent one holds {held}");
    assert!(sim.state.shares.unacked() <= 100);
}

#[test]
fn unacknowledged_large_batch_leaves_other_consumers_their_share() {
    let mut sim = Sim::new(10, 3);
    for name in ["a", "b", "c"] {
        sim.attach(name);
    }
    let owner = |shard| sim.state.assignment.owner(shard).unwrap();
    let (silent, large, busy) = (owner(1), owner(2), owner(3));
    for _ in 0..3 {
        sim.append(1, 1);
    }
    assert_eq!(sim.drain(silent).len(), 3, "and never acknowledges them");
    sim.append(2, 8);
    for _ in 0..20 {
        sim.append(3, 1);
    }
    let mut got = 0;
    for _ in 0..40 {
        let Some(until) = sim.run() else { break };
        while let Some((shard, lsn, indexes)) = sim.take(busy) {
            got += 1;
            sim.ack(shard, lsn, indexes);
        }
        sim.now = sim.now.max(until.min(sim.now + MAX_WINDOW_WAIT));
    }
    assert_eq!(got, 20);
    let mut parts = sim.drain(large);
    sim.ack(1, 1, [0]);
    sim.ack(1, 2, [0]);
    parts.extend(sim.drain(large));
    let indexes: Vec<u32> = parts.into_iter().flat_map(|(_, _, indexes)| indexes).collect();
    assert_eq!(indexes, (0..8).collect::<Vec<_>>());
}

#[test]
fn the_shards_of_a_consumer_take_turns() {
    let mut sim = Sim::new(10_000, 4);
    for shard in 1..=4 {
        for _ in 0..100 {
            sim.append(shard, 1);
        }
    }
    let consumer = sim.attach("a");
    sim.run();
    let first: Vec<ShardId> = (0..64).map(|_| sim.take(consumer).unwrap().0).collect();
    for shard in 1..=4 {
        assert!(first.iter().filter(|of| **of == shard).count() >= 8, "{first:?}");
    }

    let mut sim = Sim::new(100, 4);
    for shard in 1..=4 {
        sim.append(shard, 1000);
    }
    let consumer = sim.attach("a");
    let shards: Vec<ShardId> = sim.drain(consumer).into_iter().map(|seen| seen.0).collect();
    assert_eq!(shards, [1, 2, 3, 4], "a quarter of the window each");
}

#[test]
fn redeliveries_continue_while_new_records_wait_for_memory() {
    let mut sim = Sim::new(40, 2);
    let consumer = sim.attach_worker("a");
    sim.append(2, 35);
    let held = sim.receive(consumer).remove(0);
    sim.append(1, 30);
    assert_eq!(sim.receive(consumer), [], "five records are not worth a message yet");
    sim.state.memory.change(0, 400 << 20);
    sim.state.ready_shards.served(2);
    sim.say(consumer, Directive::Nack(None), &held);
    assert_eq!(sim.receive(consumer), [held]);
    sim.state.memory.change(400 << 20, 0);
    sim.now += MAX_WINDOW_WAIT;
    assert_eq!(sim.receive(consumer), [(1, 1, (0..5).collect())]);
}
