//! Finds the mistakes of this node's PostgreSQL clients that their drivers tend to hide.

use super::amounts::span;
use super::code::FindingCode;
use super::finding::Subject;
use crate::node_state::context::NodeContext;
use crate::node_state::postgres_sessions::PostgresSessions;
use hstreamdb_proto::management::Finding;

pub(super) fn check(node: &NodeContext) -> Option<Finding> {
    let subject = Subject::new("node", node.me());
    let (age, case) = node.postgres.kept_writes.recent()?;
    let text = format!("{subject}: {case} (last seen {} ago)", span(age));
    let remedy = format!(
        "the node's log names the application; correct its rows, {}",
        PostgresSessions::ROLLBACK_REMEDY
    );
    Some(subject.finding(FindingCode::RollbackIncomplete, text, remedy))
}
