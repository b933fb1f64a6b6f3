//! Rule 8: a batch stays within the application's limits, and reaches them while records wait, however those were
//! appended.
//!
//! Only first deliveries must fill a batch, and only if the link, the window and the buffer allow it. A worker may miss
//! a tenth, and its first two calls per handler, which can start while the first records arrive.

use super::{Rule, Violation, timeline::Timeline, waits::Wait};
use crate::consumer_histories::plan::BatchLimits;
use std::collections::BTreeSet;

/// More than a record's key, number and trailer.
const MAX_OVERHEAD_BYTES: usize = 20;

pub fn check(timeline: &Timeline<'_>, waits: &[Wait<'_>], found: &mut Vec<Violation>) {
    let plan = timeline.plan;
    let is_unhindered = plan.rate.is_none() && plan.subscription.window as usize >= plan.records.len();
    for (number, worker) in plan.workers.iter().enumerate() {
        let Some(limits) = worker.batch else { continue };
        let own = Vec::from_iter(waits.iter().filter(|wait| wait.run.worker == number));
        let (mut missed, mut first_short) = (0, None);
        for (index, call) in own.chunk_by(|a, b| a.run.call == b.run.call).enumerate() {
            let bytes: usize = call.iter().map(|wait| plan.records[wait.run.record].bytes).sum();
            if call.len() > limits.records || (call.len() > 1 && bytes > limits.bytes) {
                let reason = format!("in a batch of {} records and {bytes} bytes", call.len());
                found.push(Violation::of_start(Rule::Batches, "a batch is too large", call[0].run, reason));
            }
            if is_unhindered && worker.prefetch_bytes.is_none() && index >= 2 * worker.concurrency {
                let left_out = left_out(timeline, limits, call, &own);
                missed += left_out;
                first_short = first_short.or((left_out > 0).then_some(call[0].run));
            }
        }
        if let Some(run) = first_short.filter(|_| missed > limits.records.max(own.len() / 10)) {
            let reason = format!(
                "in a short batch; its batches have {} records, and room for {missed} waiting ones",
                own.len()
            );
            found.push(Violation::of_start(Rule::Batches, "batches are not filled", run, reason));
        }
    }
}

/// Returns how many waiting records of a call's shards would have fitted into it.
fn left_out(timeline: &Timeline<'_>, limits: BatchLimits, call: &[&Wait<'_>], waits: &[&Wait<'_>]) -> usize {
    // An application that outruns its credit and does not wait gets the records that have arrived.
    let outruns_credit = call[0].run.end - call[0].run.start + limits.wait <= 2 * timeline.plan.latency;
    if outruns_credit || call.iter().any(|wait| wait.previous.is_some()) {
        return 0;
    }
    let shard = |wait: &&Wait<'_>| timeline.records[wait.run.record].id.shard_id;
    let size = |wait: &&Wait<'_>| timeline.plan.records[wait.run.record].bytes + MAX_OVERHEAD_BYTES;
    let (shards, mut bytes) =
        (BTreeSet::from_iter(call.iter().map(shard)), call.iter().map(size).sum::<usize>());
    let is_waiting = |wait: &&Wait<'_>| wait.includes(call[0].run.start) && shards.contains(&shard(wait));
    waits
        .iter()
        .filter(|wait| is_waiting(wait))
        // With an order, a retry stays ahead of the records that follow it.
        .take_while(|wait| wait.previous.is_none() || !timeline.is_ordered(wait.run.record))
        .filter(|wait| wait.previous.is_none())
        .filter(|wait| {
            // Rule 6 limits the wait of a record that another worker has prefetched.
            let arrivals = timeline.arrivals[wait.run.record].iter();
            let last = arrivals.take_while(|arrival| arrival.at <= call[0].run.start).last();
            last.is_none_or(|arrival| arrival.worker == wait.run.worker)
        })
        .take(limits.records.saturating_sub(call.len()))
        .take_while(|wait| {
            bytes += size(wait);
            bytes <= limits.bytes
        })
        .count()
}
