//! Tests of the delivery state machine, with an in-memory log and a manual clock.

mod reports;
mod work_queues;

use super::consumers::HANDOVER_TIMEOUT;
use super::new_records::MAX_WINDOW_WAIT;
use super::*;
use crate::subscription::delivery::{self, Outgoing};
use crate::subscription::key_order;
use crate::subscription::outbox::Outbox;
use bytes::Bytes;
use hstream_records::decoder::Unpacked;
use hstream_store::{Gap, GapKind, ReadChunk};
use hstreamdb_proto::api::{BatchHStreamRecords, BatchedRecord, HStreamRecord};
use hstreamdb_proto::id_runs;
use prost::Message as _;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::task::{Context, Poll, Waker};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A subscription without its tasks.
struct Sim {
    state: State,
    log: BTreeMap<ShardId, Vec<StoredBatch>>,
    now: Instant,
    outboxes: HashMap<ConsumerId, Arc<Outbox>>,
    /// The shard, LSN, indexes and delivery count of each dead-lettered batch.
    dead_lettered: Vec<(ShardId, Lsn, Vec<u32>, u32)>,
    /// The reasons of the dead letters that have one.
    reasons: Vec<String>,
}

/// The shard, LSN and indexes of a delivered batch.
type WatchEvent = (ShardId, Lsn, Vec<u32>);

fn batch(lsn: Lsn, records: u32, payload: usize) -> StoredBatch {
    let record = HStreamRecord { header: None, payload: Bytes::from(vec![b'x'; payload]) };
    let content = BatchHStreamRecords { records: vec![record; records as usize] }.encode_to_vec();
    let batch = BatchedRecord { batch_size: records, payload: content.into(), ..Default::default() };
    StoredBatch { lsn, time_ms: 1, records, bytes: batch.encode_to_vec().into() }
}

fn settings(name: &str) -> ConsumerSettings {
    ConsumerSettings { name: name.into(), ..ConsumerSettings::default() }
}

impl Sim {
    fn new(max_unacked: u64, shards: u64) -> Self {
        let starts = (1..=shards).map(|shard| Start { shard, done: 0, checkpoint: None, acked: vec![] });
        let rules = Rules {
            subscription: "s".into(),
            ack_timeout: TIMEOUT,
            max_unacked,
            redeliver_on_disconnect: false,
            max_deliveries: 0,
        };
        let now = Instant::now();
        Sim {
            state: State::new(rules, starts, now),
            log: (1..=shards).map(|shard| (shard, Vec::new())).collect(),
            now,
            outboxes: HashMap::new(),
            dead_lettered: Vec::new(),
            reasons: Vec::new(),
        }
    }

    fn append(&mut self, shard: ShardId, records: u32) -> Lsn {
        self.append_bytes(shard, records, 1)
    }

    fn append_bytes(&mut self, shard: ShardId, records: u32, payload: usize) -> Lsn {
        let log = self.log.get_mut(&shard).unwrap();
        let lsn = log.last().map_or(0, |batch| batch.lsn) + 1;
        log.push(batch(lsn, records, payload));
        self.state.tail(shard, lsn);
        lsn
    }

    fn attach(&mut self, name: &str) -> ConsumerId {
        let (id, outbox) = self.state.attach(settings(name), self.now).unwrap();
        self.outboxes.insert(id, outbox);
        id
    }

