//! Tests of consumers that send delivery reports.

use super::*;
use crate::subscription::delivery;
use crate::subscription::state::reports::MAX_REPORTED_RECORDS;
use hstreamdb_proto::id_runs::{self, Run};

#[test]
fn prefetched_records_neither_time_out_nor_count() {
    let mut sim = Sim::limited(1, 1);
    sim.append(1, 3);
    let consumer = sim.attach_reporting("a");
    let batch = sim.receive(consumer).remove(0);
    for _ in 0..10 {
        sim.now += TIMEOUT;
        assert_eq!(sim.receive_all(consumer), (vec![], vec![]));
    }
    sim.now += TIMEOUT / 2;
    sim.start(consumer, &batch);
    sim.now += TIMEOUT - Duration::from_millis(1);
    sim.run();
    assert_eq!(sim.dead_lettered, []);
    sim.now += Duration::from_millis(1);
    sim.run();
    assert_eq!(sim.dead_lettered, [(1, 1, vec![0, 1, 2], 1)]);
}

#[test]
fn each_record_of_a_batch_has_its_own_timeout_from_its_start() {
    let mut sim = Sim::limited(1, 1);
    sim.append(1, 60);
    let consumer = sim.attach_reporting("a");
    sim.receive(consumer);
    for index in 0..60 {
        sim.start(consumer, &(1, 1, vec![index]));
        sim.now += TIMEOUT / 2;
        assert_eq!(sim.receive(consumer), []);
        if index != 7 {
            sim.ack(1, 1, [index]);
        }
    }
    assert_eq!(sim.dead_lettered, [(1, 1, vec![7], 1)]);
    assert_eq!((sim.state.parts, sim.state.unsaved()), (0, vec![(1, 1)]));
}

#[test]
fn an_orderly_stop_returns_records_at_once_in_order_and_uncounted() {
    let mut sim = Sim::limited(1, 1);
    sim.append(1, 2);
    for lsn in 1..=20 {
        sim.append(1, 2);
        let consumer = sim.attach_reporting("job");
        let (batches, _) = sim.receive_all(consumer);
        assert_eq!(batches, [((1, lsn, vec![0, 1]), None), ((1, lsn + 1, vec![0, 1]), None)]);
        sim.start(consumer, &batches[0].0);
        sim.ack(1, lsn, [0, 1]);
        sim.state.leave(consumer, sim.now);
    }
    assert_eq!(sim.dead_lettered, []);
}

#[test]
fn a_returned_record_comes_at_once_and_its_start_is_taken_back() {
    let mut sim = Sim::limited(1, 1);
    sim.append(1, 4);
    let consumer = sim.attach_reporting("a");
    sim.receive(consumer);
    sim.start(consumer, &(1, 1, vec![0, 1]));
    sim.say(consumer, Directive::Returned, &(1, 1, vec![1, 2, 3]));
    assert_eq!(sim.receive(consumer), [(1, 1, vec![1, 2, 3])]);
    sim.now += TIMEOUT;
    sim.run();
    assert_eq!(sim.dead_lettered, [(1, 1, vec![0], 1)]);
}

#[test]
fn a_batch_that_keeps_failing_is_divided_until_the_bad_record_is_alone() {
    let mut sim = Sim::limited(3, 1);
    sim.append(1, 100);
    let consumer = sim.attach_reporting("a");
    let mut sizes = Vec::new();
    for _ in 0..4 {
        for batch in sim.receive(consumer) {
            sim.start(consumer, &batch);
            if batch.2.contains(&42) {
                sizes.push(batch.2.len());
            } else {
                sim.ack(1, 1, batch.2);
            }
        }
        sim.now += TIMEOUT;
    }
    assert_eq!(sizes, [100, 13, 1]);
    assert_eq!(sim.dead_lettered, [(1, 1, vec![42], 3)]);
    assert_eq!((sim.state.parts, sim.state.unsaved()), (0, vec![(1, 1)]));
}

