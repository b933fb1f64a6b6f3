//! Rule 6: busy handlers starve no record.
//!
//! Later records of a shard overtake a first delivery for a few seconds at most, so it does not wait for one worker's
//! long job. While first deliveries wait for a worker, retries get at most half of its handlers' time.

use super::{
    IDLE_LIMIT, Rule, Violation,
    timeline::{NEVER, Run, Timeline},
    waits::{SAMPLE_INTERVAL, Wait, moving_time},
};
use crate::consumer_histories::{history::Outcome, plan::Ordering};
use std::{collections::BTreeSet, time::Duration};

/// A record moves after two and a half typical jobs of another worker, which has prefetched one more per handler.
const JOBS_UNTIL_MOVED: usize = 4;
/// The server sends this many retries in a row before it limits their share.
const RETRY_BURST: u32 = 32;

pub fn check(timeline: &Timeline<'_>, waits: &[Wait<'_>], found: &mut Vec<Violation>) {
    check_overtaking(timeline, waits, found);
    for worker in 0..timeline.workers.len() {
        let own = Vec::from_iter(waits.iter().filter(|wait| wait.run.worker == worker));
        found.extend(excess_of_retries(timeline, worker, &own));
    }
}

fn check_overtaking(timeline: &Timeline<'_>, waits: &[Wait<'_>], found: &mut Vec<Violation>) {
    let limit = IDLE_LIMIT + moving_time(timeline);
    let handlers: usize = timeline.plan.workers.iter().map(|worker| worker.concurrency).sum();
    let has_key_order = timeline.plan.workers.iter().any(|worker| worker.ordering == Ordering::Key);
    let record = |run: &Run| &timeline.records[run.record];
    for (index, wait) in waits.iter().enumerate() {
        let (run, before) = (wait.run, &waits[..index]);
        if wait.previous.is_some() || run.start <= wait.since + limit {
            continue;
        }
        let of_key = before.iter().filter(|other| has_key_order && record(other.run).key == record(run).key);
        let since = of_key.map(|other| other.run.end).fold(wait.since, Duration::max);
        let overtakers = Vec::from_iter(before.iter().filter(|other| {
            timeline.precedes(run.record, other.run.record)
                && other.run.start > since
                && other.eligible >= wait.eligible
                && other.previous.is_none()
                && record(other.run).id.shard_id == record(run).id.shard_id
        }));
        // Many starts at one time are one chance for the record.
        let sample = |other: &&Wait<'_>| other.run.start.as_millis() / SAMPLE_INTERVAL.as_millis();
        let late = overtakers.iter().filter(|other| other.run.start > overtakers[0].run.start + limit);
        if BTreeSet::from_iter(late.map(sample)).len() > JOBS_UNTIL_MOVED * handlers {
            let reason = format!("after {} later records; it has waited since {since:.3?}", overtakers.len());
            found.push(Violation::of_start(
                Rule::Fairness,
                "a record is overtaken for too long",
                run,
                reason,
            ));
        }
    }
}

/// Compares the times of a worker's calls. A retry counts if it failed last while a first delivery was already waiting.
fn excess_of_retries(timeline: &Timeline<'_>, worker: usize, waits: &[&Wait<'_>]) -> Option<Violation> {
    let (plan, records) = (&timeline.plan.workers[worker], &timeline.plan.records);
    let time = |run: &Run| run.end - run.start;
    let longest = waits.iter().filter(|wait| wait.previous.is_some()).map(|wait| time(wait.run)).max()?;
    let mean = records.iter().map(|record| record.handler_time).sum::<Duration>() / records.len() as u32;
    // The burst is measured in ordinary jobs. Each handler may also have one retry running and one prefetched.
    let tolerance = RETRY_BURST * mean * plan.slowness + 2 * plan.concurrency as u32 * longest + IDLE_LIMIT;
    let mut excess = Duration::ZERO;
    for call in waits.chunk_by(|a, b| a.run.call == b.run.call) {
        let Wait { run, previous, .. } = call[0];
        let Some(previous) = previous.filter(|_| call.iter().all(|wait| wait.previous.is_some())) else {
            excess = excess.saturating_sub(time(run));
            continue;
        };
        let waiting = waits.iter().filter(|wait| wait.previous.is_none() && wait.includes(run.start));
        // Retries take nothing from records that wait for their order beside an idle handler.
        let running = waits.iter().filter(|wait| wait.run.start <= run.start && run.start < wait.run.end);
        let is_last_handler =
            BTreeSet::from_iter(running.map(|wait| wait.run.call)).len() >= plan.concurrency;
        match waiting.map(|wait| wait.since).min().unwrap_or(NEVER) {
            NEVER => excess = Duration::ZERO,
            since if since <= previous.end && is_last_handler && previous.outcome != Outcome::Dropped => {
                excess += time(run)
            }
            _ => {}
        }
        if excess > tolerance {
            let reason = format!("again, although retries have had {excess:.3?} more than first deliveries");
            return Some(Violation::of_start(Rule::Fairness, "retries take most of the time", run, reason));
        }
    }
    None
}