    /// Runs the dispatcher's jobs until it would wait, and returns the deadline.
    fn run(&mut self) -> Option<Instant> {
        for _ in 0..100_000 {
            match self.state.next_job(self.now) {
                Job::Wait(until) => {
                    assert!(until.is_none_or(|at| at > self.now), "would spin");
                    return until;
                }
                Job::Read { shard, from, limits } => {
                    assert!(limits.max_batches > 0 && limits.max_bytes > 0);
                    let mut chunk = ReadChunk { next: from, ..Default::default() };
                    let mut bytes = 0;
                    for batch in self.log[&shard].iter().filter(|batch| batch.lsn >= from) {
                        bytes += batch.bytes.len();
                        let full = chunk.batches.len() >= limits.max_batches || bytes > limits.max_bytes;
                        if full && !chunk.batches.is_empty() {
                            break;
                        }
                        chunk.next = batch.lsn + 1;
                        chunk.batches.push(batch.clone());
                    }
                    self.state.arrived(shard, chunk, self.now);
                }
                Job::DeadLetter { shard, part, open, deliveries } => {
                    self.dead_lettered.push((
                        shard,
                        part.lsn,
                        open.into_iter().flatten().collect(),
                        deliveries,
                    ));
                    self.state.gone(shard, part);
                }
                Job::Reject { shard, parts } => {
                    for DeadPart { part, open, deliveries, reason } in &parts {
                        let indexes = open.iter().cloned().flatten().collect();
                        self.dead_lettered.push((shard, part.lsn, indexes, *deliveries));
                        self.reasons.extend(reason.as_deref().map(str::to_owned));
                        self.state.gone(shard, *part);
                    }
                    self.state.rejected(parts.len());
                }
                Job::Keys { shard, records, .. } => {
                    let batch = self.log[&shard].iter().find(|batch| batch.lsn == records.lsn).unwrap();
                    let keys = key_order::keys(&Unpacked::open(batch).unwrap(), &records.indexes).unwrap();
                    self.state.admit(shard, &records, &keys);
                }
                Job::Redeliver { shard, part, open } => match self.cut(shard, part.lsn, &open) {
                    Some(message) => self.state.again(shard, part, message, self.now),
                    None => _ = self.state.gone(shard, part),
                },
                Job::Part { shard, records, open, .. } => match self.cut(shard, records.lsn, &open) {
                    Some(message) => self.state.cut_out(shard, &records, message, self.now),
                    None => _ = self.state.pass_over(shard, records.lsn),
                },
            }
        }
        panic!("the dispatcher never rests");
    }

    fn cut(&self, shard: ShardId, lsn: Lsn, open: &[Range<u32>]) -> Option<Outgoing> {
        let batch = self.log[&shard].iter().find(|batch| batch.lsn == lsn)?;
        Some(delivery::part(shard, lsn, &Unpacked::open(batch).unwrap(), open).unwrap())
    }

    /// Takes one message of a consumer.
    fn take(&mut self, consumer: ConsumerId) -> Option<WatchEvent> {
        let mut context = Context::from_waker(Waker::noop());
        let Poll::Ready(Ok((message, _))) = self.outboxes[&consumer].poll(&mut context) else { return None };
        let ids = id_runs::expanded(message.received_records.unwrap().record_ids);
        let indexes = ids.iter().map(|id| id.batch_index).collect();
        Some((ids[0].shard_id, ids[0].batch_id, indexes))
    }

    /// Takes all messages that a consumer can receive.
    fn drain(&mut self, consumer: ConsumerId) -> Vec<WatchEvent> {
        let mut all = Vec::new();
        loop {
            self.run();
            let before = all.len();
            while let Some(seen) = self.take(consumer) {
                all.push(seen);
            }
            if all.len() == before {
                return all;
            }
        }
    }

    fn ack(&mut self, shard_id: ShardId, batch_id: Lsn, indexes: impl IntoIterator<Item = u32>) {
        let id = |batch_index| RecordId { shard_id, batch_id, batch_index };
        self.state.ack(&indexes.into_iter().map(id).collect::<Vec<_>>(), true);
    }

