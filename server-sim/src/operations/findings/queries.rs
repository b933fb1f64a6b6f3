//! Finds the queries, views and tables that are stopped, full, late or wrong.

use super::amounts::{lag_above, span};
use super::code::FindingCode::*;
use super::finding::{Remedy, Subject};
use crate::disk_space::DiskSpace;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::operations::query_progress::live_queries;
use crate::query::QueryDetails;
use hstreamdb_proto::api::TaskStatusPb::*;
use hstreamdb_proto::management::Finding;
use std::time::Duration;

const MAX_LAG: Duration = Duration::from_secs(60);

pub(super) async fn check(node: &Access) -> Result<Vec<Finding>> {
    let space = DiskSpace::of(&node.as_server().log.figures());
    let mut found = Vec::new();
    for query in live_queries(node).await {
        let reader = query.definition.reader_id();
        let subject = Subject::new(reader.kind.as_str(), reader.name);
        found.extend(of_state(&subject, &query, space));
        found.extend(of_watermark(&subject, &query));
        for warning in query.report.warnings.iter().filter(|warning| warning.reason == "outdated") {
            let remedy =
                "refresh it, replace it with a statement that fits the current definitions, or drop it";
            found.push(subject.finding(QueryOutdated, warning.message.clone(), remedy));
        }
        for text in query.definition.source_differences(&query.report) {
            found.push(subject.finding(
                TableDiffers,
                text,
                "the warnings of a SELECT from the table have the details",
            ));
        }
    }
    Ok(found)
}

fn of_watermark(subject: &Subject, query: &QueryDetails) -> Option<Finding> {
    let lead = span(query.report.watermark_lead()?);
    let text = format!(
        "{subject} is {lead} ahead of the clock, because a clock was wrong; until that time, it treats new records as \
         late or expired"
    );
    let restart = if query.definition.is_view {
        "drop it, and create it again WITH (START = LATEST)"
    } else {
        "terminate it, and run its SELECT as an INSERT INTO its stream WITH (START = LATEST)"
    };
    Some(subject.finding(WatermarkAhead, text, format!("correct the clocks; then {restart}")))
}

fn of_state(subject: &Subject, query: &QueryDetails, space: DiskSpace) -> Option<Finding> {
    let QueryDetails { definition, report, behind, is_estimate, .. } = query;
    let resume = |text: &str| Remedy::sql(text, "RESUME QUERY", &definition.id);
    let resumes = report.current_shortage(definition.intent).map(|shortage| shortage.resumes);
    let trouble = report.trouble_or_wait(definition.intent);
    // A lag without records is the time since a source has stopped, which is no fault of the query.
    let lagging = lag_above(*behind, *is_estimate, MAX_LAG)
        .filter(|_| behind.records > 0)
        .map(|lag| format!("is lagging, with {lag}"));
    let lacks_space = match space {
        DiskSpace::Enough => false,
        DiskSpace::Low { .. } => report.task.waits_for.is_some(),
        DiskSpace::Full => report.task.waits_for.is_some() || lagging.is_some(),
    };
    let (code, state, remedy) = match report.state(definition.intent, definition.terminated) {
        TaskAborted if resumes == Some(true) => (
            QueryLacksMemory,
            "waits for memory",
            "free memory, raise the memory limit or add a node; it then resumes by itself".into(),
        ),
        TaskAborted if resumes == Some(false) => (
            QueryLacksMemory,
            "has stopped for lack of memory",
            resume("free memory on its node or raise that node's memory limit, and resume it"),
        ),
        TaskAborted => (QueryAborted, "is aborted", resume("correct the cause, and resume it")),
        TaskResuming if trouble.is_some() => {
            (QueryFailing, "has failed", "correct the cause; the node keeps retrying".into())
        }
        TaskPaused => (QueryStopped, "is paused", resume("resume it")),
        // Unlike a terminated query, such a table still accepts writes.
        TaskTerminated if definition.is_table() => (QueryStopped, "is terminated", resume("resume it")),
        _ if report.full.is_some() => (
            TableFull,
            "accepts only deletions",
            "delete rows, drop a column or raise the memory limit; it then continues by itself".into(),
        ),
        TaskRunning | TaskResuming if lacks_space => (
            QueryLacksSpace,
            "needs space in the store",
            "give the store more space, or free some without trimming its unread input; it then continues by itself".into(),
        ),
        TaskRunning | TaskResuming => (
            QueryLagging,
            lagging.as_deref()?,
            "if the lag keeps growing, reduce its input or add a node".into(),
        ),
        _ => return None,
    };
    let cause = trouble.map_or_else(String::new, |trouble| format!(": {trouble}"));
    // A full table also refuses writes while it is stopped.
    let code = if report.full.is_some() { TableFull } else { code };
    Some(subject.finding(code, format!("{subject} {state}{cause}"), remedy))
}
