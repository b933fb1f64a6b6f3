//! Finds the mistakes of this node's PostgreSQL clients that their drivers tend to hide.

use super::amounts::span;
use super::code::FindingCode;
use super::finding::Subject;
use crate::node_state::context::NodeContext;
use crate::node_state::postgres_sessions::PostgresSessions;
use crate::node_state::recent_case::RecentCase;
use hstreamdb_proto::management::Finding;

pub(super) fn check(node: &NodeContext) -> impl Iterator<Item = Finding> + use<> {
    let subject = Subject::new("node", node.me());
    let finding = |cases: &RecentCase, code: FindingCode, remedy: String| {
        let (age, case) = cases.recent()?;
        Some(subject.finding(code, format!("{subject}: {case} (last seen {} ago)", span(age)), remedy))
    };
    let for_zones = format!("{}; times that are already stored stay shifted", PostgresSessions::ZONE_REMEDY);
    let for_rollbacks = format!(
        "the node's log names the application; correct its rows, {}",
        PostgresSessions::ROLLBACK_REMEDY
    );
    let zones = finding(&node.postgres.ignored_zones, FindingCode::TimeZoneIgnored, for_zones);
    let rollbacks = finding(&node.postgres.kept_writes, FindingCode::RollbackIncomplete, for_rollbacks);
    zones.into_iter().chain(rollbacks)
}
