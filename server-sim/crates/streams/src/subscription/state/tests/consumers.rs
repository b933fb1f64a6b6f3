//! Tests of consumers that attach, leave and take over shards.

use super::*;

#[test]
fn a_departed_consumers_batches_go_to_the_next_one() {
    let mut sim = Sim::new(100, 1);
    let a = sim.attach("a");
    for _ in 0..4 {
        sim.append(1, 1);
    }
    sim.run();
    assert_eq!((sim.take(a).unwrap().1, sim.take(a).unwrap().1), (1, 2));
    sim.detach(a);
    assert_eq!(sim.run(), None, "deadlines do not matter without consumers");
    let b = sim.attach("b");
    let lsns = |seen: Vec<WatchEvent>| seen.into_iter().map(|seen| seen.1).collect::<Vec<_>>();
    assert_eq!(lsns(sim.drain(b)), [3, 4], "what never left comes at once");
    sim.append(1, 1);
    assert_eq!(lsns(sim.drain(b)), [5]);
    sim.now += TIMEOUT;
    assert_eq!(lsns(sim.drain(b))[..2], [1, 2], "the rest when its time is up");
}

#[test]
fn orderly_leave_with_an_instance_id_returns_records_at_once() {
    let mut sim = Sim::new(100, 1);
    let settings = ConsumerSettings { instance: Some("one".into()), ..settings("a") };
    let a = sim.attach_with(settings);
    for _ in 0..4 {
        sim.append(1, 1);
    }
    sim.run();
    assert_eq!((sim.take(a).unwrap().1, sim.take(a).unwrap().1), (1, 2));
    sim.ack(1, 1, [0]);
    sim.state.leave(a, sim.now);
    let b = sim.attach("b");
    let lsns = |seen: Vec<WatchEvent>| seen.into_iter().map(|seen| seen.1).collect::<Vec<_>>();
    assert_eq!(lsns(sim.drain(b)), [2, 3, 4]);
    // Without an instance id, another call may still acknowledge its records.
    sim.state.leave(b, sim.now);
    let c = sim.attach("c");
    assert_eq!(sim.drain(c), []);
}

#[test]
fn record_limited_consumer_keeps_its_records_after_disconnecting() {
    let mut sim = Sim::new(10_000, 1);
    sim.state.rules.redeliver_on_disconnect = true;
    sim.append(1, 10);
    let fetch = |sim: &mut Sim, records| {
        let settings = ConsumerSettings { record_limit: Some(records), ..settings("a") };
        let id = sim.attach_with(settings);
        let seen = sim.drain(id);
        sim.detach(id);
        seen
    };
    assert_eq!(fetch(&mut sim, 3), [(1, 1, vec![0, 1, 2])]);
    assert_eq!(fetch(&mut sim, 2), [(1, 1, vec![3, 4])]);
    sim.ack(1, 1, [0]);
    sim.now += TIMEOUT;
    assert_eq!(fetch(&mut sim, 2), [(1, 1, vec![1, 2])], "what comes again comes first");
    assert_eq!(fetch(&mut sim, 1), [(1, 1, vec![3])], "and keeps to the limit");
    assert_eq!(fetch(&mut sim, 100), [(1, 1, vec![4]), (1, 1, (5..10).collect())]);
}

#[test]
fn consumer_restarts_do_not_dead_letter_unprocessed_records() {
    let mut sim = Sim::new(100, 1);
    sim.state.rules.max_deliveries = 2;
    sim.append(1, 1);
    for _ in 0..4 {
        let settings = ConsumerSettings { instance: Some("one".into()), ..settings("a") };
        let id = sim.attach_with(settings);
        sim.run();
        sim.drain(id);
        sim.state.leave(id, sim.now);
    }
    assert!(sim.dead_lettered.is_empty());
}

#[test]
fn batches_returned_by_successive_consumers_stay_in_order() {
    let mut sim = Sim::new(10_000, 1);
    // More than an outbox holds.
    for _ in 0..500 {
        sim.append(1, 1);
    }
    for lsn in 1..=20 {
        let settings = ConsumerSettings { instance: Some("one".into()), ..settings("a") };
        let id = sim.attach_with(settings);
        sim.run();
        assert_eq!(sim.take(id), Some((1, lsn, vec![0])));
        sim.ack(1, lsn, [0]);
        sim.run();
        sim.now += Duration::from_secs(1);
        sim.state.leave(id, sim.now);
    }
}

