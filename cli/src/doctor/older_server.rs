//! The checks for a server before 0.9, which has no list of findings. New checks belong in the server.

use super::report::{Report, Step};
use super::stopped_work::{self, StoppedWork};
use crate::node_problems::{self, NodeProblem};
use crate::text;
use hstreamdb::{Client, ErrorKind, Node};
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for each check.
const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn check(client: &Client, nodes: &[Node], report: &mut Report) {
    for NodeProblem { node, resource, notice, advice } in node_problems::of_nodes(client, nodes).await {
        report.problem(&resource, format!("node {node}: {notice}"), advice);
    }
    check_retention(client, report).await;
    check_work(client, report).await;
}

/// Warns of stopped queries and failed connectors. A full table is a problem, like a full disk.
async fn check_work(client: &Client, report: &mut Report) {
    let unknown = "stopped queries and connectors are unknown: try again when the store is reachable";
    let stopped = match timeout(TIMEOUT, stopped_work::find(client)).await {
        Ok(Ok(stopped)) => stopped,
        Ok(Err(error)) if matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::PermissionDenied) => {
            return;
        }
        Ok(Err(error)) => return report.warning("queries", error.to_string(), unknown),
        Err(_) => return report.warning("queries", "the check timed out".to_owned(), unknown),
    };
    for StoppedWork { kind, notice, advice, severity } in stopped {
        report.add(Step::new(kind, Some(severity), notice, advice));
    }
}

/// Warns of lost records, and of holds that need attention.
async fn check_retention(client: &Client, report: &mut Report) {
    let unknown = "lost records and holds are unknown: try again when the store is reachable";
    let retention = match timeout(TIMEOUT, client.check_retention()).await {
        Ok(Ok(retention)) => retention,
        Ok(Err(error)) if matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::PermissionDenied) => {
            return;
        }
        Ok(Err(error)) => return report.warning("retention", error.to_string(), unknown),
        Err(_) => return report.warning("retention", "the check timed out".to_owned(), unknown),
    };
    for hold in retention.holds {
        let advice = match hold.held_bytes_above_limit {
            0 => "keep the holders running, so that they read these records in time",
            _ => "resume or speed up the holders, end their holds, or raise the limit",
        };
        report.warning("holds", format!("stream {}: {}", hold.stream, hold.text), advice);
    }
    for loss in retention.losses {
        let bound = if loss.is_lower_bound { "at least " } else { "" };
        let records = text::records(loss.removed_unread_records);
        let saw = format!("{} {} has lost {bound}{records} to retention or a trim", loss.kind, loss.name);
        report.warning(
            "lost records",
            saw,
            "its results lack them; a hold or a longer retention prevents further losses",
        );
    }
}
