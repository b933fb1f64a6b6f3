//! Adds and removes the hidden shards of redrives while consumers are attached.

use super::State;
use crate::subscription::shard::Shard;
use hstream_store::{FIRST_LSN, Lsn, ShardId};

impl State {
    /// Delivers a shard that ends at `tail`, from its beginning. Does nothing if the shard is known.
    pub(in crate::subscription) fn add_temporary_shard(&mut self, id: ShardId, tail: Lsn) {
        if self.shards.contains_key(&id) {
            return;
        }
        self.shards.insert(id, Shard::new(FIRST_LSN - 1, None));
        let moved = self.assignment.add(id);
        self.reassigned(moved);
        self.tail(id, tail);
    }

    /// Removes a shard, and gives its consumer a fair share of the others.
    pub(in crate::subscription) fn remove_temporary_shard(&mut self, id: ShardId) {
        let owner = self.assignment.owner(id);
        self.remove_shard(id);
        if let Some(owner) = owner {
            let moved = self.assignment.attach(owner);
            self.reassigned(moved);
        }
    }
}
