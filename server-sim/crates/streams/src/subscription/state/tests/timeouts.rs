//! Tests of ack timeouts and the delivery limit, for consumers without reports.

use super::*;

#[test]
fn only_unacked_records_are_redelivered_and_only_after_the_timeout() {
    let mut sim = Sim::new(100, 1);
    sim.append(1, 4);
    let consumer = sim.attach("a");
    sim.drain(consumer);
    sim.ack(1, 1, [1, 2]);
    assert_eq!(sim.run(), Some(sim.now + TIMEOUT));
    sim.now += TIMEOUT - Duration::from_millis(1);
    assert_eq!(sim.drain(consumer), []);
    sim.now += Duration::from_millis(1);
    assert_eq!(sim.drain(consumer), [(1, 1, vec![0, 3])]);
    assert_eq!(sim.state.shares.unacked(), 2);
    sim.ack(1, 1, [0, 3, 3]);
    sim.now += TIMEOUT;
    assert_eq!(sim.drain(consumer), []);
    assert_eq!(sim.state.unsaved(), [(1, 1)]);
}

#[test]
fn batch_still_in_the_outbox_is_not_redelivered() {
    let mut sim = Sim::new(100, 1);
    sim.append(1, 1);
    let consumer = sim.attach("a");
    sim.run();
    sim.now += TIMEOUT * 3;
    sim.run();
    assert_eq!(sim.drain(consumer), [(1, 1, vec![0])]);
}

#[test]
fn records_are_dead_lettered_after_the_maximum_deliveries() {
    let mut sim = Sim::new(100, 1);
    sim.set_policy(false, 3);
    let consumer = sim.attach("a");
    sim.append(1, 3);
    sim.append(1, 1);
    for delivery in 1..=3 {
        let seen = sim.drain(consumer);
        assert_eq!(seen[0].0, 1, "delivery {delivery}");
        sim.ack(1, 2, [0]);
        if delivery == 2 {
            sim.ack(1, 1, [1]);
        }
        assert!(sim.dead_lettered.is_empty());
        sim.now += TIMEOUT;
    }
    assert_eq!(sim.drain(consumer), []);
    assert_eq!(sim.dead_lettered, [(1, 1, vec![0], 3), (1, 1, vec![2], 3)]);
    assert_eq!((sim.state.shares.unacked(), sim.state.unsaved()), (0, vec![(1, 2)]));
}

#[test]
fn each_part_of_a_batch_has_its_own_timeout_and_delivery_count() {
    let mut sim = Sim::new(4, 1);
    sim.set_policy(false, 2);
    sim.append(1, 6);
    let consumer = sim.attach("a");
    let single = |range: Range<u32>| range.map(|index| (1, 1, vec![index])).collect::<Vec<WatchEvent>>();
    assert_eq!(sim.drain(consumer), single(0..4));
    sim.now += TIMEOUT / 2;
    sim.ack(1, 1, [0, 1]);
    assert_eq!(sim.drain(consumer), [(1, 1, vec![4, 5])]);
    sim.now += TIMEOUT / 2;
    assert_eq!(sim.drain(consumer), [(1, 1, vec![2, 3])]);
    sim.now += TIMEOUT / 2;
    sim.ack(1, 1, [4]);
    assert_eq!(sim.drain(consumer), single(5..6));
    sim.now += TIMEOUT / 2;
    assert_eq!(sim.drain(consumer), []);
    assert_eq!(sim.dead_lettered, [(1, 1, vec![2, 3], 2)]);
    sim.ack(1, 1, [5]);
    assert_eq!(sim.state.unsaved(), [(1, 1)]);
}

#[test]
fn a_batch_in_the_outbox_of_a_stalled_consumer_follows_its_shard_after_the_timeout() {
    for settings in [PLAIN, SHARED] {
        let mut sim = Sim::new(100, 2).with(settings);
        sim.attach("stalled");
        sim.append(2, 1);
        sim.run();
        let other = sim.attach("other");
        assert_eq!(sim.after(TIMEOUT, other), [((2, 1, vec![0]), None)]);
    }
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(64))]

    /// For any consumer behaviour, records are redelivered until acknowledged, checkpoints cover only
    /// acknowledged records and never move back, and the window limit holds.
    #[test]
    fn every_record_is_acknowledged_in_the_end(
        max_unacked in 1u64..20,
        steps in proptest::collection::vec((0u8..8, 0u64..6, 1u32..6), 1..150)
    ) {
        let mut sim = Sim::new(max_unacked, 3);
        let mut attached: Vec<ConsumerId> = Vec::new();
        let mut acked: BTreeSet<(ShardId, Lsn, u32)> = BTreeSet::new();
        let mut received: Vec<WatchEvent> = Vec::new();
        let mut saved: BTreeMap<ShardId, Lsn> = BTreeMap::new();
        let mut names = 0;
        for (step, number, count) in steps {
            match step {
                0 | 1 => {
                    sim.append(number % 3 + 1, count);
                }
                2 if attached.len() < 5 => {
                    names += 1;
                    attached.push(sim.attach(&names.to_string()));
                }
                3 if !attached.is_empty() => {
                    let gone = attached.remove(number as usize % attached.len());
                    sim.detach(gone);
                }
                4 => sim.now += TIMEOUT / count,
                5 | 6 if !received.is_empty() => {
                    let (shard, lsn, indexes) = received[number as usize * 7 % received.len()].clone();
                    let some: Vec<u32> = indexes.into_iter().take(count as usize).collect();
                    acked.extend(some.iter().map(|index| (shard, lsn, *index)));
                    sim.ack(shard, lsn, some);
                }
                _ => {
                    for consumer in &attached {
                        received.extend(sim.take(*consumer));
                    }
                }
            }
            sim.run();
            sim.check_counters();
            proptest::prop_assert!(sim.state.shares.unacked() <= max_unacked);
            for (shard, lsn) in sim.state.unsaved() {
                proptest::prop_assert!(saved.insert(shard, lsn).is_none_or(|before| before <= lsn));
                for batch in sim.log[&shard].iter().filter(|batch| batch.lsn <= lsn) {
                    for index in 0..batch.records {
                        proptest::prop_assert!(acked.contains(&(shard, batch.lsn, index)));
                    }
                }
            }
        }
        // One consumer acknowledges all remaining records.
        for consumer in attached {
            sim.detach(consumer);
        }
        let last = sim.attach("last");
        for _ in 0..1000 {
            let seen = sim.drain(last);
            if seen.is_empty() && sim.state.is_settled() {
                break;
            }
            for (shard, lsn, indexes) in seen {
                acked.extend(indexes.iter().map(|index| (shard, lsn, *index)));
                sim.ack(shard, lsn, indexes);
            }
            sim.now += TIMEOUT;
        }
        let all: usize = sim.log.values().flatten().map(|batch| batch.records as usize).sum();
        proptest::prop_assert_eq!(acked.len(), all);
        for (shard, log) in &sim.log {
            let committed = sim.state.shards[shard].window.committed();
            proptest::prop_assert_eq!(committed, log.last().map_or(0, |batch| batch.lsn));
        }
    }
}
