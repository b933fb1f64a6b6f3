//! Rule 12: in an incident, only the cause of a failure pays for it.
//!
//! No healthy record becomes a dead letter. Batches grow again after an outage. A record that was running at two lost
//! workers backs off, runs apart and is named; a new server counts those losses from 0. A call that outlasts a stop
//! keeps its record until its worker is killed, which is not blamed on the record.

use super::{
    LEASE, Rule, Violation,
    timeline::{Period, Run, Timeline},
    waits::Wait,
};
use crate::consumer_histories::{history::Outcome, plan::Incident};

/// Batches are full after 16 successful retries in a row. A few more calls can meet a buffer that is still refilling.
const MAX_SHORT_CALLS: usize = 20;

pub fn check(timeline: &Timeline<'_>, waits: &[Wait<'_>], found: &mut Vec<Violation>) {
    let Some(incident) = timeline.plan.incident else { return };
    let mut violated = |kind, run: &Run| {
        found.push(Violation::of_start(Rule::Blame, kind, run, format!("as delivery {}", run.delivery_count)))
    };
    for (number, record) in timeline.records.iter().enumerate().filter(|(_, record)| record.is_dead_letter) {
        let Some(last) = timeline.runs_of(number).next_back() else { continue };
        let is_cause = match incident {
            Incident::Outage { until } => last.start < until || timeline.plan.records[number].failures > 0,
            Incident::Killer { record, .. } => record == number,
            Incident::Deploy { .. } => false,
        };
        if !is_cause {
            violated("a healthy record is a dead letter", last);
        } else if !record.has_reason {
            violated("a dead letter has no reason", last);
        }
    }
    match incident {
        Incident::Outage { .. } => (0..timeline.workers.len())
            .filter_map(|worker| needlessly_short_call(timeline, worker, waits))
            .for_each(|run| violated("batches stay small", run)),
        Incident::Killer { backs_off, .. } => check_crashing(timeline, waits, backs_off, violated),
        Incident::Deploy { .. } => check_deploy(timeline, waits, violated),
    }
}

fn check_deploy(timeline: &Timeline<'_>, waits: &[Wait<'_>], mut violated: impl FnMut(&'static str, &Run)) {
    let blames = |(_, reasons): &(_, Vec<String>)| reasons.iter().any(|reason| reason == "workers_lost");
    for wait in waits {
        let Some(previous) = wait.previous else { continue };
        if !timeline.workers[previous.worker].has_crashed {
            violated("a stop takes the record of a running call", wait.run);
        } else if timeline.statuses.iter().any(blames) {
            violated("a record is blamed for a deploy", wait.run);
        }
    }
}

/// Finds too long a series of successful retries that could have been twice as large.
fn needlessly_short_call<'a>(timeline: &Timeline<'_>, worker: usize, waits: &[Wait<'a>]) -> Option<&'a Run> {
    let limits = timeline.plan.workers[worker].batch?;
    let own = Vec::from_iter(waits.iter().filter(|wait| wait.run.worker == worker));
    let mut short_calls = 0;
    for call in own.chunk_by(|a, b| a.run.call == b.run.call) {
        let run = call[0].run;
        let fits =
            |wait: &&&Wait<'_>| wait.run.delivery_count == run.delivery_count && wait.includes(run.start);
        if run.outcome != Outcome::Acked {
            short_calls = 0;
        } else if Some(run.delivery_count) != timeline.plan.subscription.max_deliveries
            && 2 * call.len() <= limits.records.min(call.len() + own.iter().filter(fits).count())
        {
            short_calls += 1;
        }
        if short_calls > MAX_SHORT_CALLS {
            return Some(run);
        }
    }
    None
}

fn check_crashing(
    timeline: &Timeline<'_>,
    waits: &[Wait<'_>],
    backs_off: bool,
    mut violated: impl FnMut(&'static str, &Run),
) {
    let (base, _) = timeline.plan.subscription.backoff.unwrap_or_default();
    for wait in waits.iter().filter(|wait| is_crashing(timeline, wait.run)) {
        let (run, Some(previous)) = (wait.run, wait.previous) else { continue };
        // The last heartbeat precedes the crash by at most a quarter of the lease.
        if backs_off && run.start + timeline.transit < previous.end + LEASE * 3 / 4 + base {
            violated("a crashing record skips the back-off", run);
        }
        let is_beside =
            |other: &&Run| other.worker == run.worker && other.call < run.call && other.end > run.start;
        if timeline.runs.iter().filter(is_beside).any(|other| is_crashing(timeline, other)) {
            violated("crashing records run together", run);
        }
        let open = previous.end + LEASE + timeline.transit..run.end;
        let mut statuses = timeline.statuses.iter().filter(|(at, _)| open.contains(at));
        if statuses.any(|(_, reasons)| reasons.iter().all(|reason| reason != "workers_lost")) {
            violated("the status names no crashing record", run);
        }
    }
}

/// Returns whether the server must know of two workers that were lost with the record before this run. A crash that
/// precedes the report of the start takes one more.
fn is_crashing(timeline: &Timeline<'_>, run: &Run) -> bool {
    let is_remembered = |lost: &&Run| {
        !timeline.outages.iter().any(|(_, outage)| outage.overlaps(Period(lost.session, run.end)))
    };
    let lost = Vec::from_iter(timeline.lost_runs(run.record, run.start).filter(is_remembered));
    lost.len() > 2 || lost.iter().filter(|lost| lost.start + timeline.transit < lost.end).count() == 2
}
