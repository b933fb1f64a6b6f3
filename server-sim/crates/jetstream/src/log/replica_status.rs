//! The replicas of a stream as NATS reports them, and the last known state of a lane's replicas.

use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// A server that the leader has not heard from for this long counts as offline.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// A replica that lacks this many messages counts as lagging. Under load the slowest one always lacks some.
const MAX_REPLICA_LAG: u64 = 1000;

/// The description of a lane while it has additional replicas for its placement.
pub(super) const BEING_PLACED: &str = "has additional replicas until it is placed";

/// The replicas of a stream, as the servers report them.
#[derive(Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub leader: Option<String>,
    /// Servers that have a replica and are not known to be offline, sorted by name.
    pub servers: Vec<String>,
    /// Servers whose replica is offline or lagging, sorted by name.
    pub missing: Vec<String>,
    /// Number of replicas, including offline ones.
    pub copies: usize,
    /// The configured number of replicas.
    pub configured: u64,
    /// Size of the leader's replica.
    pub bytes: u64,
    /// Number of messages in the leader's replica.
    pub messages: u64,
    /// Sequence of the last message that the leader has stored.
    pub last_seq: u64,
    /// Whether no message was ever stored.
    pub is_new: bool,
    /// Whether the description is [`BEING_PLACED`].
    pub is_being_placed: bool,
}

impl ReplicaStatus {
    /// Parses the response to `STREAM.INFO`.
    pub fn of(info: &Map<String, Value>) -> ReplicaStatus {
        let cluster = info.get("cluster");
        let name = |server: &Value, key: &str| server.get(key).and_then(Value::as_str).map(str::to_owned);
        let leader = cluster.and_then(|cluster| name(cluster, "leader")).filter(|leader| !leader.is_empty());
        let others = cluster.and_then(|cluster| cluster.get("replicas")).and_then(Value::as_array);
        let others = others.map(Vec::as_slice).unwrap_or_default();
        let sorted =
            |names: &mut dyn Iterator<Item = String>| names.collect::<BTreeSet<_>>().into_iter().collect();
        let here = others.iter().filter(|other| !is_offline(other)).filter_map(|other| name(other, "name"));
        let missing = others.iter().filter(|other| is_missing(other)).filter_map(|other| name(other, "name"));
        let number =
            |part: &str, key: &str| info.get(part).and_then(|part| part.get(key)).and_then(Value::as_u64);
        ReplicaStatus {
            servers: sorted(&mut here.chain(leader.clone())),
            missing: sorted(&mut { missing }),
            copies: others.len() + usize::from(leader.is_some()),
            leader,
            configured: number("config", "num_replicas").unwrap_or_default(),
            bytes: number("state", "bytes").unwrap_or_default(),
            messages: number("state", "messages").unwrap_or_default(),
            last_seq: number("state", "last_seq").unwrap_or_default(),
            is_new: number("state", "last_seq") == Some(0),
            is_being_placed: info.get("config").and_then(|config| config.get("description")?.as_str())
                == Some(BEING_PLACED),
        }
    }
}

fn is_offline(copy: &Value) -> bool {
    copy.get("offline") == Some(&Value::Bool(true))
}

fn is_current(copy: &Value) -> bool {
    copy.get("current") == Some(&Value::Bool(true))
}

/// Whether the leader has no contact with a replica.
pub(super) fn is_silent(copy: &Value) -> bool {
    // Nanoseconds since the last contact; 0 if this leader has never heard from it.
    let silent = Duration::from_nanos(copy.get("active").and_then(Value::as_u64).unwrap_or_default());
    is_offline(copy) || silent > MAX_SILENCE || !is_current(copy) && silent.is_zero()
}

/// Whether a replica could not take over from a failed leader.
fn is_missing(copy: &Value) -> bool {
    let lag = copy.get("lag").and_then(Value::as_u64).unwrap_or_default();
    is_silent(copy) || !is_current(copy) && lag >= MAX_REPLICA_LAG
}

/// The last known state of a lane's replicas.
#[derive(Debug, Default)]
pub struct ReplicaHealth {
    /// The servers that held the replicas when the lane last had a leader.
    pub(super) servers: Vec<String>,
    pub(super) fault: Option<Fault>,
    /// The server whose replica this node's follower reads.
    pub(super) followed_server: String,
    /// Whether the last check found a lower replica count in NATS than the lane should have.
    pub(super) is_configured_too_low: bool,
    /// Whether the last check found that the placement of the lane is not complete.
    pub(super) is_unplaced: bool,
}

#[derive(Debug)]
pub(super) struct Fault {
    pub(super) since: Instant,
    pub(super) is_reachable: bool,
    pub(super) servers: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn parse_status(info: &Value) -> ReplicaStatus {
        ReplicaStatus::of(info.as_object().unwrap())
    }

    #[test]
    fn silent_or_lagging_replicas_count_as_missing() {
        let status = parse_status(&json!({
            "config": {"num_replicas": 5},
            "cluster": {"leader": "b", "replicas": [
                {"name": "f", "offline": true, "current": true, "active": 1},
                {"name": "e", "current": false, "active": 0, "lag": 2},
                {"name": "d", "current": true, "active": 6_000_000_000_u64},
                {"name": "c", "current": false, "active": 9, "lag": 1000},
                {"name": "a", "current": false, "active": 9, "lag": 7},
            ]},
            "state": {"last_seq": 0},
        }));
        let names = |names: &str| names.chars().map(String::from).collect::<Vec<_>>();
        assert_eq!(
            (status.leader.as_deref(), status.servers),
            (Some("b"), names("abcde")),
            "the last one is away"
        );
        assert_eq!((status.missing, status.copies, status.configured), (names("cdef"), 6, 5));
        assert!(status.is_new);
    }

    #[test]
    fn standalone_server_reports_no_replicas() {
        let status = parse_status(&json!({"config": {"num_replicas": 1}, "state": {"last_seq": 7}}));
        let none = Vec::new;
        let expected = ReplicaStatus {
            leader: None,
            servers: none(),
            missing: none(),
            copies: 0,
            configured: 1,
            bytes: 0,
            messages: 0,
            last_seq: 7,
            is_new: false,
            is_being_placed: false,
        };
        assert_eq!(status, expected);
    }
}
