//! Tests that a stop moves exactly the records whose keys the stopping consumer does not hold.

use super::*;
use hstreamdb_proto::workload::Activity;

fn first_batch(indexes: &[u32]) -> WatchEvent {
    (1, 1, indexes.to_vec())
}

fn stop(sim: &mut Sim, consumer: ConsumerId) {
    sim.describe(consumer, |workload| workload.activity = Activity::Stopping);
}

/// Stops a consumer that runs the first two records of the keys `ababc`. Returns it and its standby.
fn stopped(settings: QueueSettings) -> (Sim, ConsumerId, ConsumerId) {
    let mut sim = Sim::limited(0, 1).with(settings);
    let (stopping, next) = (sim.attach_leased("stopping"), sim.attach_leased("next"));
    sim.append_keys(1, "ababc");
    sim.receive(stopping);
    stop(&mut sim, stopping);
    assert_eq!(sim.receive_all(stopping), (vec![], vec![Directive::Revoked]));
    sim.say(stopping, Directive::Returned, &first_batch(&[2, 3, 4]));
    assert_eq!((sim.receive(next), sim.wait_reasons()), (vec![], vec!["consumers_stopping", "handover"]));
    sim.start(stopping, &first_batch(&[0, 1]));
    (sim, stopping, next)
}

#[test]
fn without_an_order_all_unstarted_records_move_at_once() {
    let (mut sim, stopping, next) = stopped(QueueSettings { unordered: true, ..PLAIN });
    assert_eq!(sim.receive(next), [first_batch(&[2, 3, 4])]);
    sim.state.leave(next, sim.now);
    assert_eq!((sim.receive(stopping), sim.wait_reasons()), (vec![], vec!["consumers_stopping"]));
}

#[test]
fn with_key_order_each_key_waits_for_its_own_call() {
    let (mut sim, stopping, next) = stopped(PLAIN);
    assert_eq!(sim.receive(next), [first_batch(&[4])]);
    sim.append_keys(1, "accb");
    assert_eq!(sim.receive(next), [(1, 2, vec![1, 2])]);
    assert_eq!(sim.after(LEASE - MS, next), []);
    assert_eq!(sim.wait_reasons(), ["consumers_stopping", "consumers_busy"]);
    sim.ack_as(stopping, &first_batch(&[1]));
    assert_eq!(sim.receive(next), [first_batch(&[3]), (1, 2, vec![3])]);
    sim.say(stopping, Directive::Returned, &first_batch(&[0]));
    assert_eq!(sim.receive(next), [first_batch(&[0, 2]), (1, 2, vec![0])]);
    sim.check_counters();
}

#[test]
fn a_wait_outlasts_a_reconnect_and_ends_when_the_consumer_leaves() {
    for leaves in [true, false] {
        let (mut sim, stopping, next) = stopped(PLAIN);
        sim.receive(next);
        sim.detach(stopping);
        assert_eq!(sim.receive(next), []);
        let stopping = sim.attach_resuming("stopping");
        sim.say(stopping, Directive::Extend, &first_batch(&[0, 1]));
        sim.resume(stopping);
        stop(&mut sim, stopping);
        assert_eq!(sim.after(LEASE - MS, next), []);
        if leaves {
            sim.state.leave(stopping, sim.now)
        } else {
            sim.pass(MS, &[next])
        }
        let received: Vec<_> = sim.receive(next).into_iter().flat_map(|(.., indexes)| indexes).collect();
        assert_eq!(received, if leaves { vec![0, 1, 2, 3] } else { vec![] });
        sim.check_counters();
    }
}

#[test]
fn keys_wait_for_two_stops_in_a_row() {
    let (mut sim, first, second) = stopped(PLAIN);
    let third = sim.attach_leased("third");
    sim.append_keys(1, "cd");
    sim.receive(second);
    sim.start(second, &first_batch(&[4]));
    stop(&mut sim, second);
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
    stop(&mut sim, stopping);
    sim.run();
    sim.pass(100 * MS, &[stopping, next]);
    assert_eq!(sim.receive(next), [first_batch(&[1])]);
    sim.ack_as(stopping, &first_batch(&[2]));
    assert_eq!(sim.receive(next), [first_batch(&[0])]);
    sim.check_counters();
}
