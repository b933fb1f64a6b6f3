//! Tests that no retry, lane or departing consumer takes all the capacity, and that the status explains each wait.

use super::*;
use hstreamdb_proto::workload::{Activity, Lanes, Workload};

impl Sim {
    pub(super) fn describe(&mut self, consumer: ConsumerId, change: impl FnOnce(&mut Workload)) {
        let earlier = self.state.consumers[&consumer].workload;
        let mut workload = earlier;
        change(&mut workload);
        self.send(consumer, &workload.changes_from(earlier).collect::<Vec<_>>());
    }

    pub(super) fn wait_reasons(&self) -> Vec<&'static str> {
        self.state.status(self.now).waits.reasons().map(|(name, _)| name).collect()
    }

    /// Runs `calls` records one at a time, and returns their shards and indexes.
    fn work(&mut self, cost: u64, calls: u64, fails: impl Fn(ShardId, u32) -> bool) -> Vec<(ShardId, u32)> {
        let consumer = self.attach_leased("worker");
        self.describe(consumer, |workload| (workload.call_records, workload.failure_cost) = (1, cost));
        let call = |total| {
            self.grant(consumer, LeaseDirective::RecordCredit(total));
            let record = self.receive(consumer).remove(0);
            self.start(consumer, &record);
            match fails(record.0, record.2[0]) {
                true => self.say(consumer, Directive::Nack(None), &record),
                false => _ = self.ack_as(consumer, &record),
            }
            (record.0, record.2[0])
        };
        (1..=calls).map(call).collect()
    }

    /// Fills the window of 17 with the first batch, of which one record runs, and returns the others when asked.
    fn crowd(&mut self, lanes: Lanes, add_other_work: impl FnOnce(&mut Sim)) -> ConsumerId {
        self.append_keys(1, &"h".repeat(17));
        let consumer = self.attach_leased("worker");
        self.receive(consumer);
        self.start(consumer, &(1, 1, vec![0]));
        self.describe(consumer, |workload| {
            (workload.activity, workload.backlog, workload.call_records) =
                (Activity::Ordered, Some(lanes), 1);
        });
        self.run();
        assert_eq!(self.poll(consumer), None, "a backlog that delays nothing stays");
        add_other_work(self);
        self.run();
        assert_eq!(self.poll(consumer).unwrap().0[0], LeaseDirective::Reclaimed.entry());
        self.say(consumer, Directive::Returned, &(1, 1, (1..17).collect()));
        consumer
    }
}

#[test]
fn retries_get_a_third_of_the_time_and_take_turns() {
    for cost in [1, 10] {
        let mut sim = Sim::limited(0, 3).with(SHARED);
        for (shard, records) in [(1, 1000), (2, 2), (3, 2)] {
            sim.append(shard, records);
        }
        let calls = sim.work(cost, 100 + 8 * (1 + 2 * cost), |shard, _| shard > 1).split_off(100);
        for failing in [(2, 0), (2, 1), (3, 0), (3, 1)] {
            assert_eq!(calls.iter().filter(|call| **call == failing).count(), 2, "{failing:?} in {calls:?}");
        }
    }
}

#[test]
fn retries_get_all_the_time_if_nothing_else_waits_or_the_window_is_one() {
    for (window, records) in [(100, 1), (1, 2)] {
        let mut sim = Sim::new(window, 1).with(SHARED);
        sim.append(1, records);
        assert_eq!(sim.work(100, 10, |_, _| true), [(1, 0); 10]);
        assert!(sim.wait_reasons().contains(&"retries"));
    }
}

#[test]
fn retries_are_prefetched_at_the_pace_of_their_consumer_so_that_new_records_pass_them() {
    let mut sim = Sim::limited(0, 1);
    let consumer = sim.attach_leased("worker");
    sim.describe(consumer, |workload| (workload.activity, workload.call_records) = (Activity::Busy, 1));
    sim.append(1, 1000);
    let batch = sim.receive(consumer).remove(0);
    sim.start(consumer, &batch);
    sim.say(consumer, Directive::Nack(None), &batch);
    let count = |sim: &mut Sim| sim.receive(consumer).iter().map(|batch| batch.2.len()).sum::<usize>();
    assert_eq!(count(&mut sim), 32);
    sim.ack_as(consumer, &(1, 1, (0..32).collect()));
    assert_eq!(count(&mut sim), 64);
    assert!(sim.wait_reasons().contains(&"retries"));
    sim.append(1, 1);
    assert_eq!(sim.receive(consumer)[0], (1, 2, vec![0]));
}

