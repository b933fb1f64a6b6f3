//! The full membership state that nodes exchange in a push/pull.
//!
//! Metadata entries are concatenated, so an entry cannot grow in place. Fields that later releases append follow in a
//! separate list. That list is omitted when empty. Any bytes after the list come from a later release and are ignored.

use super::identity::Identity;
use super::node_metadata::NodeMetadata;
use serde::{Deserialize, Serialize};

/// Maximum size of the encoded state in bytes, enough for the maximum number of members with the largest metadata.
pub const MAX_RECORDS: usize = 1024 * 1024;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Records {
    /// The sender.
    pub from: Identity,
    pub incarnation: foca::Incarnation,
    /// All other nodes that the sender knows, including dead ones.
    pub members: Vec<foca::Member<Identity>>,
    pub metadata: Vec<NodeMetadata>,
}

/// The index of a metadata entry and its trailing bytes.
type MetadataExtension<B> = (u32, B);

impl Records {
    pub fn encode(&self) -> Vec<u8> {
        // Serialising into a vector cannot fail.
        let mut bytes = postcard::to_stdvec(self).unwrap_or_default();
        let more = (0..).zip(&self.metadata).filter(|(_, description)| !description.more.is_empty());
        let more: Vec<MetadataExtension<&[u8]>> =
            more.map(|(member_key, description)| (member_key, &*description.more)).collect();
        if !more.is_empty() {
            bytes.extend(postcard::to_stdvec(&more).unwrap_or_default());
        }
        bytes
    }

    /// Returns `None` if the bytes are malformed or too long.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() > MAX_RECORDS {
            return None;
        }
        let (mut records, rest): (Records, _) = postcard::take_from_bytes(bytes).ok()?;
        if !rest.is_empty() {
            let (more, _): (Vec<MetadataExtension<Vec<u8>>>, _) = postcard::take_from_bytes(rest).ok()?;
            for (member_key, more) in more {
                records.metadata.get_mut(usize::try_from(member_key).ok()?)?.more = more;
            }
        }
        Some(records)
    }

    /// Returns the number of nodes that the sender does not consider dead, including itself.
    pub fn active(&self) -> usize {
        self.members.iter().filter(|member| member.state() != foca::State::Down).count() + 1
    }
}
