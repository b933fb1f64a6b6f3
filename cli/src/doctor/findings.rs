//! Adds the server's list of findings to the report.

use super::older_server;
use super::report::{Report, Severity, Step};
use hstreamdb::{Client, ErrorKind, Finding, Node};
use std::time::Duration;
use tokio::time::timeout;

/// The server answers earlier, with a finding for each check that has timed out.
const LIST_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn check(client: &Client, nodes: &[Node], report: &mut Report) {
    let failure = match timeout(LIST_TIMEOUT, client.list_findings()).await {
        Ok(Ok(found)) => return found.into_iter().for_each(|finding| add(finding, report)),
        Ok(Err(error)) if error.kind() == ErrorKind::PermissionDenied => None,
        Ok(Err(error)) if error.kind() == ErrorKind::Unimplemented => {
            let is_mixed =
                nodes.iter().zip(nodes.iter().skip(1)).any(|(one, next)| one.version != next.version);
            is_mixed.then(|| "a node before 0.9 has answered, so only some checks have run".to_owned())
        }
        Ok(Err(error)) => Some(error.to_string()),
        Err(_) => Some("the check timed out".to_owned()),
    };
    if let Some(saw) = failure {
        report.add(Step::new(
            "findings",
            Some(Severity::Error),
            saw,
            "try again when all nodes respond and are upgraded",
        ));
    }
    older_server::check(client, nodes, report).await;
}

fn add(finding: Finding, report: &mut Report) {
    let name = match finding.code.as_str() {
        // The check of the connection has reported these.
        "node_down" | "node_not_serving" => return report.explain_node(finding),
        // Scripts know these conditions by their steps.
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