/// The process dies before a report leaves, unless the server has asked for the report in advance. Its acknowledgements
/// since the last report are lost, too.
#[test]
fn a_record_that_kills_its_consumer_goes_to_the_dead_letter_stream_alone() {
    for limit in 1..=4 {
        let mut sim = Sim::limited(limit, 2);
        for shard in [1, 2, 1, 2] {
            sim.append(shard, 50);
        }
        let mut crashes = 0;
        loop {
            let consumer = sim.attach_reporting("a");
            let (mut unsent, mut crashed) = (Vec::<WatchEvent>::new(), false);
            for (batch, warning) in sim.receive_all(consumer).0 {
                if let Some(warning) = warning {
                    unsent.drain(..).for_each(|(shard, lsn, indexes)| sim.ack(shard, lsn, indexes));
                    let alone = warning == Directive::LastAttempt;
                    sim.say(
                        consumer,
                        if alone { Directive::StartedAlone } else { Directive::Started },
                        &batch,
                    );
                }
                crashed = (batch.0, batch.1) == (2, 1) && batch.2.contains(&20);
                if crashed {
                    break;
                }
                unsent.push(batch);
            }
            if !crashed {
                unsent.into_iter().for_each(|(shard, lsn, indexes)| sim.ack(shard, lsn, indexes));
                break;
            }
            crashes += 1;
            assert!(crashes <= limit + 1, "limit {limit}");
            sim.detach(consumer);
            sim.now += TIMEOUT;
        }
        assert_eq!(sim.dead_lettered, [(2, 1, vec![20], limit)]);
        assert_eq!(sim.state.unsaved(), [(1, 2), (2, 2)]);
    }
}

#[test]
fn a_last_attempt_that_did_not_stay_alone_is_repeated_a_limited_number_of_times() {
    let mut sim = Sim::limited(1, 1);
    sim.append(1, 2);
    for lost in 0..=3 {
        let consumer = sim.attach_reporting("a");
        sim.receive(consumer);
        assert_eq!(sim.dead_lettered, Vec::from_iter((lost == 3).then(|| (1, 1, vec![0], 1))));
        assert_eq!(sim.state.crashing_record().map(|(.., lost)| lost), (lost >= 2).then_some(lost));
        sim.say(consumer, Directive::StartedAlone, &(1, 1, vec![0]));
        sim.start(consumer, &(1, 1, vec![1]));
        sim.detach(consumer);
        sim.now += TIMEOUT;
    }
}

#[test]
fn a_crash_is_ambiguous_while_several_records_have_lost_as_many_workers() {
    let mut sim = Sim::limited(25, 1);
    sim.append(1, 2);
    for (started, is_ambiguous) in [(vec![0, 1], false), (vec![0, 1], true), (vec![0], false)] {
        let consumer = sim.attach_reporting("a");
        sim.receive(consumer);
        sim.start(consumer, &(1, 1, started));
        sim.detach(consumer);
        sim.now += TIMEOUT;
        assert_eq!(sim.state.is_crash_ambiguous(), is_ambiguous);
    }
}

#[test]
fn unreported_records_become_suspects_with_the_second_loss_if_attempts_are_left() {
    for (limit, expected) in [(2, [Some(Directive::Suspect); 2]), (3, [None, Some(Directive::Suspect)])] {
        let mut sim = Sim::limited(limit, 1);
        sim.append(1, 1);
        let mut consumer = sim.attach_reporting("a");
        sim.receive(consumer);
        let warnings = [(); 2].map(|()| {
            sim.detach(consumer);
            consumer = sim.attach_reporting("a");
            sim.now += TIMEOUT;
            sim.receive_all(consumer).0[0].1
        });
        assert_eq!(warnings, expected);
    }
}

#[test]
fn lost_connections_count_nothing_and_keep_the_order() {
    let mut sim = Sim::limited(2, 1);
    let mut consumer = sim.attach_reporting("a");
    for _ in 0..3 {
        sim.append(1, 1);
        sim.receive(consumer);
        sim.now += TIMEOUT * 2 / 5;
    }
    sim.run();
    for _ in 0..5 {
        sim.detach(consumer);
        consumer = sim.attach_reporting("a");
        assert_eq!(sim.receive(consumer), [], "the consumer may still acknowledge them");
        sim.now += TIMEOUT;
        assert_eq!(sim.receive(consumer), [(1, 1, vec![0]), (1, 2, vec![0]), (1, 3, vec![0])]);
    }
    assert_eq!(sim.dead_lettered, []);
}

