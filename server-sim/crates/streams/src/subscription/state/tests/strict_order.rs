//! Tests of the order of each key.

use super::*;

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
fn strict_order_respects_a_record_limit() {
    let mut sim = Sim::new(100, 1).with(STRICT);
    sim.append_keys(1, "abcde");
    for expected in [vec![0, 1], vec![2, 3], vec![4]] {
        let limited = ConsumerSettings { record_limit: Some(2), ..settings("a") };
        let consumer = sim.attach_with(limited);
        assert_eq!(sim.drain(consumer), [(1, 1, expected)]);
        sim.detach(consumer);
    }
}

#[test]
fn a_shard_holds_back_only_its_share_until_its_consumer_is_idle() {
    let mut sim = Sim::new(10, 2).with(STRICT);
    for _ in 0..100 {
        sim.append_keys(1, "a");
    }
    sim.append_keys(1, "z");
    let consumer = sim.attach_leased("a");
    assert_eq!(sim.receive(consumer), [(1, 1, vec![0])]);
    assert_eq!((sim.state.shares.unacked(), sim.records_in([Stage::Blocked])), (1, [5]));
    sim.append_keys(2, "bcdefg");
    assert_eq!(sim.receive(consumer), [(2, 1, (0..6).collect())]);
    sim.send(consumer, &[Directive::Ready.entry()]);
    assert_eq!(sim.receive(consumer), [(1, 101, vec![0])]);
}
