//! Node metadata, disseminated by gossip. The newest version wins.
//!
//! A cluster may run two releases at once. A later release may append fields, and this release preserves and forwards
//! those bytes. The existing fields and the values of [`Phase`] must never change.

use crate::listener::Advertised;
use crate::{Member, NodeId, Phase};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum size of encoded node metadata, enough for about fifteen listeners. It must fit into a packet with three
/// identities.
pub const MAX_NODE_METADATA_BYTES: usize = 900;
/// Maximum number of metadata entries for unknown runs, which are kept until the next sweep.
const MAX_UNKNOWN_RUNS: usize = 64;

/// The metadata that one run of a node publishes about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeMetadata {
    /// The node's id.
    pub id: NodeId,
    /// The generation of the run.
    pub generation: u64,
    /// Version of the metadata within the run.
    pub counter: u32,
    /// The node's phase.
    pub phase: Phase,
    /// Whether the node has left cleanly.
    pub left: bool,
    /// The addresses advertised to clients.
    pub advertised: Advertised,
    /// The server version.
    pub version: String,
    /// The commit that the server was built from; empty if unknown.
    pub commit: String,
    /// Trailing bytes from a later release, preserved unchanged.
    #[serde(skip)]
    pub more: Vec<u8>,
}

/// The error for node metadata that does not fit into a packet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the metadata of this node takes {size} bytes, more than the {MAX_NODE_METADATA_BYTES} that fit into a packet; \
     use fewer or shorter advertised listeners"
)]
pub struct NodeMetadataTooLong {
    /// Its length in bytes.
    pub size: usize,
}

/// A node id and a generation.
pub(super) type Run = (NodeId, u64);

impl NodeMetadata {
    pub(super) fn of(member: &Member) -> Self {
        NodeMetadata {
            id: member.id,
            generation: member.generation,
            counter: 0,
            phase: member.phase,
            left: false,
            advertised: member.advertised.clone(),
            version: member.version.clone(),
            commit: member.commit.clone(),
            more: Vec::new(),
        }
    }

    pub(super) fn run(&self) -> Run {
        (self.id, self.generation)
    }

    /// Encodes the metadata for the wire.
    ///
    /// # Errors
    /// [`NodeMetadataTooLong`].
    pub(super) fn encode(&self) -> Result<Vec<u8>, NodeMetadataTooLong> {
        // Serialising into a vector cannot fail.
        let mut bytes = postcard::to_stdvec(self).map_err(|_| NodeMetadataTooLong { size: usize::MAX })?;
        bytes.extend(&self.more);
        if bytes.len() <= MAX_NODE_METADATA_BYTES {
            Ok(bytes)
        } else {
            Err(NodeMetadataTooLong { size: bytes.len() })
        }
    }

    /// Decodes metadata from the wire.
    ///
    /// # Errors
    /// [`InvalidMetadata`] if the bytes are malformed or too long.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, InvalidMetadata> {
        if bytes.len() > MAX_NODE_METADATA_BYTES {
            return Err(InvalidMetadata);
        }
        let (description, more) =
            postcard::take_from_bytes::<NodeMetadata>(bytes).map_err(|_| InvalidMetadata)?;
        Ok(NodeMetadata { more: more.to_vec(), ..description })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("invalid node metadata")]
pub(super) struct InvalidMetadata;

/// The newest metadata of every known run.
#[derive(Debug, Default)]
pub(super) struct MetadataTable {
    me: Option<Run>,
    known: BTreeSet<Run>,
    of_runs: BTreeMap<Run, NodeMetadata>,
    changed: bool,
    /// Runs that announced a leave since the last `take_leaving`.
    leaving: Vec<Run>,
}

impl MetadataTable {
    pub fn get(&self, run: Run) -> Option<&NodeMetadata> {
        self.of_runs.get(&run)
    }

    /// Sets this node's own metadata, which updates from other nodes never overwrite.
    pub fn set_me(&mut self, description: NodeMetadata) {
        if let Some(before) = self.me.replace(description.run()) {
            self.of_runs.remove(&before);
        }
        self.known.insert(description.run());
        self.of_runs.insert(description.run(), description);
        self.changed = true;
    }

    /// Registers a run as a member. Its metadata may already have arrived.
    pub fn expect(&mut self, run: Run) {
        self.known.insert(run);
    }

    /// Drops the metadata of all runs except `runs` and this node.
    pub fn retain(&mut self, runs: impl Iterator<Item = Run>) {
        self.known = runs.chain(self.me).collect();
        let known = &self.known;
        self.of_runs.retain(|run, _| known.contains(run));
    }

    /// Stores the metadata if it is new, and returns whether it was.
    pub fn take(&mut self, description: NodeMetadata) -> bool {
        let run = description.run();
        if self.me == Some(run) {
            return false;
        }
        let news = match self.of_runs.get(&run) {
            Some(known) => description.counter > known.counter,
            None => self.known.contains(&run) || self.of_runs.len() < self.known.len() + MAX_UNKNOWN_RUNS,
        };
        if news {
            if description.left {
                self.leaving.push(run);
            }
            self.of_runs.insert(run, description);
            self.changed = true;
        }
        news
    }

    /// Whether something changed since the last call.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Takes the runs that announced a leave since the last call.
    pub fn take_leaving(&mut self) -> Vec<Run> {
        std::mem::take(&mut self.leaving)
    }

    pub fn iter(&self) -> impl Iterator<Item = &NodeMetadata> {
        self.of_runs.values()
    }
}

/// The metadata table, shared by foca's broadcast handler and the membership. Both run in one task, so the lock is
/// uncontended.
#[derive(Debug, Clone, Default)]
pub(super) struct SharedMetadata(Arc<Mutex<MetadataTable>>);

impl SharedMetadata {
    pub fn lock(&self) -> MutexGuard<'_, MetadataTable> {
        self.0.lock()
    }
}

/// The broadcast key, which determines which update supersedes which.
#[derive(Debug)]
pub(super) struct Key {
    run: Run,
    counter: u32,
}

impl foca::Invalidates for Key {
    fn invalidates(&self, other: &Self) -> bool {
        self.run == other.run && self.counter >= other.counter
    }
}

impl<T> foca::BroadcastHandler<T> for SharedMetadata {
    type Key = Key;
    type Error = InvalidMetadata;

    /// An item without a sender is a broadcast that this node starts.
    fn receive_item(&mut self, data: &[u8], sender: Option<&T>) -> Result<Option<Key>, InvalidMetadata> {
        let description = NodeMetadata::decode(data)?;
        let key = Key { run: description.run(), counter: description.counter };
        let spread = sender.is_none() || self.lock().take(description);
        Ok(spread.then_some(key))
    }
}
