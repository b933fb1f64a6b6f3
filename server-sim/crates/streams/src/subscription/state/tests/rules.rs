//! Tests of settings that change while records are in the window.

use super::*;
use hstreamdb_proto::leases;

#[test]
fn a_changed_ack_timeout_shortens_running_timeouts_but_neither_lengthens_them_nor_ends_delays() {
    for (timeout, running) in [(TIMEOUT / 5, TIMEOUT / 5), (TIMEOUT * 5, TIMEOUT)] {
        let mut sim = Sim::limited(0, 1);
        sim.append(1, 2);
        let consumer = sim.attach_worker("a");
        sim.receive(consumer);
        let record = (1, 1, vec![0]);
        sim.start(consumer, &record);
        sim.say(consumer, NACK_FOR_AN_HOUR, &(1, 1, vec![1]));
        sim.change_rules(|rules| rules.ack_timeout = timeout);
        assert_eq!(sim.after(running, consumer), [(record.clone(), Some(Directive::Deliveries(2)))]);
        sim.start(consumer, &record);
        assert_eq!(sim.after(timeout, consumer), [(record, Some(Directive::Deliveries(3)))]);
    }
}

#[test]
fn a_changed_window_applies_to_the_next_delivery() {
    let mut sim = Sim::new(2, 1);
    for _ in 0..10 {
        sim.append(1, 1);
    }
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer).len(), 2);
    sim.change_rules(|rules| rules.max_unacked = 5);
    assert_eq!(sim.drain(consumer).len(), 3);
    sim.change_rules(|rules| rules.max_unacked = 1);
    for lsn in 1..=5 {
        assert_eq!(sim.drain(consumer), []);
        sim.ack(1, lsn, [0]);
    }
    assert_eq!(sim.drain(consumer), [(1, 6, vec![0])]);
}

#[test]
fn a_lowered_delivery_limit_leaves_a_delayed_record_one_attempt() {
    let mut sim = Sim::limited(9, 1);
    sim.append(1, 1);
    let consumer = sim.attach_worker("a");
    for delay_ms in [0, 0, 0, 500] {
        let record = sim.receive(consumer).remove(0);
        sim.say(consumer, Directive::Nack(Some(delay_ms)), &record);
    }
    sim.set_policy(false, 2);
    assert_eq!(sim.after(500 * MS, consumer), [((1, 1, vec![0]), Some(Directive::Deliveries(2)))]);
    sim.say(consumer, Directive::Nack(None), &(1, 1, vec![0]));
    sim.run();
    assert_eq!(sim.dead_lettered, [(1, 1, vec![0], 2)]);
}

#[test]
fn a_new_or_lowered_delivery_limit_leaves_held_records_an_attempt_alone() {
    for (earlier_limit, has_started) in [(0, true), (0, false), (9, true), (9, false)] {
        let mut sim = Sim::limited(earlier_limit, 1);
        sim.append(1, 16);
        let consumer = sim.attach_worker("a");
        let batch = sim.receive(consumer).remove(0);
        sim.say(consumer, Directive::Nack(None), &batch);
        sim.receive(consumer);
        if has_started {
            sim.start(consumer, &batch);
        }
        sim.set_policy(false, 2);
        sim.say(consumer, Directive::Nack(None), &batch);
        assert_eq!(sim.receive(consumer).len(), 16);
        sim.say(consumer, Directive::Nack(None), &(1, 1, vec![7]));
        sim.run();
        assert_eq!(sim.dead_lettered, [(1, 1, vec![7], 2)]);
    }
}

#[test]
fn a_changed_back_off_applies_to_the_next_failure() {
    let fixed = |ms| QueueSettings { backoff_base_ms: ms, backoff_max_ms: ms, ..PLAIN };
    let mut sim = Sim::limited(0, 1).with(QueueSettings { strict_order: true, shared: true, ..fixed(500) });
    sim.append(1, 1);
    let consumer = sim.attach_worker("a");
    let record = sim.receive(consumer).remove(0);
    for wait in [500, 20] {
        sim.say(consumer, Directive::Nack(None), &record);
        sim.state.set_backoff(fixed(20));
        assert_eq!(sim.after(wait * MS, consumer).len(), 1);
    }
    assert_eq!(sim.state.queue_settings(), QueueSettings { strict_order: true, shared: true, ..fixed(20) });
}

#[test]
fn only_consumers_with_a_lease_are_told_the_rules() {
    let mut sim = Sim::limited(0, 1);
    let (leased, released) = (sim.attach_leased("leased"), sim.attach_worker("released"));
    for (ms, has_stream) in [(10_000, false), (2000, true)] {
        sim.change_rules(|rules| (rules.ack_timeout, rules.max_deliveries) = (ms * MS, has_stream.into()));
        let (entries, _) = sim.poll(leased).unwrap();
        let told: Vec<_> = leases::parse(&entries).map(|(directive, _)| directive).collect();
        assert_eq!(
            told,
            [
                LeaseDirective::AckTimeout(ms.into()),
                LeaseDirective::HasDeadLetterStream(has_stream),
                LeaseDirective::MaxDeliveries(has_stream.into())
            ]
        );
        assert_eq!((sim.poll(leased), sim.poll(released)), (None, None));
    }
}
