//! Everything a node knows, as nodes exchange it in a push/pull.
//!
//! Descriptions stand here one behind the other, so that none of them can grow. What later releases say at the end of theirs
//! follows as a list of its own, which is left out while it is empty: the first release refuses records with anything at their
//! end. What comes behind that list is of a later release and passed over.

use super::identity::Identity;
use super::node_metadata::NodeMetadata;
use serde::{Deserialize, Serialize};

/// Longest records in bytes that are read: room for as many members as there may be, all with the longest description.
pub const MAX_RECORDS: usize = 1024 * 1024;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Records {
    /// Who tells.
    pub from: Identity,
    pub incarnation: foca::Incarnation,
    /// All others it knows, dead ones included.
    pub members: Vec<foca::Member<Identity>>,
    pub metadata: Vec<NodeMetadata>,
}

/// The end of one description: its place among the descriptions, and the bytes.
type MetadataExtension<B> = (u32, B);

impl Records {
    pub fn encode(&self) -> Vec<u8> {
        // A vector grows; nothing else can fail.
        let mut bytes = postcard::to_stdvec(self).unwrap_or_default();
        let more = (0..).zip(&self.metadata).filter(|(_, description)| !description.more.is_empty());
        let more: Vec<MetadataExtension<&[u8]>> =
            more.map(|(place, description)| (place, &*description.more)).collect();
        if !more.is_empty() {
            bytes.extend(postcard::to_stdvec(&more).unwrap_or_default());
        }
        bytes
    }

    /// Nothing if they cannot be read.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() > MAX_RECORDS {
            return None;
        }
        let (mut records, rest): (Records, _) = postcard::take_from_bytes(bytes).ok()?;
        if !rest.is_empty() {
            let (more, _): (Vec<MetadataExtension<Vec<u8>>>, _) = postcard::take_from_bytes(rest).ok()?;
            for (place, more) in more {
                records.metadata.get_mut(usize::try_from(place).ok()?)?.more = more;
            }
        }
        Some(records)
    }

    /// How many nodes the teller thinks are there, itself included.
    pub fn active(&self) -> usize {
        self.members.iter().filter(|member| member.state() != foca::State::Down).count() + 1
    }
}