#[test]
fn upstream_consumers_get_a_moved_shard_at_once_and_its_open_records_at_their_timeout() {
    let mut sim = Sim::new(100, 2);
    let a = sim.attach("a");
    sim.append(2, 2);
    assert_eq!(sim.drain(a), [(2, 1, vec![0, 1])]);
    let b = sim.attach("b");
    sim.append(2, 1);
    assert_eq!(sim.drain(b), [(2, 2, vec![0])]);
    sim.ack(2, 1, [0]);
    sim.ack(2, 2, [0]);
    sim.now += TIMEOUT;
    assert_eq!((sim.drain(b), sim.drain(a)), (vec![(2, 1, vec![1])], vec![]));
}

#[test]
fn names_are_unique_among_attached_consumers() {
    let mut sim = Sim::new(1, 1);
    let a = sim.attach("a");
    assert!(sim.state.attach(settings("a"), sim.now).is_none());
    sim.detach(a);
    sim.attach("a");
}

#[test]
fn reconnecting_consumer_replaces_its_previous_session() {
    let mut sim = Sim::new(100, 1);
    let called = |instance: &str| ConsumerSettings { instance: Some(instance.into()), ..settings("a") };
    let (first, dead) = sim.state.attach(called("one"), sim.now).unwrap();
    sim.append(1, 1);
    sim.outboxes.insert(first, dead.clone());
    sim.run();
    assert_eq!(
        sim.take(first).map(|seen| seen.1),
        Some(1),
        "the consumer left, and no other consumer received the record"
    );
    for other in [settings("a"), called("two")] {
        assert!(sim.state.attach(other, sim.now).is_none(), "a name is one consumer's");
    }
    let again = sim.attach_with(called("one"));
    assert!(dead.room().is_none(), "the first call is over");
    assert_eq!(sim.state.consumers().len(), 1);
    sim.append(1, 1);
    assert_eq!(sim.drain(again), [(1, 2, vec![0])], "what is new does not wait for what is lost");
    sim.now += TIMEOUT;
    assert_eq!(sim.drain(again).first().map(|seen| seen.1), Some(1));
}

#[test]
fn records_are_redelivered_on_disconnect_if_the_policy_is_set() {
    for at_once in [false, true] {
        let mut sim = Sim::new(100, 1);
        sim.set_policy(at_once, 0);
        let (gone, next) = (sim.attach("gone"), sim.attach("next"));
        sim.append(1, 2);
        assert_eq!(sim.drain(gone), [(1, 1, vec![0, 1])]);
        sim.ack(1, 1, [1]);
        sim.detach(gone);
        let expected: &[WatchEvent] = if at_once { &[(1, 1, vec![0])] } else { &[] };
        assert_eq!(sim.drain(next), expected);
        sim.now += TIMEOUT;
        assert_eq!(sim.drain(next), [(1, 1, vec![0])]);
    }
}

#[test]
fn consumers_that_opt_in_are_notified_of_durable_checkpoints() {
    let mut sim = Sim::new(100, 2);
    sim.state.saved(2, 7);
    let asks = ConsumerSettings { confirm: true, ..settings("asks") };
    let (_, outbox) = sim.state.attach(asks, sim.now).unwrap();
    let silent = sim.attach("silent");
    sim.state.saved(1, 3);
    sim.state.saved(1, 4);
    let mut context = Context::from_waker(Waker::noop());
    let Poll::Ready(Ok((message, _))) = outbox.poll(&mut context) else { panic!("nothing came") };
    let received = message.received_records.unwrap();
    assert_eq!(received.record, None);
    let checkpoints: Vec<_> = received.record_ids.iter().map(|id| (id.shard_id, id.batch_id)).collect();
    assert_eq!(checkpoints, [(1, 4), (2, 7)]);
    assert!(outbox.poll(&mut context).is_pending());
    assert_eq!(sim.take(silent), None);
}

#[test]
fn disconnected_consumer_frees_its_name() {
    let mut sim = Sim::new(100, 1);
    sim.append(1, 2);
    let first = sim.attach("a");
    assert_eq!(sim.drain(first).len(), 1);
    sim.state.depart(first);
    assert!(!sim.state.has_consumers() && sim.state.consumers().is_empty());
    sim.ack(1, 1, [0]);
    let second = sim.attach("a");
    sim.detach(first);
    assert_eq!(sim.state.consumers().len(), 1);
    sim.now += TIMEOUT;
    assert_eq!(sim.drain(second), [(1, 1, vec![1])]);
}
