//! The stored definition of a subscription, and its metadata keys.

use super::part::AckedAhead;
use super::policy::Policy;
use crate::error::{Result, ServerError};
use crate::stream::StreamId;
use crate::stream::holds::{ReaderId, ReaderKind};
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::Subscription;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::Code;

/// Prefix of all definitions.
pub(super) const DEFINITIONS: &str = "subscription/";
/// Prefix of all checkpoints.
pub(super) const CHECKPOINTS: &str = "checkpoint/";
/// Prefix of the records that a seek skips in the first batch. Releases up to 0.6 Joins also store acknowledgements
/// there.
pub(super) const ACKNOWLEDGED: &str = "acknowledged/";
/// Prefix of the snapshots of ack windows. Releases before 0.6 Joins neither read nor remove them.
pub(super) const SNAPSHOTS: &str = "retries/";
/// Prefix of the lists of scheduled records. Releases before 0.8 neither read nor remove them.
pub(super) const SCHEDULES: &str = "scheduled/";
/// Minimum ack timeout. A timeout of zero or less would redeliver in a busy loop.
const MIN_ACK_TIMEOUT: Duration = Duration::from_millis(100);

/// The definition of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// Name, unique among subscriptions.
    pub id: String,
    /// A random number that changes when the subscription is re-created or seeks. Checkpoints and
    /// acknowledgements apply only to their own incarnation.
    pub incarnation: u64,
    /// The id of the stream.
    pub stream: StreamId,
    /// Name of the stream at creation.
    pub stream_name: String,
    /// The requested ack timeout in seconds.
    pub ack_timeout_secs: i32,
    /// The requested maximum number of unacknowledged records.
    pub max_unacked: i32,
    /// The requested `SpecialOffset`.
    pub offset: i32,
    /// Creation time in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// First LSN to deliver per shard.
    pub start: BTreeMap<ShardId, Lsn>,
    /// Settings that extend the upstream protocol.
    #[serde(default)]
    pub policy: Policy,
}

impl Definition {
    pub(super) fn key(id: &str) -> String {
        format!("{DEFINITIONS}{id}")
    }

    /// Prefix of the checkpoints of this incarnation.
    pub(super) fn checkpoints(&self) -> String {
        format!("{CHECKPOINTS}{}/", self.incarnation)
    }

    /// Prefix of this incarnation's acknowledgements after the checkpoints.
    pub(super) fn acknowledged(&self) -> String {
        format!("{ACKNOWLEDGED}{}/", self.incarnation)
    }

    /// Returns whether both are the same subscription, ignoring seeks and policy changes.
    pub(super) fn is_same(&self, other: &Definition) -> bool {
        (self.stream, self.created_ms) == (other.stream, other.created_ms)
    }

    /// Identifies the subscription among the readers of streams.
    pub fn reader_id(&self) -> ReaderId {
        ReaderId { kind: ReaderKind::Subscription, name: self.id.clone(), instance: self.created_ms }
    }

    /// Parses the incarnation and shard from the key of a checkpoint, of acknowledgements or of a snapshot.
    pub(super) fn parse_checkpoint(key: &str) -> Option<(u64, ShardId)> {
        let rest =
            [CHECKPOINTS, ACKNOWLEDGED, SNAPSHOTS].into_iter().find_map(|prefix| key.strip_prefix(prefix))?;
        let mut numbers = rest.split('/').map(|number| number.parse().ok());
        Some((numbers.next()??, numbers.next()??))
    }

    /// How long a delivered record may wait for its acknowledgement.
    pub(super) fn ack_timeout(&self) -> Duration {
        Duration::from_secs(u64::try_from(self.ack_timeout_secs).unwrap_or(0)).max(MIN_ACK_TIMEOUT)
    }

    /// Returns the maximum number of unacknowledged records. 0 delivers nothing.
    pub(super) fn max_unacked(&self) -> u64 {
        u64::try_from(self.max_unacked).unwrap_or(0)
    }

    /// Converts the definition to its protobuf message, with the given stream name.
    pub fn to_wire(&self, stream_name: &str) -> Subscription {
        Subscription {
            subscription_id: self.id.clone(),
            stream_name: stream_name.to_owned(),
            ack_timeout_seconds: self.ack_timeout_secs,
            max_unacked_records: self.max_unacked,
            offset: self.offset,
            creation_time: Some(prost_types::Timestamp {
                seconds: i64::try_from(self.created_ms / 1000).unwrap_or(i64::MAX),
                nanos: i32::try_from(self.created_ms % 1000).unwrap_or(0) * 1_000_000,
            }),
        }
    }

    pub(super) fn encode(&self) -> Result<Bytes> {
        serde_json::to_vec(self).map(Bytes::from).map_err(|error| {
            ServerError::plain(Code::Internal, format!("cannot write subscription {:?}: {error}", self.id))
        })
    }

    /// Encodes the acknowledgements after the checkpoints as metadata entries.
    pub(super) fn encode_acknowledged(
        &self,
        acked: &[(ShardId, AckedAhead)],
    ) -> Result<Vec<(String, Bytes)>> {
        let prefix = self.acknowledged();
        let encode = |(shard, acked): &(ShardId, AckedAhead)| {
            let text = serde_json::to_vec(acked).map_err(|error| {
                ServerError::plain(Code::Internal, format!("acknowledgements cannot be written: {error}"))
            })?;
            Ok((format!("{prefix}{shard}"), text.into()))
        };
        acked.iter().map(encode).collect()
    }

    pub(super) fn decode(key: &str, value: &[u8]) -> Result<Self> {
        serde_json::from_slice(value)
            .map_err(|error| ServerError::plain(Code::DataLoss, format!("cannot read {key:?}: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn definitions_survive_storage() {
        let definition = Definition {
            id: "s".into(),
            incarnation: u64::MAX,
            stream: StreamId(7),
            stream_name: "t".into(),
            ack_timeout_secs: -1,
            max_unacked: i32::MAX,
            offset: 1,
            created_ms: 5,
            start: BTreeMap::from([(u64::MAX >> 1, 1_000_000_000_000_000_001)]),
            policy: Policy { redeliver_on_disconnect: true, ..Policy::default() },
        };
        assert_eq!(Definition::decode("k", &definition.encode().unwrap()).unwrap(), definition);
        let mut before_policies: serde_json::Value = serde_json::to_value(&definition).unwrap();
        before_policies.as_object_mut().unwrap().remove("policy").unwrap();
        let text = before_policies.to_string();
        assert_eq!(Definition::decode("k", text.as_bytes()).unwrap().policy, Policy::default());
        assert_eq!(definition.ack_timeout(), MIN_ACK_TIMEOUT);
        let key = format!("{}42", definition.checkpoints());
        assert_eq!(Definition::parse_checkpoint(&key), Some((u64::MAX, 42)));
        assert_eq!(Definition::parse_checkpoint("checkpoint/x/1"), None);
    }
}
