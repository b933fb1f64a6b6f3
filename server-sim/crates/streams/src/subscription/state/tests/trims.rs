//! Tests of records that are removed while they are in the window.

use super::*;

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
fn a_trim_settles_delayed_and_started_records_but_not_those_that_a_consumer_may_yet_start() {
    let mut sim = Sim::new(100, 1);
    sim.append(1, 6);
    sim.append(1, 1);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    sim.say(consumer, NACK_FOR_AN_HOUR, &(1, 1, vec![0, 1, 2]));
    sim.say(consumer, NACK_FOR_AN_HOUR, &(1, 2, vec![0]));
    sim.start(consumer, &(1, 1, vec![3, 4]));
    assert_eq!((sim.trim(1, 2), sim.trim(1, 2)), (Some(3), None));
    assert_eq!(sim.records_in([Stage::Sent, Stage::Started, Stage::Delayed]), [1, 0, 1]);
    sim.say(consumer, Directive::Returned, &(1, 1, vec![5]));
    assert_eq!(sim.receive(consumer), []);
    assert_eq!(sim.state.unsaved(), [(1, 1)]);
}

#[test]
fn a_trim_unblocks_a_key_unless_its_record_is_running() {
    let mut sim = Sim::new(100, 1).with(STRICT);
    sim.append_keys(1, "abab");
    sim.append_keys(1, "ab");
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    sim.say(consumer, NACK_FOR_AN_HOUR, &(1, 1, vec![0]));
    sim.start(consumer, &(1, 1, vec![1]));
    assert_eq!(sim.trim(1, 2), Some(3));
    assert_eq!(sim.receive(consumer), [(1, 2, vec![0])]);
    sim.ack(1, 1, [1]);
    assert_eq!(sim.receive(consumer), [(1, 2, vec![1])]);
}

#[test]
fn a_trim_skips_the_rest_of_a_partly_delivered_batch() {
    let mut sim = Sim::new(4, 1);
    sim.append(1, 10);
    let consumer = sim.attach("a");
    assert_eq!(sim.drain(consumer).len(), 4);
    assert_eq!(sim.trim(1, 2), Some(6));
    sim.append(1, 1);
    assert_eq!((sim.drain(consumer), sim.state.unsaved()), (vec![(1, 2, vec![0])], vec![(1, 1)]));
}
