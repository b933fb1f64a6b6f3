//! Tests of acknowledgements that precede the delivery.

use super::*;
use crate::subscription::state::new_records::MAX_WINDOW_WAIT;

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
    sim.state.ack(&[early], Sender { is_informed: false, with_lease: None, follows_fetch: false });
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer), [(1, 1, vec![0])]);
}

#[test]
fn early_acknowledgements_do_not_use_up_the_delivery_limit() {
    let mut sim = Sim::new(1000, 1);
    sim.set_policy(false, 1);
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
