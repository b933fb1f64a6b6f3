//! Tests of negative acknowledgements, back-off, postponements, rejections and deadline extension.

use super::*;
use crate::subscription::state::rejections::{BULK_REJECTIONS, MAX_REJECTIONS};
use hstreamdb_proto::directives::{self, MAX_DELAY_MS};
use std::ops::RangeInclusive;

/// Asserts that the running back-off has this length in milliseconds, and returns it.
#[track_caller]
fn backoff_within(sim: &mut Sim, range: RangeInclusive<u128>) -> Duration {
    let wait = sim.run().unwrap() - sim.now;
    assert!(range.contains(&wait.as_millis()), "{wait:?}");
    wait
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
    for (count, range) in [(2, 100..=125), (3, 200..=250), (4, 240..=300)] {
        sim.say(consumer, Directive::Nack(None), &record);
        let wait = backoff_within(&mut sim, range);
        assert_eq!(sim.after(wait, consumer), [(record.clone(), Some(Directive::Deliveries(count)))]);
    }
    sim.start(consumer, &record);
    assert_eq!(sim.after(TIMEOUT, consumer), []);
    let wait = backoff_within(&mut sim, 240..=300);
    assert_eq!(sim.after(wait, consumer), [(record, Some(Directive::Deliveries(5)))]);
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
    for range in [100..=125, 200..=250] {
        assert_eq!(sim.after(TIMEOUT, consumer), []);
        let wait = backoff_within(&mut sim, range);
        assert_eq!(sim.after(wait, consumer), [(record.clone(), None)]);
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
    assert!(matches!(sim.state.next_job(sim.now), Job::Reject(batches) if batches[0].parts.len() == 2));
    sim.state.end_rejections(sim.now);
    assert!(!sim.state.is_rejecting(count), "a leaving consumer does not wait for a failing stream");
    sim.now = sim.run().unwrap();
    sim.run();
    assert_eq!(sim.dead_lettered, [(1, 1, vec![1], 1), (1, 1, vec![3], 1)]);
    assert_eq!(sim.reasons, ["one".to_owned(), "x".repeat(directives::MAX_REASON_BYTES)]);
    let next = sim.attach_worker("b");
    assert_eq!(sim.receive(next), [(1, 1, vec![0, 2])]);
}

#[test]
fn without_a_dead_letter_stream_a_rejected_record_returns_after_the_ack_timeout() {
    for limit_at_first in [0, 5] {
        let mut sim = Sim::limited(limit_at_first, 1);
        sim.append(1, 1);
        let consumer = sim.attach_worker("a");
        let record = sim.receive(consumer).remove(0);
        sim.say(consumer, Directive::Reject, &record);
        sim.set_policy(false, 0);
        sim.run();
        assert_eq!(sim.after(TIMEOUT, consumer), [(record, Some(Directive::Deliveries(2)))]);
        assert_eq!(sim.dead_lettered, []);
    }
}

#[test]
fn delivery_waits_for_a_slow_dead_letter_stream_but_not_for_a_failing_one() {
    let records = u32::try_from(BULK_REJECTIONS).unwrap() + 1;
    let mut sim = Sim::new(100_000, 1);
    sim.set_policy(false, 5);
    sim.append(1, records);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    (0..records).for_each(|index| sim.say_why(consumer, Directive::Reject, index, "why"));
    assert!(matches!(sim.state.next_job(sim.now), Job::Reject(_)));
    sim.append(1, 1);
    assert_eq!(sim.receive(consumer), []);
    sim.state.end_rejections(sim.now);
    assert_eq!(sim.receive(consumer), [(1, 2, vec![0])]);
}

#[test]
fn waiting_rejections_with_a_reason_are_bounded() {
    let records = u32::try_from(MAX_REJECTIONS).unwrap() + 1;
    let mut sim = Sim::new(100_000, 1);
    sim.set_policy(false, 5);
    sim.append(1, records);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    (0..records).for_each(|index| sim.say_why(consumer, Directive::Reject, index, "why"));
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
fn records_that_fail_at_the_same_time_return_at_different_times() {
    let mut sim = Sim::new(100, 1).with(BACKOFF);
    sim.append(1, 50);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    (0..50).for_each(|index| sim.say(consumer, Directive::Nack(None), &(1, 1, vec![index])));
    let mut returned = sim.after(100 * MS, consumer).len();
    sim.now += 12 * MS;
    returned += sim.receive(consumer).len();
    let [sent] = sim.records_in([Stage::Sent]);
    assert!(returned > 1 && (10..40).contains(&sent), "{sent} records in {returned} messages");
    sim.now += 13 * MS;
    sim.run();
    assert_eq!(sim.records_in([Stage::Sent]), [50]);
}

#[test]
fn a_postponed_record_leaves_the_window_and_uses_no_attempt() {
    let mut sim = Sim::new(1, 1).with(BACKOFF);
    sim.set_policy(false, 1);
    sim.append(1, 1);
    let consumer = sim.attach_leased("a");
    let record = sim.receive(consumer).remove(0);
    for lsn in 2..5 {
        sim.append(1, 1);
        sim.start(consumer, &record);
        sim.send(consumer, &naming(LeaseDirective::Postpone(60_000).entry(), &record));
        assert_eq!(sim.receive(consumer), [(1, lsn, vec![0])]);
        sim.ack(1, lsn, [0]);
        assert_eq!(sim.after(60_000 * MS, consumer), [(record.clone(), None)]);
    }
    sim.start(consumer, &record);
    sim.say(consumer, Directive::Nack(None), &record);
    sim.run();
    assert_eq!(sim.dead_lettered, [(1, 1, vec![0], 1)]);
}

#[test]
fn a_postponed_record_blocks_its_key() {
    let mut sim = Sim::new(100, 1).with(STRICT);
    sim.append_keys(1, "aa");
    let consumer = sim.attach_leased("a");
    let record = sim.receive(consumer).remove(0);
    sim.start(consumer, &record);
    sim.send(consumer, &naming(LeaseDirective::Postpone(500).entry(), &record));
    assert_eq!(sim.after(500 * MS, consumer), [((1, 1, vec![0]), None)]);
}
