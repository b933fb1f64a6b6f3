//! Redelivery and dead-letter settings, which extend the upstream protocol.

use crate::error::{Class, Result, ServerError};
use crate::stream::{StreamId, Streams};
use hstreamdb_proto::management::{NO_DELIVERY_LIMIT, max_deliveries_of};
use serde::{Deserialize, Serialize};

/// The redelivery rules of a subscription. The default matches the upstream server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// Whether a departed consumer's unacknowledged records are redelivered without waiting for the ack
    /// timeout.
    ///
    /// A consumer that only lost its connection may then process them at the same time as their new consumer.
    pub redeliver_on_disconnect: bool,
    /// Maximum delivery attempts before a record goes to the dead-letter stream. Without a limit, it is 0, or
    /// `u32::MAX` if there is a dead-letter stream.
    pub max_deliveries: u32,
    /// The dead-letter stream. Set if and only if `max_deliveries` is not 0.
    pub dead_letter: Option<DeadLetter>,
}

/// A reference to a dead-letter stream. It is resolved by id, or by name if the stream was re-created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    /// The stream id.
    pub stream: StreamId,
    /// The stream's name when it was configured.
    pub name: String,
}

/// A partial update of a [`Policy`]. Fields that are `None` stay unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PolicyChange {
    /// See [`Policy::redeliver_on_disconnect`].
    pub redeliver_on_disconnect: Option<bool>,
    /// See [`Policy::max_deliveries`]. 0 removes the limit, and also the dead-letter stream unless the change names
    /// one.
    pub max_deliveries: Option<u32>,
    /// Name of the dead-letter stream.
    pub dead_letter_stream: Option<String>,
}

impl Policy {
    /// Returns the delivery limit as users give and see it: 0 if there is none.
    pub fn delivery_limit(&self) -> u32 {
        max_deliveries_of(self.max_deliveries)
    }

    /// Applies a change for a subscription of the stream `source`.
    ///
    /// # Errors
    /// Returns [`Class::InvalidRequest`] if there is a limit and no dead-letter stream, or if
    /// the dead-letter stream is `source`. Returns [`Class::StreamNotFound`] if it does not exist.
    pub(super) fn changed(
        &self,
        change: PolicyChange,
        source: StreamId,
        streams: &Streams,
    ) -> Result<Policy> {
        let mut policy = self.clone();
        if let Some(redeliver) = change.redeliver_on_disconnect {
            policy.redeliver_on_disconnect = redeliver;
        }
        if let Some(limit) = change.max_deliveries {
            policy.max_deliveries = limit;
            if limit == 0 && change.dead_letter_stream.is_none() {
                policy.dead_letter = None;
            }
        }
        if let Some(name) = change.dead_letter_stream {
            let stream = streams
                .by_name(&name)
                .ok_or_else(|| ServerError::new(Class::StreamNotFound, name.clone()))?;
            if stream.id == source {
                return Err(refused("a stream cannot be the dead-letter stream of its own subscription"));
            }
            policy.dead_letter = Some(DeadLetter { stream: stream.id, name });
        }
        match (policy.max_deliveries, &policy.dead_letter) {
            (0, Some(_)) => Ok(Policy { max_deliveries: NO_DELIVERY_LIMIT, ..policy }),
            (1.., None) => {
                Err(refused("a maximum of deliveries needs a dead-letter stream: records are never dropped"))
            }
            _ => Ok(policy),
        }
    }
}

fn refused(text: &str) -> ServerError {
    ServerError::new(Class::InvalidRequest, text)
}
