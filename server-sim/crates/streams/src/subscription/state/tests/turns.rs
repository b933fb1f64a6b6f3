//! Tests of subscriptions that share a delivery budget.

use super::*;
use crate::limits::{Budget, handed_over};

/// Returns a subscription with a backlog of 20 batches, each of two records, and its consumer.
fn behind(budget: &Arc<Budget>, mut sim: Sim, record_bytes: usize) -> (Sim, ConsumerId) {
    for _ in 0..20 {
        sim.append_bytes(1, 2, record_bytes);
    }
    let consumer = sim.attach_with(ConsumerSettings { memory: Some(budget.clone()), ..settings("c") });
    (sim, consumer)
}

/// Runs all dispatchers, and lets the `active` consumers acknowledge what they get. Each must get its records in order.
fn finish(active: &mut [(Sim, ConsumerId)], idle: &mut [(Sim, ConsumerId)], max_queued_records: usize) {
    let mut received = vec![Vec::new(); active.len()];
    for _ in 0..1000 {
        let mut queued = 0;
        for (sim, consumer) in idle.iter_mut().chain(&mut *active) {
            sim.run();
            queued += sim.outboxes[consumer].records();
        }
        assert!(queued <= max_queued_records, "{queued}");
        for ((sim, consumer), received) in active.iter_mut().zip(&mut received) {
            while let Some((shard, lsn, indexes)) = sim.take(*consumer) {
                received.extend(indexes.iter().map(|index| (lsn, *index)));
                sim.ack(shard, lsn, indexes);
            }
        }
        drop(handed_over());
    }
    let expected: Vec<_> = (1..=20).flat_map(|lsn| [(lsn, 0), (lsn, 1)]).collect();
    assert_eq!(received, vec![expected; active.len()]);
}

#[test]
fn batches_larger_than_the_budget_are_delivered_one_at_a_time() {
    let budget = Budget::new(10_000, HOUR);
    let sims =
        [Sim::new(100, 1), Sim::new(1, 1), Sim::new(100, 1).with(STRICT), Sim::new(100, 1).with(SHARED)];
    let mut all = sims.map(|sim| behind(&budget, sim, 20_000));
    finish(&mut all, &mut [], 2);
    assert_eq!(budget.usage("").used, 0);
}

#[test]
fn consumers_that_do_not_read_leave_memory_for_the_others() {
    let budget = Budget::new(4 << 20, HOUR);
    let mut idle: Vec<_> = (0..30).map(|_| behind(&budget, Sim::new(100, 1), 15_000)).collect();
    finish(&mut [behind(&budget, Sim::new(100, 1), 15_000)], &mut idle, (4 << 20) / 15_000);
}

#[test]
fn batches_that_were_read_ahead_are_charged_and_freed_for_a_waiting_reader() {
    let budget = Budget::new(8 << 20, HOUR);
    let mut full = [behind(&budget, Sim::new(2, 1), 10_000)];
    let (sim, consumer) = &mut full[0];
    sim.run();
    assert_eq!((sim.outboxes[consumer].records(), budget.usage("").used / 20_000), (2, 16));
    let mut other = hstream_records::ReadMemory::new(budget.pool());
    assert!(!other.try_turn((8 << 20) - 30_000));
    assert!(futures::FutureExt::now_or_never(sim.state.memory_event()).is_some());
    sim.run();
    assert!(other.try_turn(0));
    drop(other);
    finish(&mut full, &mut [], 2);
}
