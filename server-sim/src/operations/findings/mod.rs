//! The one list of the conditions that need an operator.
//!
//! The called node checks everything that the store shows. Each node checks itself and the subscriptions that it owns.
//! To add a finding, add its code to `code`, return it from one of the checks, and list it in the manual.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `code`, `finding`, `amounts` | The parts of a finding. |
//! | `nodes`, `certificates`, `store`, `scrub`, `queries`, `connectors`, `subscriptions`, `retention`, `time_zones` | The checks. |
//! | `other_nodes` | Asks the other nodes. |
//! | `holders` | The remedy for a reader that holds records. |
//! | `space`, `trims` | The remedies for a store that is short of space. |

mod amounts;
mod certificates;
mod code;
mod connectors;
mod finding;
mod holders;
mod nodes;
mod other_nodes;
mod postgres_clients;
mod queries;
mod retention;
mod scrub;
mod space;
mod store;
mod subscriptions;
mod trims;

pub(crate) use code::FindingCode;
pub(crate) use nodes::problems as node_problems;
pub(crate) use scrub::damage_findings;

use crate::error::Result;
use crate::node_state::access::Access;
use crate::routing::call::Call;
use code::Severity;
use finding::{Subject, checked};
use futures::FutureExt as _;
use futures::future::join_all;
use hstreamdb_proto::management::{Finding, ListFindingsResponse};
use std::cmp::Reverse;

/// Maximum number of findings with the same code in a response to a client.
const MAX_PER_CODE: usize = 100;

/// Lists the findings that the caller may see. Another node gets only those that it cannot find itself.
pub(crate) async fn list(node: &Access, call: &Call) -> Result<ListFindingsResponse> {
    node.cluster()?;
    let findings =
        if call.is_forwarded { of_this_node(node).await } else { shortened(&of_cluster(node).await) };
    Ok(ListFindingsResponse { findings })
}

/// Returns all findings that the caller may see, the most severe first.
pub(crate) async fn of_cluster(node: &Access) -> Vec<Finding> {
    let checks = [
        of_this_node(node).boxed(),
        other_nodes::ask_all(node).boxed(),
        checked("the NATS peers", store::peers(node)).boxed(),
        checked("the damage to the store", scrub::check(node)).boxed(),
        checked("the queries", queries::check(node)).boxed(),
        checked("the connectors", connectors::check(node)).boxed(),
        checked("the holds", retention::holds(node)).boxed(),
    ];
    let mut found = Vec::from_iter(join_all(checks).await.into_iter().flatten());
    found.extend([nodes::members(node), store::check(node), retention::losses(node)].into_iter().flatten());
    let remedies = space::explain_shortage(node, &mut found).boxed().await;
    found.sort_by_cached_key(|one| (rank(one), Reverse(one.bytes), one.subject.clone()));
    found.dedup();
    let first = found
        .iter()
        .take_while(|one| {
            one.severity != Severity::Warning.name() || one.code == FindingCode::StoreSpaceLow.name()
        })
        .count();
    found.splice(first..first, remedies);
    found
}

async fn of_this_node(node: &Access) -> Vec<Finding> {
    let mut found = Vec::from_iter(node_problems(node).into_iter().map(|problem| problem.on(node.me())));
    found.extend(certificates::check(node).await);
    found.extend(postgres_clients::check(node));
    found.extend(retention::expiries(node).await);
    found.extend(subscriptions::check(node).boxed().await);
    found
}

/// Orders by severity and code. A node of a later release can report unknown codes.
fn rank(finding: &Finding) -> (Severity, Option<usize>, String) {
    let severity =
        [Severity::Critical, Severity::Error].into_iter().find(|one| one.name() == finding.severity);
    let position = FindingCode::ALL.iter().position(|code| code.name() == finding.code);
    (severity.unwrap_or(Severity::Warning), position, finding.code.clone())
}

/// Replaces the findings above [`MAX_PER_CODE`] with one that counts them.
fn shortened(sorted: &[Finding]) -> Vec<Finding> {
    let mut listed = Vec::new();
    for same in sorted.chunk_by(|one, other| one.code == other.code) {
        listed.extend(same.iter().take(MAX_PER_CODE).cloned());
        listed.extend(same.get(MAX_PER_CODE).map(|next| Finding {
            code: next.code.clone(),
            severity: next.severity.clone(),
            subject_kind: Subject::CLUSTER.kind.to_owned(),
            text: format!("further findings with the code {}: {}", next.code, same.len() - MAX_PER_CODE),
            remedy: "correct the listed ones to see them".to_owned(),
            ..Finding::default()
        }));
    }
    listed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_code_is_counted_and_hides_no_other() {
        let one = |code| Subject::new("view", "v").finding(code, "text", "remedy");
        let mut all = vec![one(FindingCode::QueryAborted); MAX_PER_CODE + 7];
        all.push(one(FindingCode::DeadLetters));
        let listed = shortened(&all);
        let [rest, last] = &listed[MAX_PER_CODE..] else { panic!("{listed:?}") };
        assert_eq!(
            (&*rest.severity, rest.text.ends_with(": 7"), &*last.code),
            ("error", true, "dead_letters")
        );
    }
}
