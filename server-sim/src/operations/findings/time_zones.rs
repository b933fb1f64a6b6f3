//! Finds the PostgreSQL clients of this node whose local times were read as UTC.

use super::amounts::span;
use super::code::FindingCode;
use super::finding::Subject;
use crate::node_state::context::NodeContext;
use crate::node_state::ignored_zones::IgnoredZones;
use hstreamdb_proto::management::Finding;

pub(super) fn check(node: &NodeContext) -> Option<Finding> {
    let (age, case) = node.postgres.ignored_zones.recent()?;
    let subject = Subject::new("node", node.me());
    let text = format!("{subject}: {case} (last seen {} ago)", span(age));
    let remedy = format!("{}; times that are already stored stay shifted", IgnoredZones::REMEDY);
    Some(subject.finding(FindingCode::TimeZoneIgnored, text, remedy))
}