    fn detach(&mut self, consumer: ConsumerId) {
        self.state.detach(consumer, self.now);
    }
}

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
fn a_departed_consumers_batches_go_to_the_next_one() {
    let mut sim = Sim::new(100, 1);
    let a = sim.attach("a");
    for _ in 0..4 {
        sim.append(1, 1);
    }
    sim.run();
    assert_eq!((sim.take(a).unwrap().1, sim.take(a).unwrap().1), (1, 2));
    sim.detach(a);
    assert_eq!(sim.run(), None, "deadlines do not matter without consumers");
    let b = sim.attach("b");
    let lsns = |seen: Vec<WatchEvent>| seen.into_iter().map(|seen| seen.1).collect::<Vec<_>>();
    assert_eq!(lsns(sim.drain(b)), [3, 4], "what never left comes at once");
    sim.append(1, 1);
    assert_eq!(lsns(sim.drain(b)), [5]);
    sim.now += TIMEOUT;
    assert_eq!(lsns(sim.drain(b))[..2], [1, 2], "the rest when its time is up");
}

#[test]
fn orderly_leave_with_an_instance_id_returns_records_at_once() {
    let mut sim = Sim::new(100, 1);
    let settings = ConsumerSettings { instance: Some("one".into()), ..settings("a") };
    let (a, outbox) = sim.state.attach(settings, sim.now).unwrap();
    sim.outboxes.insert(a, outbox);
    for _ in 0..4 {
        sim.append(1, 1);
    }
    sim.run();
    assert_eq!((sim.take(a).unwrap().1, sim.take(a).unwrap().1), (1, 2));
    sim.ack(1, 1, [0]);
    sim.state.leave(a, sim.now);
    let b = sim.attach("b");
    let lsns = |seen: Vec<WatchEvent>| seen.into_iter().map(|seen| seen.1).collect::<Vec<_>>();
    assert_eq!(lsns(sim.drain(b)), [2, 3, 4]);
    // Without an instance id, another call may still acknowledge its records.
    sim.state.leave(b, sim.now);
    let c = sim.attach("c");
    assert_eq!(sim.drain(c), []);
}

#[test]
fn record_limited_consumer_keeps_its_records_after_disconnecting() {
    let mut sim = Sim::new(10_000, 1);
    sim.state.rules.redeliver_on_disconnect = true;
    sim.append(1, 10);
    let fetch = |sim: &mut Sim, records| {
        let settings = ConsumerSettings { record_limit: Some(records), ..settings("a") };
        let (id, outbox) = sim.state.attach(settings, sim.now).unwrap();
        sim.outboxes.insert(id, outbox);
        let seen = sim.drain(id);
        sim.detach(id);
        seen
    };
    assert_eq!(fetch(&mut sim, 3), [(1, 1, vec![0, 1, 2])]);
    assert_eq!(fetch(&mut sim, 2), [(1, 1, vec![3, 4])]);
    sim.ack(1, 1, [0]);
    sim.now += TIMEOUT;
    assert_eq!(fetch(&mut sim, 2), [(1, 1, vec![1, 2])], "what comes again comes first");
    assert_eq!(fetch(&mut sim, 1), [(1, 1, vec![3, 4])], "and together, as it went");
    assert_eq!(fetch(&mut sim, 100), [(1, 1, (5..10).collect::<Vec<_>>())]);
}

#[test]
fn consumer_restarts_do_not_dead_letter_unprocessed_records() {
    let mut sim = Sim::new(100, 1);
    sim.state.rules.max_deliveries = 2;
    sim.append(1, 1);
    for _ in 0..4 {
        let settings = ConsumerSettings { instance: Some("one".into()), ..settings("a") };
        let (id, outbox) = sim.state.attach(settings, sim.now).unwrap();
        sim.outboxes.insert(id, outbox);
        sim.run();
        sim.drain(id);
        sim.state.leave(id, sim.now);
    }
    assert!(sim.dead_lettered.is_empty());
}

#[test]
fn batches_returned_by_successive_consumers_stay_in_order() {
    let mut sim = Sim::new(10_000, 1);
    // More than an outbox holds.
    for _ in 0..500 {
        sim.append(1, 1);
    }
    for lsn in 1..=20 {
        let settings = ConsumerSettings { instance: Some("one".into()), ..settings("a") };
        let (id, outbox) = sim.state.attach(settings, sim.now).unwrap();
        sim.outboxes.insert(id, outbox);
        sim.run();
        assert_eq!(sim.take(id), Some((1, lsn, vec![0])));
        sim.ack(1, lsn, [0]);
        sim.run();
        sim.now += Duration::from_secs(1);
        sim.state.leave(id, sim.now);
    }
}

