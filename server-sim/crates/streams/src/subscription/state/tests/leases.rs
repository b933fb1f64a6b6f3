//! Tests of consumers with a lease.

use super::*;

#[test]
fn a_consumer_gets_batches_only_within_its_byte_credit() {
    let mut sim = Sim::new(100, 1);
    for _ in 0..3 {
        sim.append(1, 1);
    }
    let consumer = sim.attach_resuming("a");
    assert_eq!(sim.receive(consumer), []);
    sim.grant(consumer, LeaseDirective::ByteCredit(1));
    assert_eq!(sim.receive(consumer), [(1, 1, vec![0])]);
    sim.grant(consumer, LeaseDirective::ByteCredit(1000));
    assert_eq!(sim.receive(consumer), [(1, 2, vec![0]), (1, 3, vec![0])]);
}

#[test]
fn a_returning_consumer_gets_its_unstarted_records_at_once_and_in_order() {
    for is_noticed in [false, true] {
        let mut sim = Sim::limited(2, 1);
        sim.append(1, 4);
        let first = sim.attach_leased("a");
        sim.receive(first);
        sim.start(first, &(1, 1, vec![0]));
        if is_noticed {
            sim.detach(first);
        }
        sim.append(1, 1);
        let second = sim.attach_resuming("a");
        assert!(sim.state.is_continued(second));
        assert_eq!(sim.receive(second), []);
        sim.start(second, &(1, 1, vec![0, 1]));
        sim.resume(second);
        assert_eq!(sim.receive_all(second).0, [((1, 1, vec![2, 3]), None), ((1, 2, vec![0]), None)]);
        sim.detach(first);
        sim.say(second, Directive::Nack(None), &(1, 1, vec![0]));
        assert_eq!(sim.receive_all(second).0, [((1, 1, vec![0]), Some(Directive::Deliveries(2)))]);
        sim.check_counters();
    }
}

#[test]
fn a_resent_message_is_confirmed_but_applies_once() {
    let mut sim = Sim::limited(0, 1);
    sim.append(1, 1);
    let first = sim.attach_leased("a");
    let record = sim.receive(first).remove(0);
    let failure = |number| {
        let reports = [Directive::Started, Directive::Nack(None)].map(|one| naming(one.entry(), &record));
        [reports.concat(), vec![Directive::Receipt(number).entry()]].concat()
    };
    sim.send(first, &failure(1));
    sim.run();
    let second = sim.attach_resuming("a");
    sim.send(second, &failure(1));
    sim.resume(second);
    let attempt = |count| vec![(record.clone(), Some(Directive::Deliveries(count)))];
    assert_eq!(sim.receive_all(second), (attempt(2), vec![Directive::Receipt(1)]));
    sim.send(second, &failure(2));
    sim.restart();
    let third = sim.attach_resuming("a");
    sim.send(third, &failure(2));
    sim.resume(third);
    assert_eq!(sim.receive_all(third), (attempt(3), vec![Directive::Receipt(2)]));
}

#[test]
fn an_expired_lease_frees_unstarted_records_and_started_ones_wait_for_the_ack_timeout() {
    for is_noticed in [false, true] {
        let mut sim = Sim::limited(0, 1);
        sim.append(1, 3);
        let (lost, next) = (sim.attach_leased("lost"), sim.attach_leased("next"));
        sim.receive(lost);
        sim.start(lost, &(1, 1, vec![0]));
        if is_noticed {
            sim.detach(lost);
        }
        sim.append(1, 1);
        assert_eq!(sim.run(), Some(sim.now + LEASE));
        assert_eq!(sim.after(LEASE, next), [((1, 1, vec![1, 2]), None), ((1, 2, vec![0]), None)]);
        assert_eq!(sim.state.consumer_count(), 1);
        assert_eq!(sim.after(TIMEOUT - LEASE, next), [((1, 1, vec![0]), Some(Directive::Deliveries(2)))]);
    }
}

#[test]
fn an_orderly_leave_ends_the_lease() {
    let mut sim = Sim::limited(1, 1).with(STRICT);
    sim.append_keys(1, "ab");
    let first = sim.attach_leased("first");
    let records = sim.receive(first).remove(0);
    sim.state.leave(first, sim.now);
    sim.restart();
    let second = sim.attach_leased("second");
    assert_eq!(sim.receive_all(second).0, [(records, None)]);
}

#[test]
fn unstarted_records_follow_their_shard_once_their_consumer_has_returned_them() {
    let mut sim = Sim::limited(1, 2);
    sim.append_keys(2, "aaa");
    let first = sim.attach_leased("first");
    sim.receive(first);
    sim.start(first, &(2, 1, vec![0]));
    let second = sim.attach_leased("second");
    assert_eq!(sim.receive_all(first), (vec![], vec![Directive::Revoked]));
    assert_eq!(sim.receive(second), []);
    sim.say(first, Directive::Returned, &(2, 1, vec![1, 2]));
    assert_eq!(sim.receive(second), [], "an earlier record is still running");
    sim.ack_as(first, &(2, 1, vec![0]));
    assert_eq!(sim.receive_all(second).0, [((2, 1, vec![1, 2]), None)]);
}

