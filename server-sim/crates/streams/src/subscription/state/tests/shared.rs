//! Tests of subscriptions whose consumers share every shard.

use super::*;
use crate::subscription::state::handover::RECALL_INTERVAL;

#[test]
fn consumers_of_any_kind_take_turns_on_one_shard() {
    let mut sim = Sim::limited(0, 1).with(SHARED);
    let consumers = [sim.attach_leased("a"), sim.attach_worker("b"), sim.attach("c")];
    for _ in 0..6 {
        sim.append(1, 1);
    }
    for (lsn, consumer) in (1..).zip(consumers) {
        assert_eq!(sim.receive(consumer), [(1, lsn, vec![0]), (1, lsn + 3, vec![0])]);
    }
}

#[test]
fn a_batch_is_divided_according_to_the_record_credit() {
    let mut sim = Sim::limited(0, 1).with(SHARED);
    let (a, b) = (sim.attach_leased("a"), sim.attach_leased("b"));
    sim.grant(a, LeaseDirective::RecordCredit(3));
    sim.grant(b, LeaseDirective::RecordCredit(2));
    sim.append(1, 10);
    assert_eq!((sim.receive(a), sim.receive(b)), (vec![(1, 1, vec![0, 1, 2])], vec![(1, 1, vec![3, 4])]));
    sim.grant(a, LeaseDirective::RecordCredit(2));
    sim.grant(b, LeaseDirective::RecordCredit(4));
    assert_eq!((sim.receive(a), sim.receive(b)), (vec![], vec![(1, 1, vec![5, 6])]));
    sim.say(b, Directive::Returned, &(1, 1, vec![4, 5, 6]));
    sim.grant(a, LeaseDirective::RecordCredit(5));
    assert_eq!(sim.receive(a), [(1, 1, vec![4, 5])], "redeliveries come first, and use credit too");
}

#[test]
fn unstarted_records_are_recalled_for_an_idle_consumer() {
    let mut sim = Sim::limited(1, 1).with(SHARED);
    sim.append(1, 4);
    let busy = sim.attach_leased("busy");
    sim.receive(busy);
    sim.start(busy, &(1, 1, vec![0]));
    let idle = sim.attach_leased("idle");
    assert_eq!(sim.receive_all(busy), (vec![], vec![]));
    sim.send(idle, &[Directive::Ready.entry()]);
    for _ in 0..2 {
        assert_eq!(sim.receive_all(busy), (vec![], vec![Directive::Revoked]));
        assert_eq!((sim.receive(idle), sim.run()), (vec![], Some(sim.now + RECALL_INTERVAL)));
        sim.now += RECALL_INTERVAL;
    }
    sim.say(busy, Directive::Returned, &(1, 1, vec![1, 2, 3]));
    assert_eq!(sim.receive_all(idle), (vec![((1, 1, vec![1, 2, 3]), None)], vec![]));
    assert_eq!(sim.receive_all(busy), (vec![], vec![]));
}

#[test]
fn records_of_an_idle_consumer_are_recalled_only_for_one_without_records() {
    let mut sim = Sim::limited(1, 1).with(SHARED);
    sim.append(1, 3);
    let first = sim.attach_leased("first");
    sim.receive(first);
    sim.start(first, &(1, 1, vec![0]));
    sim.send(first, &[Directive::Ready.entry()]);
    assert_eq!(sim.receive_all(first), (vec![], vec![]));
    let second = sim.attach_leased("second");
    sim.send(second, &[Directive::Ready.entry()]);
    sim.now += RECALL_INTERVAL;
    assert_eq!(sim.receive_all(first), (vec![], vec![Directive::Revoked]));
    sim.say(first, Directive::Returned, &(1, 1, vec![1, 2]));
    assert_eq!(sim.receive(second), [(1, 1, vec![1, 2])]);
    sim.start(second, &(1, 1, vec![1]));
    sim.send(second, &[Directive::Ready.entry()]);
    sim.now += RECALL_INTERVAL;
    assert_eq!([sim.receive_all(first), sim.receive_all(second)], [(vec![], vec![]), (vec![], vec![])]);
}

#[test]
fn a_lost_consumer_delays_only_its_own_records() {
    let mut sim = Sim::limited(0, 1).with(SHARED);
    let (lost, other) = (sim.attach_leased("lost"), sim.attach_leased("other"));
    sim.append(1, 1);
    let record = sim.receive(lost).remove(0);
    sim.detach(lost);
    sim.append(1, 1);
    assert_eq!(sim.receive(other), [(1, 2, vec![0])]);
    assert_eq!(sim.after(LEASE, other), [(record, None)]);
}

#[test]
fn with_strict_order_any_consumer_gets_the_next_record_of_a_key_but_only_after_the_last() {
    let mut sim = Sim::limited(0, 1).with(QueueSettings { shared: true, ..STRICT });
    let (a, b) = (sim.attach_leased("a"), sim.attach_leased("b"));
    sim.grant(a, LeaseDirective::RecordCredit(1));
    sim.append_keys(1, "xyxy");
    assert_eq!((sim.receive(a), sim.receive(b)), (vec![(1, 1, vec![0])], vec![(1, 1, vec![1])]));
    sim.ack_as(b, &(1, 1, vec![1]));
    assert_eq!(sim.receive(b), [(1, 1, vec![3])]);
    sim.ack_as(a, &(1, 1, vec![0]));
    assert_eq!(sim.receive(b), [(1, 1, vec![2])]);
}