#[test]
fn moved_shard_waits_briefly_for_the_acks_of_its_previous_consumer() {
    let moved = |sim: &mut Sim| {
        let a = sim.attach("a");
        sim.append(2, 2);
        assert_eq!(sim.drain(a), [(2, 1, vec![0, 1])]);
        let b = sim.attach("b");
        assert_eq!(sim.state.assignment.owner(2), Some(b));
        sim.append(2, 1);
        assert_eq!((sim.drain(a), sim.drain(b)), (vec![], vec![]));
        (a, b)
    };
    let mut acked = Sim::new(100, 2);
    let (_, b) = moved(&mut acked);
    acked.ack(2, 1, [0, 1]);
    assert_eq!(acked.drain(b), [(2, 2, vec![0])]);

    let mut silent = Sim::new(100, 2);
    let (a, b) = moved(&mut silent);
    assert_eq!(silent.run(), Some(silent.now + HANDOVER_TIMEOUT));
    silent.now += HANDOVER_TIMEOUT;
    assert_eq!(silent.drain(b), [(2, 2, vec![0])], "it never acknowledges, and nothing waits for that");
    silent.ack(2, 1, [0]);
    silent.now += TIMEOUT - HANDOVER_TIMEOUT;
    assert_eq!(silent.drain(b), [(2, 1, vec![1])]);
    assert_eq!(silent.drain(a), []);

    let mut gone = Sim::new(100, 2);
    let (a, b) = moved(&mut gone);
    gone.detach(a);
    assert_eq!(gone.drain(b), [(2, 2, vec![0])]);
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
fn batch_trimmed_in_flight_counts_as_acknowledged() {
    let mut sim = Sim::new(100, 1);
    let consumer = sim.attach("a");
    sim.append(1, 2);
    sim.append(1, 1);
    sim.drain(consumer);
    sim.ack(1, 2, [0]);
    sim.log.get_mut(&1).unwrap().remove(0);
    sim.now += TIMEOUT;
    assert_eq!(sim.drain(consumer), []);
    assert_eq!((sim.state.shares.unacked(), sim.state.unsaved()), (0, vec![(1, 2)]));
}

#[test]
fn names_are_unique_among_attached_consumers() {
    let mut sim = Sim::new(1, 1);
    let a = sim.attach("a");
    assert!(sim.state.attach(settings("a"), sim.now).is_none());
    sim.detach(a);
    sim.attach("a");
}

#[test]
fn reconnecting_consumer_replaces_its_previous_session() {
    let mut sim = Sim::new(100, 1);
    let called = |instance: &str| ConsumerSettings { instance: Some(instance.into()), ..settings("a") };
    let (first, dead) = sim.state.attach(called("one"), sim.now).unwrap();
    sim.append(1, 1);
    sim.outboxes.insert(first, dead.clone());
    sim.run();
    assert_eq!(
        sim.take(first).map(|seen| seen.1),
        Some(1),
        "the consumer left, and no other consumer received the record"
    );
    for other in [settings("a"), called("two")] {
        assert!(sim.state.attach(other, sim.now).is_none(), "a name is one consumer's");
    }
    let (again, outbox) = sim.state.attach(called("one"), sim.now).unwrap();
    sim.outboxes.insert(again, outbox);
    assert!(dead.room().is_none(), "the first call is over");
    assert_eq!(sim.state.consumers().len(), 1);
    sim.append(1, 1);
    assert_eq!(sim.drain(again), [(1, 2, vec![0])], "what is new does not wait for what is lost");
    sim.now += TIMEOUT;
    assert_eq!(sim.drain(again).first().map(|seen| seen.1), Some(1));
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
            let in_flight: u64 = sim.state.shards.values().map(|shard| shard.window.unacked()).sum();
            proptest::prop_assert_eq!(sim.state.shares.unacked(), in_flight);
            let parts: usize = sim.state.shards.values().map(|shard| shard.window.parts()).sum();
            proptest::prop_assert_eq!(sim.state.in_flight, parts);
            proptest::prop_assert!(in_flight <= max_unacked, "{} in {}", in_flight, parts);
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
            if seen.is_empty() && sim.state.shares.unacked() == 0 {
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
fn records_are_redelivered_on_disconnect_if_the_policy_is_set() {
    for at_once in [false, true] {
        let mut sim = Sim::new(100, 1);
        sim.state.set_policy(at_once, 0);
        let (gone, next) = (sim.attach("gone"), sim.attach("next"));
        sim.append(1, 2);
        assert_eq!(sim.drain(gone), [(1, 1, vec![0, 1])]);
        sim.ack(1, 1, [1]);
        sim.detach(gone);
        let expected: &[WatchEvent] = if at_once { &[(1, 1, vec![0])] } else { &[] };
        assert_eq!(sim.drain(next), expected);
        sim.now += TIMEOUT;
        assert_eq!(sim.drain(next), [(1, 1, vec![0])]);
    }
}

#[test]
fn records_are_dead_lettered_after_the_maximum_deliveries() {
    let mut sim = Sim::new(100, 1);
    sim.state.set_policy(false, 3);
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
    assert_eq!(sim.dead_lettered, [(1, 1, vec![0, 2], 3)]);
    assert_eq!((sim.state.shares.unacked(), sim.state.unsaved()), (0, vec![(1, 2)]));
}

#[test]
fn consumers_that_opt_in_are_notified_of_durable_checkpoints() {
    let mut sim = Sim::new(100, 2);
    sim.state.saved(2, 7);
    let asks = ConsumerSettings { confirm: true, ..settings("asks") };
    let (_, outbox) = sim.state.attach(asks, sim.now).unwrap();
    let silent = sim.attach("silent");
    sim.state.saved(1, 3);
    sim.state.saved(1, 4);
    let mut context = Context::from_waker(Waker::noop());
    let Poll::Ready(Ok((message, _))) = outbox.poll(&mut context) else { panic!("nothing came") };
    let received = message.received_records.unwrap();
    assert_eq!(received.record, None);
    let checkpoints: Vec<_> = received.record_ids.iter().map(|id| (id.shard_id, id.batch_id)).collect();
    assert_eq!(checkpoints, [(1, 4), (2, 7)]);
    assert!(outbox.poll(&mut context).is_pending());
    assert_eq!(sim.take(silent), None);
}

#[test]
fn early_acknowledgements_prevent_redelivery() {
    let mut sim = Sim::new(1000, 1);
    for records in [2, 3, 1, 4] {
        sim.append(1, records);
    }
    sim.ack(1, 1, 0..2);
    sim.ack(1, 2, [1]);
    sim.ack(1, 4, 0..4);
    sim.ack(1, 9, [0]);
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer), [(1, 2, vec![0, 2]), (1, 3, vec![0])]);
    assert!(sim.state.must_save() && !sim.state.must_save());
    assert_eq!(sim.state.shards[&1].window.committed(), 1);
    assert_eq!(sim.state.shards[&1].window.unacked(), 3);
    sim.ack(1, 3, [0]);
    sim.ack(1, 2, [0, 2]);
    assert_eq!(sim.state.shards[&1].window.committed(), 4);
    assert_eq!(sim.append(1, 2), 5);
    assert_eq!(sim.drain(consumer), [(1, 5, vec![0, 1])]);
}

#[test]
fn early_acknowledgements_need_a_consumer_that_knows_the_incarnation() {
    let mut sim = Sim::new(1000, 1);
    sim.append(1, 1);
    let early = RecordId { shard_id: 1, batch_id: 1, batch_index: 0 };
    sim.state.ack(&[early], false);
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer), [(1, 1, vec![0])]);
}

