//! Tests of the calls that outlast a crash of the server.

use super::*;

const STRICT_SHARED: QueueSettings = QueueSettings { shared: true, ..STRICT };

fn record(lsn: Lsn) -> WatchEvent {
    (1, lsn, vec![0])
}

/// Attaches a consumer whose application still runs these void records.
fn resume_with(sim: &mut Sim, running: &[WatchEvent]) -> ConsumerId {
    let consumer = sim.attach_resuming("slow");
    running.iter().for_each(|one| sim.send(consumer, &naming(LeaseDirective::Occupied.entry(), one)));
    sim.grant(consumer, LeaseDirective::RecordCredit(0));
    sim.resume(consumer);
    consumer
}

/// Crashes while the second of three records of a key runs, and loses the acknowledgement of the first.
fn crashed() -> (Sim, ConsumerId, ConsumerId) {
    let mut sim = Sim::limited(0, 1).with(STRICT_SHARED);
    let slow = sim.attach_leased("slow");
    (0..3).for_each(|_| _ = sim.append_keys(1, "a"));
    sim.receive(slow);
    sim.ack_as(slow, &record(1));
    assert_eq!(sim.receive(slow), [record(2)]);
    sim.crash();
    sim.append_keys(1, "b");
    let other = sim.attach_leased("other");
    let slow = resume_with(&mut sim, &[record(2)]);
    assert_eq!(sim.receive(other), [record(4)]);
    sim.ack_as(other, &record(4));
    (sim, slow, other)
}

#[test]
fn a_key_waits_for_its_running_call_and_then_repeats_from_its_first_unsaved_record() {
    let (mut sim, slow, other) = crashed();
    sim.pass(2 * TIMEOUT, &[slow, other]);
    assert_eq!(sim.receive(other), []);
    assert!(sim.state.current_waits().reasons().any(|(reason, _)| reason == "keys_occupied"));
    sim.send(slow, &naming(LeaseDirective::Vacated.entry(), &record(2)));
    for lsn in 1..=3 {
        assert_eq!(sim.receive(other), [record(lsn)]);
        sim.ack_as(other, &record(lsn));
    }
    sim.check_counters();
}

#[test]
fn a_key_stays_occupied_in_the_sessions_that_repeat_its_claim() {
    let (mut sim, ..) = crashed();
    sim.restart();
    let other = sim.attach_leased("other");
    for _ in 0..2 {
        resume_with(&mut sim, &[record(2)]);
        assert_eq!(sim.receive(other), []);
    }
    resume_with(&mut sim, &[]);
    assert_eq!(sim.receive(other), [record(1)]);
}

#[test]
fn the_key_of_a_lost_consumer_waits_for_the_ack_timeout_but_not_after_an_orderly_leave() {
    let (mut sim, _, other) = crashed();
    assert_eq!(sim.after(LEASE, other), []);
    assert_eq!(sim.after(TIMEOUT - LEASE, other), [(record(1), None)]);
    let (mut sim, slow, other) = crashed();
    sim.state.leave(slow, sim.now);
    assert_eq!(sim.receive(other), [record(1)]);
}

#[test]
fn a_late_claim_holds_back_the_next_record_of_its_key_and_unknown_records_hold_back_nothing() {
    let mut sim = Sim::limited(0, 1).with(STRICT_SHARED);
    let other = sim.attach_leased("other");
    sim.append_keys(1, "abab");
    assert_eq!(sim.receive(other), [(1, 1, vec![0, 1])]);
    resume_with(&mut sim, &[record(1), (1, 1, vec![9]), record(77), (5, 1, vec![0])]);
    sim.run();
    sim.ack_as(other, &(1, 1, vec![0, 1]));
    assert_eq!(sim.receive(other), [(1, 1, vec![3])]);
}

#[test]
fn without_strict_order_running_records_stay_with_a_consumer_that_returns() {
    for returns in [true, false] {
        let mut sim = Sim::limited(0, 1).with(SHARED);
        let slow = sim.attach_leased("slow");
        sim.append(1, 4);
        sim.receive(slow);
        let running = (1, 1, vec![1, 2]);
        sim.start(slow, &running);
        sim.save_leases();
        sim.crash();
        let other = sim.attach_leased("other");
        if !returns {
            assert_eq!(sim.after(LEASE, other), [((1, 1, vec![0, 1, 2, 3]), None)]);
            continue;
        }
        assert_eq!(sim.receive(other), []);
        let slow = sim.attach_resuming("slow");
        sim.say(slow, Directive::Extend, &running);
        sim.grant(slow, LeaseDirective::RecordCredit(0));
        sim.resume(slow);
        sim.say(slow, Directive::Returned, &(1, 1, vec![2]));
        assert_eq!(sim.receive(other), [(1, 1, vec![0, 2, 3])]);
        assert!(sim.ack_as(slow, &(1, 1, vec![1])));
        sim.check_counters();
    }
}