#[test]
fn records_of_an_earlier_call_can_be_started_in_the_next_one() {
    let mut sim = Sim::limited(1, 1);
    sim.append(1, 1);
    let first = sim.attach_reporting("a");
    let batch = sim.receive(first).remove(0);
    let second = sim.attach_reporting("a");
    sim.now += TIMEOUT / 2;
    sim.start(second, &batch);
    sim.now += TIMEOUT / 2;
    assert_eq!((sim.receive(second), sim.dead_lettered.len()), (vec![], 0));
    sim.now += TIMEOUT / 2;
    sim.run();
    assert_eq!(sim.dead_lettered, [(1, 1, vec![0], 1)]);
}

#[test]
fn a_stalled_consumer_loses_its_shards_after_the_ack_timeout_until_it_is_ready() {
    let mut sim = Sim::limited(1, 2);
    let (stalled, other) = (sim.attach_reporting("stalled"), sim.attach_reporting("other"));
    sim.append(1, 2);
    sim.append(1, 1);
    let held = sim.receive(stalled);
    assert_eq!(held.len(), 2);
    sim.now += TIMEOUT - Duration::from_millis(1);
    assert_eq!(sim.receive(other), []);
    sim.now += Duration::from_millis(1);
    assert_eq!(sim.receive(other), held);
    assert_eq!(sim.receive_all(stalled), (vec![], vec![Directive::Revoked]));
    sim.ack(1, 1, [0, 1]);
    sim.ack(1, 2, [0]);
    sim.say(stalled, Directive::Ready, &(0, 0, vec![]));
    sim.append(2, 1);
    assert_eq!(sim.receive(stalled), [(2, 1, vec![0])]);
    assert_eq!(sim.dead_lettered, []);
}

#[test]
fn a_stalled_consumer_gets_its_shards_back_when_it_is_the_last_one() {
    let mut sim = Sim::limited(1, 1);
    let (stalled, other) = (sim.attach_reporting("stalled"), sim.attach_reporting("other"));
    sim.append(1, 1);
    let held = sim.receive(stalled);
    sim.now += TIMEOUT;
    assert_eq!(sim.receive(other), held);
    sim.state.leave(other, sim.now);
    assert_eq!(sim.receive(stalled), held);
}

#[test]
fn a_slow_consumer_keeps_prefetched_records_of_its_own_shards_only() {
    let mut sim = Sim::limited(1, 2);
    let slow = sim.attach_reporting("slow");
    for shard in [1, 1, 2] {
        sim.append(shard, 1);
    }
    sim.receive(slow);
    let other = sim.attach_reporting("other");
    sim.now += TIMEOUT / 2;
    sim.start(slow, &(1, 1, vec![0]));
    sim.now += TIMEOUT / 2;
    assert_eq!(sim.receive(other), [(2, 1, vec![0])]);
    assert_eq!(sim.state.assignment.owner(1), Some(slow));
}

#[test]
fn a_consumer_without_reports_gets_neither_portions_nor_directives() {
    let mut sim = Sim::limited(2, 1);
    sim.append(1, 20);
    let crashed = sim.attach_reporting("a");
    sim.receive(crashed);
    sim.detach(crashed);
    let plain = sim.attach("b");
    for _ in 0..2 {
        sim.now += TIMEOUT;
        assert_eq!(sim.receive_all(plain).0, [((1, 1, (0..20).collect()), None)]);
    }
    sim.now += TIMEOUT;
    sim.run();
    assert_eq!(sim.dead_lettered, [(1, 1, (0..20).collect(), 2)]);
}

#[test]
fn a_batch_that_cannot_be_taken_apart_stays_one_part() {
    let mut sim = Sim::limited(2, 1);
    sim.append(1, 5);
    let consumer = sim.attach_reporting("a");
    let batch = sim.receive(consumer).remove(0);
    sim.start(consumer, &batch);
    sim.now += TIMEOUT;
    let Job::Redeliver(plan) = sim.state.next_job(sim.now) else { panic!("it is due") };
    sim.state.again(&plan, delivery::whole(1, &sim.log[&1][0]).unwrap(), sim.now);
    assert_eq!(sim.receive(consumer), [batch]);
    assert_eq!(sim.state.parts, 1);
}

