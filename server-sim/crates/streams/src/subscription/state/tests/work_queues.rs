//! Tests of negative acknowledgements, back-off, rejections, deadline extension and strict order.

use super::*;
use crate::subscription::retries::Retries;
use crate::subscription::state::failures::MAX_REJECTIONS;
use hstreamdb_proto::api::HStreamRecordHeader;
use hstreamdb_proto::directives::{self, Directive, MAX_DELAY_MS};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

const MS: Duration = Duration::from_millis(1);
const STRICT: QueueSettings = QueueSettings { backoff_base_ms: 0, backoff_max_ms: 0, strict_order: true };
const BACKOFF: QueueSettings =
    QueueSettings { backoff_base_ms: 100, backoff_max_ms: 300, strict_order: false };

impl Sim {
    fn with(mut self, settings: QueueSettings) -> Self {
        self.state.queue = settings;
        self
    }

    fn attach_worker(&mut self, name: &str) -> ConsumerId {
        let settings =
            ConsumerSettings { instance: Some(name.into()), reports: true, counts: true, ..settings(name) };
        let (id, outbox) = self.state.attach(settings, self.now).unwrap();
        self.outboxes.insert(id, outbox);
        id
    }

    /// Appends a batch with one record for each character, which is its key.
    fn append_keys(&mut self, shard: ShardId, keys: &str) -> Lsn {
        let header = |key: char| Some(HStreamRecordHeader { key: key.to_string(), ..Default::default() });
        let records = keys.chars().map(|key| HStreamRecord { header: header(key), payload: Bytes::new() });
        let payload = BatchHStreamRecords { records: records.collect() }.encode_to_vec().into();
        let batch_size = u32::try_from(keys.len()).unwrap();
        let lsn = self.append(shard, batch_size);
        let bytes = BatchedRecord { batch_size, payload, ..Default::default() }.encode_to_vec().into();
        self.log.get_mut(&shard).unwrap().last_mut().unwrap().bytes = bytes;
        lsn
    }

    fn say_why(&mut self, consumer: ConsumerId, directive: Directive, index: u32, reason: &str) {
        let entries = [directive.entry(), RecordId { shard_id: 1, batch_id: 1, batch_index: index }];
        self.state.report(consumer, &entries, reason, false, self.now);
    }

    /// Asserts that nothing arrives before `wait` has passed, and returns what arrives then.
    fn after(&mut self, wait: Duration, consumer: ConsumerId) -> Vec<(WatchEvent, Option<Directive>)> {
        self.now += wait - MS;
        assert_eq!(self.receive(consumer), []);
        self.now += MS;
        self.receive_all(consumer).0
    }

    /// Replaces the state with one that has only the stored checkpoints and snapshots.
    fn restart(&mut self, snapshots: Vec<(ShardId, Retries)>) {
        let start = |progress: Progress| Start {
            shard: progress.shard,
            done: progress.committed,
            checkpoint: None,
            acked: vec![],
        };
        let starts: Vec<_> = self.state.progress().into_iter().map(start).collect();
        let state = State::new(self.state.rules.clone(), starts, self.now);
        self.state = state.resuming(self.state.queue, snapshots.into_iter().collect(), self.state.clock);
        for (shard, log) in &self.log {
            self.state.tail(*shard, log.last().map_or(0, |batch| batch.lsn));
        }
    }
}

#[test]
fn a_nacked_record_returns_alone_after_its_delay_with_its_count() {
    let mut sim = Sim::limited(0, 1);
    sim.append(1, 3);
    let consumer = sim.attach_worker("a");
    assert_eq!(sim.receive_all(consumer).0, [((1, 1, vec![0, 1, 2]), None)]);
    let record = (1, 1, vec![1]);
    sim.say(consumer, Directive::Nack(Some(60_000)), &record);
    sim.start(consumer, &record);
    sim.say(consumer, Directive::Extend, &record);
    sim.ack(1, 1, [0, 2]);
    assert_eq!(sim.after(60_000 * MS, consumer), [(record.clone(), Some(Directive::Deliveries(2)))]);
    sim.say(consumer, Directive::Nack(None), &record);
    assert_eq!(sim.receive_all(consumer).0, [(record.clone(), Some(Directive::Deliveries(3)))]);
    sim.say(consumer, Directive::Nack(Some(u64::MAX - 2)), &record);
    assert_eq!(sim.run(), Some(sim.now + Duration::from_millis(MAX_DELAY_MS)));
    sim.ack(1, 1, [1]);
    assert_eq!((sim.run(), sim.state.unsaved()), (None, vec![(1, 1)]));
}

