//! Rule 3: an orderly restart or handover repeats nothing that was acknowledged, and keeps delays and attempt counts.
//!
//! The same must hold without a restart, and across a seek of another shard. Only outcomes that certainly reached the
//! server count. A crash of the server or a seek of the record's shard may undo any of them. An acknowledgement does
//! not count if an earlier record of its key has failed in the same batch or loop.

use super::{
    Rule, Violation,
    timeline::{Period, Timeline},
};
use crate::consumer_histories::{history::Outcome, plan::ms};

pub fn check(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    for (run, before) in timeline.starts() {
        let mut earlier = before.iter().rev().filter(|other| other.record == run.record);
        let Some(previous) = earlier.next().filter(|previous| previous.end <= run.start) else { continue };
        // A stalled link can still bring a record from the session before a seek.
        let between = Period(previous.session.min(run.session), run.start);
        if timeline.server_crashed_in(between) || timeline.sought_in(run.record, between) {
            continue;
        }
        let mut violated = |kind, reason| found.push(Violation::of_start(Rule::Outcomes, kind, run, reason));
        if previous.outcome == Outcome::Acked
            && timeline.is_reported_or_resent(previous)
            && !timeline.has_overtaken(previous)
        {
            let reason = format!("although w{} acknowledged it at {:.3?}", previous.worker, previous.end);
            violated("an acknowledged record repeats", reason);
        }
        // A handler that fails during a stop has not failed.
        let has_failed =
            matches!(previous.outcome, Outcome::Nacked(_) | Outcome::Postponed(_) | Outcome::Failed)
                && timeline.is_reported(previous)
                && timeline.workers[previous.worker].left > previous.end;
        // The late outcome of an overlapping run may have ended the attempt instead.
        if !has_failed || earlier.any(|other| other.end > previous.start) {
            continue;
        }
        let delay = match previous.outcome {
            Outcome::Nacked(Some(delay)) | Outcome::Postponed(delay) => delay,
            Outcome::Nacked(None) => timeline.plan.subscription.nack_backoff(previous.delivery_count).0,
            _ => ms(0),
        };
        // Stored delays are rounded to milliseconds.
        if run.start + ms(10) < previous.end + delay {
            violated(
                "a delay is cut short",
                format!("despite a delay of {delay:?} from {:.3?}", previous.end),
            );
        }
        let counted = u32::from(!matches!(previous.outcome, Outcome::Postponed(_)));
        if run.delivery_count < previous.delivery_count + counted {
            let reason = format!(
                "as delivery {} after delivery {} failed",
                run.delivery_count, previous.delivery_count
            );
            violated("an attempt count is lost", reason);
        }
    }
}