#[test]
fn the_directives_of_one_request_cover_a_bounded_number_of_records() {
    let mut sim = Sim::limited(0, 1);
    sim.append(1, 2);
    let consumer = sim.attach_reporting("a");
    sim.receive(consumer);
    let mut longest = vec![Directive::Started.entry()];
    id_runs::push(&mut longest, Run { shard_id: 1, batch_id: 1, first: 1, last: id_runs::MAX_RECORDS });
    let repeated = longest.repeat((MAX_REPORTED_RECORDS / u64::from(id_runs::MAX_RECORDS)) as usize);
    sim.send(consumer, &[repeated, naming(Directive::Started.entry(), &(1, 1, vec![0]))].concat());
    assert_eq!(sim.records_in([Stage::Sent, Stage::Started]), [1, 1]);
}

#[test]
fn extreme_ids_and_arguments_change_no_record() {
    for settings in [PLAIN, STRICT, SHARED] {
        let mut sim = Sim::limited(2, 1).with(settings);
        sim.append_keys(1, "ab");
        let consumer = sim.attach_leased("a");
        sim.receive(consumer);
        let id = |(shard_id, batch_id, batch_index)| RecordId { shard_id, batch_id, batch_index };
        let ids = [
            (0, 0, 5),
            (1, 0, 0),
            (1, 1, u32::MAX),
            (0, 0, 9),
            (1, u64::MAX, 0),
            (u64::MAX, 1, 0),
            (0, 0, u32::MAX),
        ];
        let ids = ids.map(id);
        for (kind, argument) in (1..20).rev().flat_map(|kind| [(kind, 1), (kind, u64::MAX)]) {
            sim.state
                .ack(&ids, Sender { is_informed: true, with_lease: Some(consumer), follows_fetch: false });
            sim.send(consumer, &[&[id((0, argument, kind))], &ids[..]].concat());
            assert_eq!((sim.receive(consumer), sim.records_in([Stage::Sent])), (vec![], [2]));
        }
    }
}

proptest::proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(128))]

    /// Whatever consumers report, the counters agree, only started records are moved, and every other record is
    /// delivered in the end.
    #[test]
    fn reports_of_any_kind_lose_no_record(
        limit in 0u32..4,
        steps in proptest::collection::vec((0u8..11, 0usize..6, 0u32..12, 1u32..12), 1..120)
    ) {
        let mut sim = Sim::limited(limit, 2);
        let mut attached = vec![sim.attach_reporting("first")];
        let (mut started, mut done) = (BTreeSet::new(), BTreeSet::new());
        for (name, (step, number, first, count)) in steps.into_iter().enumerate() {
            let (shard, lsn) = (number as u64 % 2 + 1, number as u64 / 2 + 1);
            let records: WatchEvent = (shard, lsn, (first..first + count).collect());
            let keys = records.2.iter().map(|index| (shard, lsn, *index));
            let consumer = attached[number % attached.len()];
            match step {
                0 => _ = sim.append(shard, count),
                1 => attached.push(sim.attach_reporting(&name.to_string())),
                2 | 3 if attached.len() > 1 => {
                    attached.retain(|other| *other != consumer);
                    if step == 2 { sim.detach(consumer) } else { sim.state.leave(consumer, sim.now) }
                }
                4 => sim.now += TIMEOUT / count * 2,
                5 | 6 => {
                    started.extend(keys);
                    sim.say(consumer, if step == 5 { Directive::Started } else { Directive::StartedAlone }, &records);
                }
                7 => sim.say(consumer, Directive::Returned, &records),
                8 => sim.say(consumer, Directive::Ready, &records),
                9 => {
                    done.extend(keys);
                    sim.ack(shard, lsn, records.2);
                }
                _ => _ = sim.receive(consumer),
            }
            sim.run();
            sim.check_counters();
        }
        attached.into_iter().for_each(|consumer| sim.detach(consumer));
        let last = sim.attach_reporting("last");
        sim.now += TIMEOUT;
        for (shard, lsn, indexes) in sim.receive(last) {
            done.extend(indexes.iter().map(|index| (shard, lsn, *index)));
            sim.ack(shard, lsn, indexes);
        }
        for (shard, lsn, indexes, _) in &sim.dead_lettered {
            for key in indexes.iter().map(|index| (*shard, *lsn, *index)) {
                proptest::prop_assert!(started.contains(&key), "{:?} was never started", key);
                done.insert(key);
            }
        }
        for (shard, log) in &sim.log {
            for batch in log {
                proptest::prop_assert!((0..batch.records).all(|index| done.contains(&(*shard, batch.lsn, index))));
            }
        }
        proptest::prop_assert_eq!((sim.state.parts, sim.state.shares.unacked()), (0, 0));
    }
}