#[test]
fn a_delay_outlasts_its_consumer() {
    let mut sim = Sim::limited(0, 1);
    sim.append(1, 1);
    let first = sim.attach_worker("a");
    let record = sim.receive(first).remove(0);
    sim.say(first, Directive::Nack(Some(500)), &record);
    sim.state.leave(first, sim.now);
    let second = sim.attach_worker("b");
    assert_eq!(sim.after(500 * MS, second), [(record, Some(Directive::Deliveries(2)))]);
}

#[test]
fn the_back_off_follows_nacks_and_timeouts_and_the_last_attempt_ends_at_once() {
    let mut sim = Sim::limited(5, 1).with(BACKOFF);
    sim.append(1, 1);
    let consumer = sim.attach_worker("a");
    let record = sim.receive(consumer).remove(0);
    for (count, wait) in [(2, 100), (3, 200), (4, 300)] {
        sim.say(consumer, Directive::Nack(None), &record);
        assert_eq!(sim.after(wait * MS, consumer), [(record.clone(), Some(Directive::Deliveries(count)))]);
    }
    sim.start(consumer, &record);
    assert_eq!(sim.after(TIMEOUT + 300 * MS, consumer), [(record, Some(Directive::Deliveries(5)))]);
    sim.say_why(consumer, Directive::Nack(Some(60_000)), 0, "still failing");
    sim.run();
    assert_eq!(
        (sim.dead_lettered, sim.reasons),
        (vec![(1, 1, vec![0], 5)], vec!["still failing".to_owned()])
    );
}

#[test]
fn consumers_without_reports_get_the_back_off_and_no_directive() {
    let mut sim = Sim::new(10, 1).with(BACKOFF);
    sim.append(1, 1);
    let consumer = sim.attach("a");
    let record = sim.receive(consumer).remove(0);
    for wait in [100, 200] {
        assert_eq!(sim.after(TIMEOUT + wait * MS, consumer), [(record.clone(), None)]);
    }
}

#[test]
fn rejected_records_become_dead_letters_even_after_their_consumer_left() {
    let mut sim = Sim::limited(5, 1);
    sim.append(1, 4);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    sim.say_why(consumer, Directive::Reject, 1, "one");
    sim.say_why(consumer, Directive::Reject, 1, "again");
    sim.say_why(consumer, Directive::Reject, 3, &"x".repeat(5000));
    sim.state.leave(consumer, sim.now);
    let count = sim.state.rejection_count();
    assert!(sim.state.is_rejecting(count));
    assert!(matches!(sim.state.next_job(sim.now), Job::Reject { parts, .. } if parts.len() == 2));
    sim.state.rejection_failed(2, sim.now);
    assert!(!sim.state.is_rejecting(count), "a leaving consumer does not wait for a failing stream");
    sim.now = sim.run().unwrap();
    sim.run();
    assert_eq!(sim.dead_lettered, [(1, 1, vec![1], 1), (1, 1, vec![3], 1)]);
    assert_eq!(sim.reasons, ["one".to_owned(), "x".repeat(directives::MAX_REASON_BYTES)]);
    let next = sim.attach_worker("b");
    assert_eq!(sim.receive(next), [(1, 1, vec![0]), (1, 1, vec![2])]);
}

#[test]
fn without_a_dead_letter_stream_a_rejected_record_returns_after_the_ack_timeout() {
    for limit_at_first in [0, 5] {
        let mut sim = Sim::limited(limit_at_first, 1);
        sim.append(1, 1);
        let consumer = sim.attach_worker("a");
        let record = sim.receive(consumer).remove(0);
        sim.say(consumer, Directive::Reject, &record);
        sim.state.set_policy(false, 0);
        sim.run();
        assert_eq!(sim.after(TIMEOUT, consumer), [(record, Some(Directive::Deliveries(2)))]);
        assert_eq!(sim.dead_lettered, []);
    }
}

