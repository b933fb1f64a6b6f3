//! Tests that a stop moves exactly the records that the order of the stopping consumer would have let run.

use super::*;
use hstreamdb_proto::workload::{Activity, Lanes};

fn first_batch(indexes: &[u32]) -> WatchEvent {
    (1, 1, indexes.to_vec())
}

fn stop(sim: &mut Sim, consumer: ConsumerId, lanes: Option<Lanes>) {
    sim.describe(consumer, |workload| (workload.activity, workload.backlog) = (Activity::Stopping, lanes));
}

/// Stops a consumer that runs the first two records of the keys `ababc`. Returns it and its standby.
fn stopped(lanes: Option<Lanes>) -> (Sim, ConsumerId, ConsumerId) {
    let mut sim = Sim::limited(0, 1);
    let (stopping, next) = (sim.attach_leased("stopping"), sim.attach_leased("next"));
    sim.append_keys(1, "ababc");
    sim.receive(stopping);
    stop(&mut sim, stopping, lanes);
    assert_eq!(sim.receive_all(stopping), (vec![], vec![Directive::Revoked]));
    sim.say(stopping, Directive::Returned, &first_batch(&[2, 3, 4]));
    assert_eq!((sim.receive(next), sim.wait_reasons()), (vec![], vec!["consumers_stopping", "handover"]));
    sim.start(stopping, &first_batch(&[0, 1]));
    (sim, stopping, next)
}

#[test]
fn without_an_order_all_unstarted_records_move_at_once() {
    let (mut sim, stopping, next) = stopped(None);
    assert_eq!(sim.receive(next), [first_batch(&[2, 3, 4])]);
    sim.state.leave(next, sim.now);
    assert_eq!((sim.receive(stopping), sim.wait_reasons()), (vec![], vec!["consumers_stopping"]));
}

#[test]
fn with_shard_order_only_the_shards_with_started_records_wait() {
    let mut sim = Sim::limited(0, 2);
    let stopping = sim.attach_leased("stopping");
    (1..=2).for_each(|shard| _ = sim.append(shard, 1));
    sim.receive(stopping);
    sim.start(stopping, &first_batch(&[0]));
    stop(&mut sim, stopping, Some(Lanes::Shards));
    sim.say(stopping, Directive::Returned, &(2, 1, vec![0]));
    sim.append(1, 1);
    let next = sim.attach_leased("next");
    assert_eq!(sim.receive(next), [(2, 1, vec![0])]);
    assert_eq!(sim.after(LEASE - MS, next), []);
    let sentence = "Records of 1 shard wait for earlier ones in the stopping consumer \"stopping\".";
    assert!(sim.state.current_waits().reasons().any(|reason| reason == ("handover", sentence.into())));
    sim.ack_as(stopping, &first_batch(&[0]));
    assert_eq!(sim.receive(next), [(1, 2, vec![0])]);
}

#[test]
fn with_key_order_each_key_waits_for_its_own_call() {
    let (mut sim, stopping, next) = stopped(Some(Lanes::Keys));
    sim.run();
    assert_eq!(sim.poll(next).unwrap().0[0], LeaseDirective::Reclaimed.entry());
    assert_eq!(sim.receive(next), [first_batch(&[4])]);
    sim.append_keys(1, "accb");
    assert_eq!(sim.receive(next), [(1, 2, vec![1, 2])]);
    assert_eq!(sim.after(LEASE - MS, next), []);
    assert!(sim.wait_reasons().starts_with(&["keys_occupied", "consumers_stopping"]));
    sim.ack_as(stopping, &first_batch(&[1]));
    assert_eq!(sim.receive(next), [first_batch(&[3]), (1, 2, vec![3])]);
    sim.say(stopping, Directive::Returned, &first_batch(&[0]));
    assert_eq!(sim.receive(next), [first_batch(&[0, 2]), (1, 2, vec![0])]);
    assert!(!sim.state.reads_keys(1));
    sim.check_counters();
}

#[test]
fn a_wait_outlasts_a_reconnect_and_ends_with_the_consumer_or_its_lease() {
    for (lanes, waiting) in [(Lanes::Shards, vec![2, 3, 4]), (Lanes::Keys, vec![2, 3])] {
        for leaves in [true, false] {
            let (mut sim, stopping, next) = stopped(Some(lanes));
            sim.receive(next);
            sim.detach(stopping);
            assert_eq!(sim.receive(next), []);
            let stopping = sim.attach_resuming("stopping");
            sim.say(stopping, Directive::Extend, &first_batch(&[0, 1]));
            sim.resume(stopping);
            stop(&mut sim, stopping, Some(lanes));
            assert_eq!(sim.after(LEASE - MS, next), []);
            if leaves {
                sim.state.leave(stopping, sim.now)
            } else {
                sim.pass(MS, &[next])
            }
            let received: Vec<_> = sim.receive(next).into_iter().flat_map(|(.., indexes)| indexes).collect();
            assert_eq!(received, [if leaves { vec![0, 1] } else { vec![] }, waiting.clone()].concat());
            sim.check_counters();
        }
    }
}

#[test]
fn keys_wait_for_two_stops_in_a_row() {
    let (mut sim, first, second) = stopped(Some(Lanes::Keys));
    let third = sim.attach_leased("third");
    sim.append_keys(1, "cd");
    sim.receive(second);
    sim.start(second, &first_batch(&[4]));
    stop(&mut sim, second, Some(Lanes::Keys));
    sim.say(second, Directive::Returned, &(1, 2, vec![0, 1]));
    assert_eq!(sim.receive(third), [(1, 2, vec![1])]);
    sim.ack_as(first, &first_batch(&[0, 1]));
    assert_eq!(sim.receive(third), [first_batch(&[2, 3])]);
    sim.ack_as(second, &first_batch(&[4]));
    assert_eq!(sim.receive(third), [(1, 2, vec![0])]);
    sim.check_counters();
}

#[test]
fn a_retry_waits_for_the_running_call_of_its_key() {
    let mut sim = Sim::limited(0, 1);
    let (stopping, next) = (sim.attach_leased("stopping"), sim.attach_leased("next"));
    sim.append_keys(1, "aba");
    sim.receive(stopping);
    sim.start(stopping, &first_batch(&[0, 1, 2]));
    sim.say(stopping, Directive::Nack(Some(100)), &first_batch(&[0, 1]));
    stop(&mut sim, stopping, Some(Lanes::Keys));
    sim.run();
    sim.pass(100 * MS, &[stopping, next]);
    assert_eq!(sim.receive(next), [first_batch(&[1])]);
    sim.ack_as(stopping, &first_batch(&[2]));
    assert_eq!(sim.receive(next), [first_batch(&[0])]);
    sim.check_counters();
}

#[test]
fn a_shard_that_has_moved_at_a_join_does_not_wait_again() {
    let mut sim = Sim::limited(0, 2);
    let stopping = sim.attach_leased("stopping");
    sim.append(2, 1);
    sim.receive(stopping);
    sim.start(stopping, &(2, 1, vec![0]));
    let next = sim.attach_leased("next");
    sim.pass(LEASE - MS, &[stopping, next]);
    stop(&mut sim, stopping, Some(Lanes::Shards));
    sim.append(2, 1);
    assert_eq!(sim.receive(next), [(2, 2, vec![0])]);
}