#[test]
fn a_record_that_one_idle_consumer_postpones_reaches_another() {
    let mut sim = Sim::limited(0, 1).with(SHARED);
    let consumers = [sim.attach_leased("a"), sim.attach_leased("b")];
    let record = (1, sim.append(1, 1), vec![0]);
    for receiver in consumers {
        consumers.into_iter().for_each(|consumer| sim.send(consumer, &[Directive::Ready.entry()]));
        assert_eq!(sim.receive(receiver).len(), 1);
        sim.start(receiver, &record);
        sim.send(receiver, &naming(LeaseDirective::Postpone(1).entry(), &record));
        sim.now += MS;
    }
}

#[test]
fn a_hot_shard_keeps_a_quarter_until_its_backlog_ends() {
    let mut sim = Sim::new(17, 2);
    let consumer = sim.crowd(Lanes::Shards, |sim| _ = sim.append(2, 1));
    assert_eq!(sim.receive(consumer), [(2, 1, vec![0]), (1, 1, vec![1, 2, 3, 4])]);
    sim.ack_as(consumer, &(1, 1, vec![0, 1]));
    assert_eq!(sim.receive(consumer), []);
    sim.start(consumer, &(1, 1, vec![2]));
    assert_eq!(sim.receive(consumer), [(1, 1, vec![5, 6])]);
    sim.describe(consumer, |workload| workload.backlog = None);
    assert_eq!(sim.receive(consumer), [(1, 1, (7..17).collect())]);
}

#[test]
fn other_keys_overtake_a_hot_key_whose_records_stay_in_order() {
    for restarts in [false, true] {
        let mut sim = Sim::new(17, 1);
        let mut consumer = sim.crowd(Lanes::Keys, |sim| _ = sim.append_keys(1, "hah"));
        assert_eq!(sim.receive(consumer), [(1, 1, vec![1, 2, 3, 4]), (1, 2, vec![1])]);
        sim.start(consumer, &(1, 1, vec![1]));
        assert_eq!(sim.receive(consumer), [(1, 1, vec![5])]);
        sim.ack_as(consumer, &(1, 1, (0..6).collect()));
        sim.ack_as(consumer, &(1, 2, vec![1]));
        if restarts {
            sim.restart();
            consumer = sim.attach_leased("worker");
        }
        sim.describe(consumer, |workload| workload.backlog = None);
        assert_eq!(sim.receive(consumer), [(1, 1, (6..17).collect()), (1, 2, vec![0, 2])]);
        sim.check_counters();
    }
}

#[test]
fn records_of_an_expired_lease_leave_the_window_unless_it_keeps_an_order() {
    for (window, leaves) in [(2, true), (1, false)] {
        let mut sim = Sim::new(window.into(), 1);
        let (lost, next) = (sim.attach_leased("lost"), sim.attach_leased("next"));
        let [first, second] = [(); 2].map(|()| (1, sim.append(1, window), (0..window).collect()));
        sim.receive(lost);
        sim.start(lost, &first);
        sim.detach(lost);
        sim.run();
        assert_eq!(sim.wait_reasons(), ["departed_consumers"]);
        assert_eq!(sim.after(LEASE, next), Vec::from_iter(leaves.then(|| (second.clone(), None))));
        sim.ack_as(next, &second);
        assert_eq!(sim.after(TIMEOUT - LEASE, next)[0].0, first);
        assert_eq!(sim.state.shares.free(), 0);
    }
}

#[test]
fn the_status_says_why_sent_records_have_not_started() {
    let mut sim = Sim::limited(0, 1);
    let consumer = sim.attach_leased("worker");
    sim.append(1, 1);
    let record = sim.receive(consumer).remove(0);
    for (activity, reason) in [
        (Activity::Unknown, "consumers_busy"),
        (Activity::Idle, "in_transit"),
        (Activity::Filling, "batch_filling"),
        (Activity::Paused, "consumers_paused"),
        (Activity::Ordered, "handler_order"),
    ] {
        sim.describe(consumer, |workload| workload.activity = activity);
        assert_eq!(sim.wait_reasons(), [reason]);
    }
    sim.start(consumer, &record);
    assert_eq!(sim.wait_reasons(), [""; 0]);
    sim.describe(consumer, |workload| (workload.overdue_calls, workload.has_skipped) = (u64::MAX, true));
    sim.append(1, 1);
    sim.state.failed(1, sim.now);
    assert_eq!(sim.wait_reasons(), ["read_failed", "overdue_calls", "failures_skipped"]);
}