#[test]
fn waiting_rejections_are_bounded() {
    let records = u32::try_from(MAX_REJECTIONS).unwrap() + 1;
    let mut sim = Sim::new(100_000, 1);
    sim.state.set_policy(false, 5);
    sim.append(1, records);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    (0..records).for_each(|index| sim.say_why(consumer, Directive::Reject, index, ""));
    sim.run();
    assert_eq!(sim.dead_lettered.len(), MAX_REJECTIONS);
    assert_eq!(sim.after(TIMEOUT, consumer)[0].0, (1, 1, vec![records - 1]));
}

#[test]
fn extensions_keep_a_record_with_its_consumer_and_count_once_across_a_reconnect() {
    let mut sim = Sim::limited(0, 1);
    sim.append(1, 2);
    let mut consumer = sim.attach_worker("a");
    let other = sim.attach_worker("b");
    sim.receive(consumer);
    let record = (1, 1, vec![0]);
    for _ in 0..5 {
        sim.say(consumer, Directive::Extend, &record);
        sim.now += TIMEOUT - MS;
        assert_eq!((sim.receive(consumer), sim.receive(other)), (vec![], vec![]));
    }
    sim.ack(1, 1, [1]);
    sim.detach(other);
    consumer = sim.attach_worker("a");
    sim.say(consumer, Directive::Extend, &record);
    assert_eq!(sim.after(TIMEOUT, consumer), [(record, Some(Directive::Deliveries(2)))]);
}

#[test]
fn a_failed_record_blocks_its_key_and_no_other_until_it_is_dead_lettered() {
    let mut sim = Sim::limited(2, 1).with(STRICT);
    sim.append_keys(1, "abab");
    sim.append_keys(1, "ac");
    let consumer = sim.attach_worker("a");
    assert_eq!(sim.receive(consumer), [(1, 1, vec![0, 1]), (1, 2, vec![1])]);
    sim.say(consumer, Directive::Nack(Some(500)), &(1, 1, vec![0]));
    sim.ack(1, 1, [1]);
    assert_eq!(sim.receive_all(consumer).0, [((1, 1, vec![3]), None)]);
    assert_eq!(sim.after(500 * MS, consumer), [((1, 1, vec![0]), Some(Directive::Deliveries(2)))]);
    sim.say(consumer, Directive::Nack(None), &(1, 1, vec![0]));
    assert_eq!(sim.receive_all(consumer).0, [((1, 1, vec![2]), None)]);
    sim.say(consumer, Directive::Reject, &(1, 1, vec![2]));
    assert_eq!(sim.receive(consumer), [(1, 2, vec![0])]);
    assert_eq!(sim.dead_lettered, [(1, 1, vec![0], 2), (1, 1, vec![2], 1)]);
}

#[test]
fn a_blocked_key_fills_only_the_share_of_its_shard() {
    let mut sim = Sim::new(10, 2).with(STRICT);
    sim.append_keys(1, &"a".repeat(100));
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer), [(1, 1, vec![0])]);
    assert_eq!(sim.state.shares.unacked(), 5);
    sim.append_keys(2, "bcdefg");
    assert_eq!(sim.drain(consumer), [(2, 1, vec![0, 1, 2, 3, 4])]);
}

#[test]
fn strict_order_respects_a_record_limit() {
    let mut sim = Sim::new(100, 1).with(STRICT);
    sim.append_keys(1, "abcde");
    for expected in [vec![0, 1], vec![2, 3], vec![4]] {
        let limited = ConsumerSettings { record_limit: Some(2), ..settings("a") };
        let (consumer, outbox) = sim.state.attach(limited, sim.now).unwrap();
        sim.outboxes.insert(consumer, outbox);
        assert_eq!(sim.drain(consumer), [(1, 1, expected)]);
        sim.detach(consumer);
    }
}