#[test]
fn after_a_handover_only_shards_with_open_records_wait_for_the_former_consumers() {
    for returns in [false, true] {
        let mut sim = Sim::limited(0, 2);
        sim.append(1, 2);
        let former = sim.attach_leased("former");
        sim.receive(former);
        sim.restart();
        sim.append(2, 1);
        let other = sim.attach_leased("other");
        assert_eq!(sim.receive(other), [(2, 1, vec![0])]);
        if !returns {
            assert_eq!(sim.after(LEASE, other), [((1, 1, vec![0, 1]), None)]);
            continue;
        }
        let former = sim.attach_resuming("former");
        assert_eq!(sim.receive(other), []);
        sim.ack_as(former, &(1, 1, vec![0]));
        sim.resume(former);
        assert_eq!(sim.receive(other), [(1, 1, vec![1])]);
    }
}

#[test]
fn a_record_that_ran_during_a_handover_can_be_postponed() {
    for settings in [PLAIN, STRICT] {
        let mut sim = Sim::limited(1, 1).with(settings);
        sim.append(1, 1);
        let consumer = sim.attach_leased("a");
        let record = sim.receive(consumer).remove(0);
        sim.start(consumer, &record);
        sim.restart();
        let consumer = sim.attach_resuming("a");
        sim.send(consumer, &naming(LeaseDirective::Postpone(500).entry(), &record));
        sim.resume(consumer);
        assert_eq!(sim.after(500 * MS, consumer), [(record, None)]);
    }
}

#[test]
fn strict_order_stores_a_lease_before_it_delivers_and_the_next_owner_waits_for_it() {
    let mut sim = Sim::limited(0, 1).with(STRICT);
    sim.append_keys(1, "a");
    let former = sim.attach_resuming("former");
    sim.grant(former, LeaseDirective::ByteCredit(1000));
    assert_eq!((sim.receive(former), sim.state.awaits_saved_leases()), (vec![], true));
    sim.save_leases();
    assert_eq!(sim.receive(former), [(1, 1, vec![0])]);
    sim.crash();
    let other = sim.attach_leased("other");
    assert_eq!(sim.after(LEASE, other), [((1, 1, vec![0]), None)]);
}

#[test]
fn under_strict_order_earlier_outcomes_count_after_a_handover_but_not_after_a_crash() {
    for crashes in [false, true] {
        let mut sim = Sim::limited(0, 1).with(STRICT);
        sim.append_keys(1, "aaa");
        let record = |index| (1, 1, vec![index]);
        let consumer = sim.attach_leased("a");
        assert_eq!(sim.receive(consumer), [record(0)]);
        sim.ack_as(consumer, &record(0));
        assert_eq!(sim.receive(consumer), [record(1)]);
        if crashes {
            sim.crash()
        } else {
            sim.restart()
        }
        let consumer = sim.attach_resuming("a");
        assert_eq!(sim.state.is_continued(consumer), !crashes);
        assert_eq!(sim.ack_as(consumer, &record(1)), !crashes);
        sim.resume(consumer);
        for index in if crashes { 0..3 } else { 2..3 } {
            assert_eq!(sim.receive(consumer), [record(index)]);
            assert!(sim.ack_as(consumer, &record(index)));
        }
        assert_eq!(sim.state.unsaved(), [(1, 1)]);
    }
}

#[test]
fn a_late_outcome_releases_no_key_while_another_consumer_has_the_record() {
    let mut sim = Sim::limited(5, 1).with(STRICT);
    sim.append_keys(1, "aa");
    let (slow, next) = (sim.attach_leased("slow"), sim.attach_leased("next"));
    let record = sim.receive(slow).remove(0);
    sim.start(slow, &record);
    sim.pass(TIMEOUT, &[next]);
    assert_eq!(sim.receive(next), std::slice::from_ref(&record));
    let slow = sim.attach_leased("slow");
    assert!(!sim.ack_as(slow, &(1, 1, vec![0, 1])));
    for outcome in [Directive::Reject, NACK_FOR_AN_HOUR, Directive::Returned] {
        sim.say(slow, outcome, &record);
    }
    assert_eq!((sim.receive(next), sim.records_in([Stage::Sent, Stage::Blocked])), (vec![], [1, 1]));
    sim.ack_as(next, &record);
    assert_eq!(sim.receive(next), [(1, 1, vec![1])]);
}

#[test]
fn a_late_failure_does_not_apply_to_the_next_delivery() {
    let mut sim = Sim::limited(5, 1);
    sim.append(1, 1);
    let consumer = sim.attach_leased("a");
    let record = sim.receive(consumer).remove(0);
    sim.start(consumer, &record);
    assert_eq!(sim.after(TIMEOUT, consumer), [(record.clone(), Some(Directive::Deliveries(2)))]);
    let late = [NACK_FOR_AN_HOUR, Directive::Reject, Directive::Extend].map(Directive::entry);
    for outcome in late.into_iter().chain([LeaseDirective::Postpone(500).entry()]) {
        sim.send(consumer, &naming(outcome, &record));
        assert_eq!(sim.records_in([Stage::Sent]), [1]);
    }
    sim.start(consumer, &record);
    sim.say(consumer, Directive::Nack(Some(500)), &record);
    assert_eq!(sim.after(500 * MS, consumer), [(record, Some(Directive::Deliveries(3)))]);
}

#[test]
fn under_strict_order_an_attempt_does_not_time_out_while_its_consumer_is_silent() {
    let mut sim = Sim::limited(0, 1).with(STRICT);
    sim.change_rules(|rules| rules.ack_timeout = 1000 * MS);
    sim.append_keys(1, "a");
    let consumer = sim.attach_leased("a");
    let record = sim.receive(consumer).remove(0);
    sim.start(consumer, &record);
    sim.now += 2000 * MS;
    assert_eq!(sim.receive(consumer), []);
    assert_eq!(sim.after(250 * MS, consumer), [(record, Some(Directive::Deliveries(2)))]);
}
