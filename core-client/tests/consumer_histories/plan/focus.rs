//! Narrows some plans to settings that a rule depends on. Independent choices would combine them too rarely.

use super::{Api, Ordering, Plan, Position, Step, ms, pick};
use crate::consumer_histories::history::Outcome;
use rand::{Rng as _, rngs::StdRng};

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Focus {
    None,
    /// Strict order, with a slow worker that has a full buffer when the faults come.
    Order,
    /// Slow jobs that are appended in bulk, for many handlers.
    Scaling,
    /// Long delays in a small window.
    Window,
}

impl Focus {
    pub fn new(random: &mut StdRng) -> Focus {
        use Focus::*;
        pick(random, &[None, None, None, None, None, Order, Order, Order, Scaling, Window])
    }

    pub fn apply(self, plan: &mut Plan, random: &mut StdRng) {
        let subscription = &mut plan.subscription;
        match self {
            Focus::None => {}
            Focus::Order => {
                (subscription.strict_order, subscription.window) = (true, 10_000);
                subscription.ack_timeout = subscription.ack_timeout.min(ms(pick(random, &[2000, 30_000])));
                (plan.shards, plan.keys) = (plan.shards.max(2), 8);
                for record in &mut plan.records {
                    (record.key, record.handler_time) =
                        (random.random_range(0..8), ms(random.random_range(10..40)));
                }
                for (number, worker) in plan.workers.iter_mut().enumerate() {
                    worker.slowness = if number % 2 == 0 { 30 } else { 1 };
                    if number == 0 {
                        (worker.api, worker.concurrency, worker.prefetch_batches) =
                            (Api::RunRecords, 1, None);
                    }
                }
            }
            Focus::Scaling => {
                (subscription.strict_order, subscription.window) = (false, 10_000);
                plan.last_batch_size = 100;
                plan.records.extend_from_within(..plan.records.len().min(10));
                plan.records.iter_mut().for_each(|record| record.handler_time = ms(1000));
                for worker in plan.workers.iter_mut().filter(|worker| worker.api != Api::Pull) {
                    (worker.api, worker.ordering) = (Api::RunRecords, Ordering::None);
                }
            }
            Focus::Window => {
                (subscription.strict_order, subscription.window) = (false, 3);
                for record in plan.records.iter_mut().take(4) {
                    (record.failure, record.failures) = (Outcome::Nacked(Some(ms(40_000))), 1);
                }
                if random.random() {
                    plan.steps.push((ms(2000), Step::Trim(Position::Latest)));
                }
            }
        }
    }
}
