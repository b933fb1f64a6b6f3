//! Warnings for operators about under-replicated streams.

use super::Streams;
use hstream_store::LogStore;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of streams that a warning lists by name.
const MAX_NAMED_STREAMS: usize = 5;

/// A warning about streams that are under-replicated for the same reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaWarning {
    /// Whether the streams can still be read and appended to.
    pub is_reachable: bool,
    /// The names of the streams.
    pub streams: BTreeSet<String>,
    /// The message, with the streams, the cause and the remedy.
    pub text: String,
}

impl ReplicaWarning {
    /// Returns the warning about streams that have fewer replicas than the default, if there are any.
    pub(super) fn below_default(streams: BTreeSet<String>, default: u32) -> Option<ReplicaWarning> {
        let text = format!(
            "Records of {} have fewer replicas than this cluster's default of {default}, so the failure of a NATS server can \
             make them unavailable or lose them. Run `hstream stream raise-replicas`.",
            listed(&streams)
        );
        (!streams.is_empty()).then_some(ReplicaWarning { is_reachable: true, streams, text })
    }
}

/// The cause of missing replicas, most severe first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// The only replica is on these unavailable servers.
    Only(Vec<String>),
    /// Too few of the replicas' servers respond.
    TooFew,
    /// These servers are unavailable or lagging.
    Some(Vec<String>),
}

/// Returns warnings for the streams that `is_seen` accepts, most severe first.
pub fn replica_warnings(
    log: &dyn LogStore,
    streams: &Streams,
    is_seen: impl Fn(&str) -> bool,
) -> Vec<ReplicaWarning> {
    let mut found: BTreeMap<Reason, BTreeSet<String>> = BTreeMap::new();
    for missing in log.missing_copies() {
        let named = missing.shards.iter().filter_map(|shard| streams.by_shard(*shard));
        let named = named.filter(|stream| !stream.archived && is_seen(&stream.name));
        let reason = match (missing.is_reachable, missing.wanted) {
            (true, _) => Reason::Some(missing.servers),
            (false, 1) => Reason::Only(missing.servers),
            (false, _) => Reason::TooFew,
        };
        found.entry(reason).or_default().extend(named.map(|stream| stream.name.clone()));
    }
    let notice = |(reason, streams): (Reason, BTreeSet<String>)| ReplicaWarning {
        is_reachable: matches!(reason, Reason::Some(_)),
        text: text(&reason, &streams),
        streams,
    };
    found.into_iter().filter(|(_, streams)| !streams.is_empty()).map(notice).collect()
}

fn text(reason: &Reason, streams: &BTreeSet<String>) -> String {
    let of = listed(streams);
    match reason {
        Reason::Only(servers) => {
            let server = match servers.as_slice() {
                [] => "a NATS server that".to_owned(),
                servers => format!("NATS server {}, which", servers.join(", ")),
            };
            format!(
                "Records of {of} cannot be reached: their only copy is on {server} does not answer. Start it again; if it is gone \
                 for good, so are these records."
            )
        }
        Reason::TooFew => format!(
            "Records of {of} cannot be reached: too few of the NATS servers that have copies of them answer. Start the others again."
        ),
        Reason::Some(servers) if servers.is_empty() => {
            format!(
                "Records of {of} have too few copies, because there are too few NATS servers. Add one. If there are enough, the \
                 copies do not fit, and the nodes log the space that they need."
            )
        }
        Reason::Some(servers) => format!(
            "Records of {of} lack copies: NATS server {} does not answer, or is behind. Start it again, or replace it.",
            servers.join(", ")
        ),
    }
}

/// `a`, `a and b`, `a, b and c`, or the first ones and how many more there are.
fn listed(streams: &BTreeSet<String>) -> String {
    let mut parts: Vec<String> = streams.iter().take(MAX_NAMED_STREAMS).cloned().collect();
    match streams.len().saturating_sub(MAX_NAMED_STREAMS) {
        0 => {}
        1 => parts.push("1 more stream".to_owned()),
        more => parts.push(format!("{more} more streams")),
    }
    match parts.pop() {
        Some(last) if parts.is_empty() => last,
        Some(last) => format!("{} and {last}", parts.join(", ")),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(reason: &Reason, count: usize) -> String {
        text(
            reason,
            &["a", "b", "c", "d", "e", "f", "g"].into_iter().take(count).map(str::to_owned).collect(),
        )
    }

    #[test]
    fn notice_names_the_streams_the_cause_and_the_remedy() {
        let servers = || vec!["nats-2".to_owned()];
        assert_eq!(
            describe(&Reason::Only(servers()), 2),
            "Records of a and b cannot be reached: their only copy is on NATS server nats-2, which does not answer. Start it again; \
             if it is gone for good, so are these records."
        );
        assert!(describe(&Reason::Only(Vec::new()), 1).contains("is on a NATS server that does not answer"));
        assert_eq!(
            describe(&Reason::Some(servers()), 7),
            "Records of a, b, c, d, e and 2 more streams lack copies: NATS server nats-2 does not answer, or is behind. Start it \
             again, or replace it."
        );
        assert!(describe(&Reason::Some(Vec::new()), 1).contains("too few NATS servers. Add one."));
        assert!(
            describe(&Reason::TooFew, 6).starts_with("Records of a, b, c, d, e and 1 more stream cannot")
        );
    }
}
