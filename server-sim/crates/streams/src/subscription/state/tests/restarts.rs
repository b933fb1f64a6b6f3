//! Tests of the state that outlasts an owner.

use super::*;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

#[test]
fn a_snapshot_restores_delays_counts_and_later_acknowledgements() {
    for settings in [PLAIN, STRICT] {
        let mut sim = Sim::limited(5, 1).with(settings);
        for keys in ["ab", "c", "d", "ef", "g"] {
            sim.append_keys(1, keys);
        }
        let consumer = sim.attach_worker("a");
        sim.receive(consumer);
        assert_eq!(sim.state.unsaved_parts(), None, "ordinary deliveries are not stored");
        sim.say(consumer, Directive::Nack(Some(5000)), &(1, 1, vec![1]));
        for (lsn, index) in [(1, 0), (2, 0), (3, 0), (4, 1), (5, 0)] {
            sim.ack(1, lsn, [index]);
        }
        assert_eq!(sim.state.unsaved_parts(), Some(2));
        sim.save();
        assert_eq!(sim.state.unsaved_parts(), None);
        sim.now += 1000 * MS;
        sim.append_keys(1, "h");
        sim.crash();
        let consumer = sim.attach_worker("a");
        assert_eq!(sim.receive(consumer), [(1, 4, vec![0]), (1, 6, vec![0])]);
        // The stored end of a delay is rounded up.
        assert_eq!(sim.after(4001 * MS, consumer), [((1, 1, vec![1]), Some(Directive::Deliveries(2)))]);
        for (lsn, index) in [(1, 1), (4, 0), (6, 0)] {
            sim.ack(1, lsn, [index]);
        }
        assert_eq!((sim.state.unsaved(), sim.state.unsaved_parts()), (vec![(1, 6)], None));
    }
}

#[test]
fn a_snapshot_of_several_pages_has_the_whole_window() {
    let mut sim = Sim::limited(0, 1);
    sim.append(1, 3000);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    sim.say(consumer, Directive::Nack(Some(5000)), &(1, 1, vec![0]));
    sim.ack(1, 1, (1..3000).step_by(2));
    sim.save();
    assert_eq!(sim.stored.snapshots.len(), 2);
    sim.crash();
    let consumer = sim.attach_worker("a");
    let received = sim.receive(consumer).into_iter().flat_map(|(_, _, indexes)| indexes);
    assert!(received.eq((2..3000).step_by(2)));
}

#[test]
fn a_restart_in_the_middle_of_a_batch_continues_there() {
    let mut sim = Sim::new(4, 1);
    sim.append(1, 7);
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer).len(), 4);
    sim.ack(1, 1, [0, 1, 3]);
    sim.restart();
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer), [(1, 1, vec![2]), (1, 1, vec![4, 5, 6])]);
}

#[test]
fn restored_rejections_keep_their_own_reasons_and_need_no_consumer() {
    let mut sim = Sim::limited(5, 1);
    sim.append(1, 4);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    for (index, reason) in [(0, "one"), (2, ""), (1, "two"), (3, "four")] {
        sim.say_why(consumer, Directive::Reject, index, reason);
    }
    sim.restart();
    sim.run();
    assert_eq!(sim.dead_lettered, [0, 1, 2, 3].map(|index| (1, 1, vec![index], 1)));
    assert_eq!(sim.reasons, ["one", "two", "four"]);
    assert_eq!(sim.state.unsaved(), [(1, 1)]);
}

#[test]
fn a_restored_record_has_one_attempt_left() {
    let mut sim = Sim::limited(1, 1);
    sim.append(1, 1);
    let consumer = sim.attach_worker("a");
    let record = sim.receive(consumer).remove(0);
    sim.start(consumer, &record);
    sim.restart();
    let consumer = sim.attach_worker("a");
    assert_eq!(sim.receive(consumer), std::slice::from_ref(&record));
    sim.say(consumer, Directive::Nack(None), &record);
    sim.run();
    assert_eq!(sim.dead_lettered, [(1, 1, vec![0], 1)]);
}

