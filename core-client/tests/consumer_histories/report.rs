//! Describes failed rounds, and sets up tracing.

use crate::consumer_histories::{
    check::{self, Rule, Violation},
    history::{Entry, Event, WorkerEvent},
    plan::Plan,
    seeds::SEEDS,
};
use crate::simulation;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

/// A tracing filter, such as `history=info,hstreamdb=debug,hstream_streams=debug`.
const TRACE: &str = "HSTREAM_CONSUMER_TRACE";
/// Begins the line that names a violated rule.
const VIOLATED: &str = "violated: ";
/// The number of events shown up to a violation, and after it.
const SHOWN: (usize, usize) = (60, 6);

pub fn start_tracing() {
    simulation::start_tracing(&std::env::var(TRACE).unwrap_or_else(|_| "off".into()));
}

/// Checks a history. Returns the first violation of each kind with its events, or an empty text.
pub fn describe(plan: &Plan, entries: &[Entry]) -> String {
    let mut kinds: BTreeMap<(Rule, &str), Vec<Violation>> = BTreeMap::new();
    for violation in check::violations(plan, entries) {
        kinds.entry((violation.rule, violation.kind)).or_default().push(violation);
    }
    if kinds.is_empty() {
        return String::new();
    }
    let mut text = format!("seed {}\n{plan}", plan.seed);
    for ((rule, kind), violations) in &kinds {
        let first = violations.iter().min_by_key(|violation| violation.at).unwrap();
        let key = first
            .record
            .map_or(String::new(), |record| format!(" (r{record}, k{})", plan.records[record].key));
        let _ = writeln!(text, "{VIOLATED}{rule}: {kind}");
        let _ = writeln!(text, "  first of {} at {:.3?}{key}: {}", violations.len(), first.at, first.detail);
        let relevant: Vec<&Entry> = entries.iter().filter(|entry| is_relevant(plan, first, entry)).collect();
        let split = relevant.partition_point(|entry| entry.at <= first.at);
        for (index, entry) in relevant.iter().enumerate().take(split + SHOWN.1) {
            let is_of_other_record = record_of(entry).is_some_and(|record| Some(record) != first.record);
            if index + SHOWN.0 >= split || !is_of_other_record {
                let _ = writeln!(text, "  {entry}");
            }
        }
    }
    text
}

/// Describes a round that ended without a history.
pub fn describe_abort(plan: &Plan, reason: &str) -> String {
    format!("seed {}\n{plan}{VIOLATED}{}: aborted\n  {reason}\n", plan.seed, Rule::Completion)
}

fn record_of(entry: &Entry) -> Option<usize> {
    match entry.event {
        Event::Appended { record, .. }
        | Event::DeadLetter { record, .. }
        | Event::Worker(
            _,
            WorkerEvent::Started { record, .. }
            | WorkerEvent::Ended { record, .. }
            | WorkerEvent::Arrived { record },
        ) => Some(record),
        _ => None,
    }
}

fn is_relevant(plan: &Plan, violation: &Violation, entry: &Entry) -> bool {
    let is_near = entry.at.abs_diff(violation.at) <= check::IDLE_LIMIT;
    let Some(record) = record_of(entry) else {
        return match entry.event {
            Event::Worker(_, WorkerEvent::Received(_)) => false,
            Event::Status { .. } => is_near,
            _ => true,
        };
    };
    let Some(concerned) = violation.record else { return false };
    let shows_key =
        plan.orders(plan.records[record].key) && plan.records[record].key == plan.records[concerned].key;
    let shows_load = matches!(violation.rule, Rule::Idleness | Rule::Fairness) && is_near;
    record == concerned
        || (violation.rule == Rule::Blame && is_near)
        || (shows_key || shows_load) && !matches!(entry.event, Event::Appended { .. })
}

/// Panics if any seed has a report. Prints the shortest report of each kind, and all failing seeds by rule.
pub fn conclude(reports: Vec<(u64, String)>) {
    let mut kinds: BTreeMap<&str, Vec<&(u64, String)>> = BTreeMap::new();
    for report in &reports {
        for kind in report.1.lines().filter_map(|line| line.strip_prefix(VIOLATED)) {
            kinds.entry(kind).or_default().push(report);
        }
    }
    let (mut examples, mut summary) = (BTreeMap::new(), String::new());
    let mut rules: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
    for (kind, failed) in &kinds {
        let (seed, report) = failed.iter().min_by_key(|(_, report)| report.len()).unwrap();
        examples.insert(seed, report);
        let seeds: Vec<u64> = failed.iter().map(|(seed, _)| *seed).collect();
        rules.entry(kind.split(':').next().unwrap()).or_default().extend(&seeds);
        let _ = writeln!(summary, "{kind} (shortest: {seed}): {seeds:?}");
    }
    for (rule, seeds) in rules {
        let _ = writeln!(summary, "{rule}: {} of {} seeds", seeds.len(), reports.len());
    }
    examples.values().for_each(|report| println!("{report}"));
    let failed = reports.iter().filter(|(_, report)| !report.is_empty()).count();
    assert!(
        failed == 0,
        "{failed} of {} seeds failed; repeat one with {SEEDS}=<seed>\n{summary}",
        reports.len()
    );
}
