//! Reports the damage that the store has found, and a scrub that does not check everything.

use super::amounts::span;
use super::code::FindingCode::*;
use super::finding::{Remedy, Subject};
use crate::error::Result;
use crate::node_state::access::Access;
use crate::store::scrub::{Damage, DamageKind, ScrubReport};
use crate::store::{ShardId, now_ms};
use crate::stream::is_hidden;
use hstreamdb_proto::management::Finding;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest time without a finished pass. Both stores begin one every 24 hours.
const MAX_PASS_AGE: Duration = Duration::from_secs(72 * 3600);
/// Maximum number of streams, and of descriptions, in one finding.
const MAX_LISTED: usize = 5;

const SEGMENT_REMEDY: &str = "keep the older backups, because new ones lack these records; restore one, or accept the loss and \
    trim the streams past it";
const REPLACE_REMEDY: &str = "replace this peer with an empty disk before any other, stop no other peer, and then run \
    `hstream scrub`; if several peers are listed, replace one at a time, with a scrub after each";
const DIVERGED_REMEDY: &str = "erase no peer, because one of them may have the only copy of some records; copy the volume of \
    every peer aside, and see docs/reference/server/jetstream.md";

pub(super) async fn check(node: &Access) -> Result<Vec<Finding>> {
    let report = node.as_server().log.scrub_report().await?;
    let mut found = damage_findings(node, &report.damage);
    if let Some(text) = shortfall(&report, now_ms(), node.started.elapsed()) {
        let remedy = Remedy::command(
            "correct the cause, such as a peer that is down, and check the store now",
            "scrub",
        );
        found.push(Subject::STORE.finding(ScrubIncomplete, text, remedy));
    }
    Ok(found)
}

/// Returns one finding for each kind of damage and peer. It names only the streams that the caller may see.
pub(crate) fn damage_findings(node: &Access, damage: &[Damage]) -> Vec<Finding> {
    findings(damage, |shard| {
        let stream = node.as_server().streams.by_shard(shard)?;
        if is_hidden(&stream.name) {
            return Some("internal logs".to_owned());
        }
        node.can_see(&stream.name).then(|| format!("stream {}", stream.name))
    })
}

fn findings(damage: &[Damage], name_of: impl Fn(ShardId) -> Option<String>) -> Vec<Finding> {
    let mut groups = BTreeMap::<_, Vec<&Damage>>::new();
    for one in damage {
        groups.entry((one.kind, one.peer.as_deref())).or_default().push(one);
    }
    let is_diverged = damage.iter().any(|one| one.kind == DamageKind::DivergedReplica);
    let mut found = Vec::new();
    for ((kind, peer), group) in groups {
        let (code, remedy) = match kind {
            DamageKind::Segment => (RecordsDamaged, SEGMENT_REMEDY),
            // A peer holds many replicas, and the advice for a diverged one applies to all peers.
            DamageKind::IncompleteReplica if is_diverged => {
                (ReplicaDamaged, "erase no peer yet, and follow the remedy of replicas_diverged first")
            }
            DamageKind::IncompleteReplica => (ReplicaDamaged, REPLACE_REMEDY),
            DamageKind::DivergedReplica => (ReplicasDiverged, DIVERGED_REMEDY),
        };
        let mut text = listed(group.iter().map(|one| one.text.clone()), "; ");
        let names =
            BTreeSet::from_iter(group.iter().flat_map(|one| &one.shards).filter_map(|id| name_of(*id)));
        if !names.is_empty() {
            text += &format!("; affected: {}", listed(names.into_iter(), ", "));
        }
        found.push(match peer {
            Some(peer) => Subject::new("peer", peer).finding(code, format!("peer {peer}: {text}"), remedy),
            None => Subject::STORE.finding(code, text, remedy),
        });
    }
    found
}

fn listed(parts: impl ExactSizeIterator<Item = String>, separator: &str) -> String {
    let more = parts.len().saturating_sub(MAX_LISTED);
    let mut parts = Vec::from_iter(parts.take(MAX_LISTED));
    if more > 0 {
        parts.push(format!("{more} more"));
    }
    parts.join(separator)
}

/// Describes a scrub that is overdue, or has not checked everything.
fn shortfall(report: &ScrubReport, now_ms: u64, uptime: Duration) -> Option<String> {
    let since = |time_ms: u64| Duration::from_millis(now_ms.saturating_sub(time_ms));
    let age = match (&report.last, &report.running) {
        (Some(last), _) => since(last.finished_ms),
        (None, Some(first)) => since(first.started_ms).max(uptime),
        (None, None) => uptime,
    };
    if age > MAX_PASS_AGE {
        return Some(format!("no scrub has finished for {}, so damage may go unnoticed", span(age)));
    }
    // JetStream repeats an incomplete pass every hour, so the age of the last one says nothing about the cause.
    let unchecked = &report.last.as_ref()?.unchecked;
    if unchecked.is_empty() {
        return None;
    }
    Some(format!("the last scrub has left parts unchecked: {}", listed(unchecked.iter().cloned(), "; ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::scrub::FinishedScrub;

    #[test]
    fn each_peer_has_one_finding_and_none_is_erased_while_replicas_diverge() {
        let damage = |kind, peer: &str, shard| Damage {
            kind,
            peer: Some(peer.to_owned()),
            shards: vec![shard],
            text: format!("lacks {shard}"),
        };
        let name_of = |shard| (shard != 2).then(|| format!("stream s{shard}"));
        let mut all = Vec::from([1, 2].map(|shard| damage(DamageKind::IncompleteReplica, "a", shard)));
        let [found] = &findings(&all, name_of)[..] else { panic!("one finding") };
        assert_eq!((&*found.code, &*found.subject, &*found.remedy), ("replica_damaged", "a", REPLACE_REMEDY));
        assert_eq!(found.text, "peer a: lacks 1; lacks 2; affected: stream s1");

        all.push(damage(DamageKind::DivergedReplica, "b", 3));
        let found = findings(&all, name_of);
        assert_eq!((&*found[1].code, &*found[1].subject), ("replicas_diverged", "b"));
        assert!(found.iter().all(|one| one.remedy.starts_with("erase no peer")), "{found:?}");
    }

    #[test]
    fn an_overdue_or_incomplete_scrub_is_reported() {
        let warns = |last: Option<(u64, &[&str])>, uptime_hours: u64| {
            let last = last.map(|(hours_ago, unchecked)| FinishedScrub {
                finished_ms: (1000 - hours_ago) * 3_600_000,
                unchecked: unchecked.iter().map(|part| (*part).to_owned()).collect(),
                ..FinishedScrub::default()
            });
            let report = ScrubReport { last, ..ScrubReport::default() };
            shortfall(&report, 1000 * 3_600_000, Duration::from_secs(uptime_hours * 3600)).is_some()
        };
        assert_eq!([warns(None, 72), warns(None, 73)], [false, true]);
        assert_eq!([72, 73].map(|hours| warns(Some((hours, &[])), 500)), [false, true]);
        assert!(warns(Some((0, &["a lane"])), 0));
    }
}