#[test]
fn a_snapshot_restores_delays_counts_and_later_acknowledgements() {
    for settings in [QueueSettings::default(), STRICT] {
        let mut sim = Sim::limited(5, 1).with(settings);
        for keys in ["ab", "c", "d", "ef", "g"] {
            sim.append_keys(1, keys);
        }
        let consumer = sim.attach_worker("a");
        sim.receive(consumer);
        assert_eq!(sim.state.unsaved_retries(), [], "ordinary deliveries are not stored");
        sim.say(consumer, Directive::Nack(Some(5000)), &(1, 1, vec![1]));
        for (lsn, index) in [(1, 0), (2, 0), (3, 0), (4, 1), (5, 0)] {
            sim.ack(1, lsn, [index]);
        }
        let snapshots = sim.state.unsaved_retries();
        sim.state.saved_retries(1, snapshots[0].1.clone());
        assert_eq!(sim.state.unsaved_retries(), []);
        sim.now += 1000 * MS;
        sim.append_keys(1, "h");
        sim.restart(snapshots);
        let consumer = sim.attach_worker("a");
        assert_eq!(sim.receive(consumer), [(1, 4, vec![0]), (1, 6, vec![0])]);
        assert_eq!(sim.after(4000 * MS, consumer), [((1, 1, vec![1]), Some(Directive::Deliveries(2)))]);
        for (lsn, index) in [(1, 1), (4, 0), (6, 0)] {
            sim.ack(1, lsn, [index]);
        }
        assert_eq!((sim.state.unsaved(), sim.state.has_retries()), (vec![(1, 6)], false));
    }
}

#[test]
fn a_full_snapshot_ends_at_the_first_record_that_it_omits() {
    let mut sim = Sim::limited(0, 1);
    sim.append(1, 3000);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    sim.say(consumer, Directive::Nack(Some(5000)), &(1, 1, vec![0]));
    sim.ack(1, 1, (1..3000).step_by(2));
    let snapshots = sim.state.unsaved_retries();
    assert_eq!((snapshots[0].1.open.len(), snapshots[0].1.end), (1000, (1, 2000)));
    sim.restart(snapshots);
    let consumer = sim.attach_worker("a");
    let received = sim.receive(consumer).into_iter().flat_map(|(_, _, indexes)| indexes);
    assert!(received.eq((2..2000).step_by(2).chain(2000..3000)));
}

/// Consumers fail, leave and crash at random, and the owner restarts from outdated snapshots.
#[test]
fn no_record_is_lost_or_overtakes_its_key() {
    for round in 0..120 {
        let mut random = StdRng::seed_from_u64(round);
        let is_strict = round % 3 > 0;
        let settings = QueueSettings { strict_order: is_strict, ..BACKOFF };
        let mut sim = Sim::new(random.random_range(1..40), 2).with(settings);
        sim.state.set_policy(random.random(), 4);
        // The unfinished records and their keys.
        let mut open = BTreeMap::new();
        for shard in [1, 2].repeat(8) {
            let keys: String =
                (0..random.random_range(1..8)).map(|_| random.random_range('a'..'e')).collect();
            let lsn = sim.append_keys(shard, &keys);
            open.extend((0..).zip(keys.chars()).map(|(index, key)| ((shard, lsn, index), key)));
        }
        let mut consumers = ["a", "b"].map(|name| (name, sim.attach_worker(name)));
        let mut snapshots = Vec::new();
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
            let windows = || sim.state.shards.values().map(|shard| &shard.window);
            assert_eq!(sim.state.shares.unacked(), windows().map(|window| window.unacked()).sum::<u64>());
            assert_eq!(sim.state.in_flight, windows().map(|window| window.parts()).sum::<usize>());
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
                3..8 => snapshots = sim.state.unsaved_retries(),
                8 => {
                    sim.restart(snapshots.clone());
                    consumers = ["a", "b"].map(|name| (name, sim.attach_worker(name)));
                }
                _ => sim.now += 1000 * MS,
            }
        }
        assert_eq!(open, BTreeMap::new(), "round {round}");
        assert!(sim.state.shards.values().all(|shard| shard.order.records() == 0));
    }
}