#[test]
fn restored_records_block_their_keys() {
    let mut sim = Sim::limited(0, 1).with(STRICT);
    sim.append_keys(1, "abab");
    sim.append_keys(1, "ba");
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    sim.say(consumer, NACK_FOR_AN_HOUR, &(1, 1, vec![0]));
    sim.ack(1, 1, [1]);
    sim.restart();
    sim.append_keys(1, "abc");
    let consumer = sim.attach_worker("a");
    assert_eq!(sim.receive(consumer), [(1, 1, vec![3]), (1, 3, vec![2])]);
    sim.ack(1, 3, [2]);
    sim.ack(1, 1, [3]);
    for (lsn, index) in [(2, 0), (3, 1)] {
        assert_eq!(sim.receive(consumer), [(1, lsn, vec![index])]);
        sim.ack(1, lsn, [index]);
    }
    sim.now += HOUR + MS;
    for (lsn, index) in [(1, 0), (1, 2), (2, 1), (3, 0)] {
        assert_eq!(sim.receive(consumer), [(1, lsn, vec![index])]);
        sim.ack(1, lsn, [index]);
    }
    assert_eq!(sim.state.unsaved(), [(1, 3)]);
}

#[test]
fn a_running_record_whose_key_is_gone_does_not_stop_its_shard() {
    let mut sim = Sim::limited(0, 1).with(STRICT);
    sim.append_keys(1, "aa");
    sim.append_keys(1, "b");
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    sim.restart();
    let consumer = sim.attach_worker("a");
    sim.say(consumer, Directive::Extend, &(1, 1, vec![0]));
    sim.log.get_mut(&1).unwrap().remove(0);
    assert_eq!(sim.receive(consumer), [(1, 2, vec![0])]);
    assert_eq!(sim.records_in([Stage::Started, Stage::Blocked]), [1, 0]);
}

/// Consumers fail, leave and crash at random, and the owner restarts from outdated snapshots.
#[test]
fn no_record_is_lost_or_overtakes_its_key() {
    for round in hstream_testkit::sample::every(5, 0..240) {
        let mut random = StdRng::seed_from_u64(round);
        let is_strict = round % 3 > 0;
        let settings = QueueSettings { strict_order: is_strict, shared: round % 2 == 1, ..BACKOFF };
        let mut sim = Sim::new(random.random_range(1..40), 2).with(settings);
        sim.set_policy(random.random(), 4);
        // The unfinished records and their keys.
        let mut open = BTreeMap::new();
        for shard in [1, 2].repeat(8) {
            let keys: String =
                (0..random.random_range(1..8)).map(|_| random.random_range('a'..'e')).collect();
            let lsn = sim.append_keys(shard, &keys);
            open.extend((0..).zip(keys.chars()).map(|(index, key)| ((shard, lsn, index), key)));
        }
        let mut consumers = ["a", "b"].map(|name| (name, sim.attach_worker(name)));
        for step in 0.. {
            assert!(step < 5000, "round {round} does not finish: {open:?}");
            let (name, consumer) = consumers[step % 2];
            let received = sim.receive(consumer);
            for (shard, lsn, indexes, _) in sim.dead_lettered.drain(..) {
                indexes.into_iter().for_each(|index| _ = open.remove(&(shard, lsn, index)));
            }
            let each =
                |(shard, lsn, indexes): WatchEvent| indexes.into_iter().map(move |index| (shard, lsn, index));
            let records: Vec<_> = received.into_iter().flat_map(each).collect();
            for record in records.iter().filter(|_| is_strict) {
                let mut earlier = open.range((record.0, 0, 0)..*record);
                assert!(
                    earlier.all(|(_, key)| Some(key) != open.get(record)),
                    "round {round}: {record:?} overtakes"
                );
            }
            for (shard, lsn, index) in records {
                let record = (shard, lsn, vec![index]);
                match random.random_range(0..12) {
                    0 => sim.say(consumer, Directive::Nack(Some(random.random_range(0..20_000))), &record),
                    1 => sim.say(consumer, Directive::Nack(None), &record),
                    2 => sim.say(consumer, Directive::Reject, &record),
                    3 => sim.say(consumer, Directive::Extend, &record),
                    _ => {
                        sim.ack(shard, lsn, [index]);
                        open.remove(&(shard, lsn, index));
                    }
                }
            }
            sim.check_counters();
            assert!(sim.state.shares.unacked() <= sim.state.rules.max_unacked);
            if sim.state.progress().iter().all(|progress| progress.committed == 8) {
                break;
            }
            match random.random_range(0..30) {
                0 | 1 => consumers[step % 2].1 = sim.attach_worker(name),
                2 => {
                    sim.state.leave(consumer, sim.now);
                    consumers[step % 2].1 = sim.attach_worker(name);
                }
                3..8 => sim.save(),
                8 => {
                    sim.save_checkpoints();
                    sim.crash();
                    consumers = ["a", "b"].map(|name| (name, sim.attach_worker(name)));
                }
                _ => sim.now += 1000 * MS,
            }
        }
        assert_eq!(open, BTreeMap::new(), "round {round}");
        assert!(sim.state.shards.values().all(|shard| shard.window.bytes() == 0));
    }
}