#[test]
fn early_acknowledgements_do_not_use_up_the_delivery_limit() {
    let mut sim = Sim::new(1000, 1);
    sim.state.set_policy(false, 1);
    sim.append(1, 3);
    sim.ack(1, 1, [1]);
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer), [(1, 1, vec![0, 2])]);
    assert!(sim.dead_lettered.is_empty());
    assert_eq!(sim.state.shards[&1].window.unacked(), 2);
}

#[test]
fn early_acknowledgements_apply_to_later_parts_of_a_batch() {
    let mut sim = Sim::new(8, 1);
    sim.append(1, 12);
    sim.append(1, 1);
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer).len(), 4, "two records each");
    // Acknowledge records of the partly delivered batch and of the next one.
    sim.ack(1, 1, [0, 9, 10, 11]);
    sim.ack(1, 2, [0]);
    assert_eq!(sim.drain(consumer), []);
    sim.now += MAX_WINDOW_WAIT;
    assert_eq!(sim.drain(consumer), [(1, 1, vec![8])]);
    sim.ack(1, 1, 0..9);
    assert_eq!(sim.drain(consumer), []);
    assert_eq!(sim.state.unsaved(), [(1, 2)]);
    assert!(sim.state.must_save());
}

#[test]
fn each_part_of_a_batch_has_its_own_timeout_and_delivery_count() {
    let mut sim = Sim::new(4, 1);
    sim.state.set_policy(false, 2);
    sim.append(1, 6);
    let consumer = sim.attach("a");
    let single = |range: Range<u32>| range.map(|index| (1, 1, vec![index])).collect::<Vec<WatchEvent>>();
    assert_eq!(sim.drain(consumer), single(0..4));
    sim.now += TIMEOUT / 2;
    sim.ack(1, 1, [0, 1]);
    assert_eq!(sim.drain(consumer), [(1, 1, vec![4, 5])]);
    sim.now += TIMEOUT / 2;
    assert_eq!(sim.drain(consumer), single(2..4));
    sim.now += TIMEOUT / 2;
    sim.ack(1, 1, [4]);
    assert_eq!(sim.drain(consumer), single(5..6));
    sim.now += TIMEOUT / 2;
    assert_eq!(sim.drain(consumer), []);
    assert_eq!(sim.dead_lettered, [(1, 1, vec![2], 2), (1, 1, vec![3], 2)]);
    sim.ack(1, 1, [5]);
    assert_eq!(sim.state.unsaved(), [(1, 1)]);
}

#[test]
fn rest_of_a_trimmed_batch_counts_as_acknowledged() {
    let mut sim = Sim::new(4, 1);
    sim.append(1, 6);
    sim.append(1, 1);
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer).len(), 4);
    sim.log.get_mut(&1).unwrap().remove(0);
    sim.ack(1, 1, [0, 1]);
    assert_eq!(sim.drain(consumer), [(1, 2, vec![0])]);
    sim.ack(1, 1, [2, 3]);
    sim.ack(1, 2, [0]);
    assert_eq!((sim.state.shares.unacked(), sim.state.unsaved()), (0, vec![(1, 2)]));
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
fn disconnected_consumer_frees_its_name() {
    let mut sim = Sim::new(100, 1);
    sim.append(1, 2);
    let first = sim.attach("a");
    assert_eq!(sim.drain(first).len(), 1);
    sim.state.depart(first);
    assert!(!sim.state.has_consumers() && sim.state.consumers().is_empty());
    sim.ack(1, 1, [0]);
    let second = sim.attach("a");
    sim.detach(first);
    assert_eq!(sim.state.consumers().len(), 1);
    sim.now += TIMEOUT;
    assert_eq!(sim.drain(second), [(1, 1, vec![1])]);
}
