//! Adds the server's list of findings to the report.

use super::report::{Report, Severity, Step};
use hstreamdb::admin::Finding;
use hstreamdb::{Client, ErrorKind};
use std::time::Duration;
use tokio::time::timeout;

/// The server answers earlier, with a finding for each check that has timed out.
const LIST_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn check(client: &Client, report: &mut Report) {
    let again = "try again when all nodes respond";
    let (severity, saw, advice) = match timeout(LIST_TIMEOUT, client.list_findings()).await {
        Ok(Ok(found)) => return found.into_iter().for_each(|finding| add(finding, report)),
        Ok(Err(error)) if error.kind() == ErrorKind::Unimplemented => {
            return report.ok("findings", "this server has none, so only the connection was checked");
        }
        Ok(Err(error)) if error.kind() == ErrorKind::PermissionDenied => {
            (Severity::Warning, error.to_string(), "use a token with more rights, or --connection-only")
        }
        Ok(Err(error)) => (Severity::Error, error.to_string(), again),
        Err(_) => (Severity::Error, "the check timed out".to_owned(), again),
    };
    report.add(Step::new("findings", Some(severity), saw, advice));
}

fn add(finding: Finding, report: &mut Report) {
    let name = match finding.code.as_str() {
        // The check of the connection has reported these.
        "node_down" | "node_not_serving" => return report.explain_node(finding),
        // These name the affected resource, which says more than the kind of their subject.
        "store_full" | "store_almost_full" => "disk",
        "store_unwritable" => "store",
        "memory_short" => "memory",
        "node_too_old" => "release",
        "hold_over_limit" | "hold_incomplete" | "schedule_holds_records" => "holds",
        "records_lost" => "lost records",
        _ => &finding.subject_kind,
    };
    let severity = match finding.severity.as_str() {
        "critical" => Severity::Critical,
        "error" => Severity::Error,
        _ => Severity::Warning,
    };
    let saw = finding.text.strip_prefix(&format!("{name} ")).unwrap_or(&finding.text);
    let command = finding.command.as_ref().map_or_else(String::new, |command| format!(": `{command}`"));
    let step = Step::new(name, Some(severity), saw, format!("{}{command}", finding.remedy));
    report.add(step.with_finding(finding));
}
