//! Stores the selected tables that have no stream, so that copies can report them.

use super::Capture;
use crate::airbyte::StreamName;
use crate::run::Failure;
use hstream_records::commit_log::{SourceLog, Uncaptured};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// The list is one metadata value.
const MAX_TABLES: usize = 400;
const MAX_REASON_BYTES: usize = 500;

#[derive(Debug, Default)]
pub(super) struct UncapturedTables {
    /// The reason for each table, and whether this run has reported it.
    tables: BTreeMap<StreamName, (String, bool)>,
    /// Whether there may be tables that only an earlier run has reported.
    pub has_inherited: bool,
    /// For the next entry of the commit log.
    pub hash: u64,
}

impl UncapturedTables {
    /// The list of the last run stays until this one has examined the database, so that copies never look complete.
    pub fn inherit(stored: Vec<Uncaptured>) -> UncapturedTables {
        let has_inherited = !stored.is_empty();
        let hash = hash_of(&stored);
        let entry =
            |Uncaptured { namespace, name, reason }| (StreamName { namespace, name }, (reason, false));
        UncapturedTables { tables: stored.into_iter().map(entry).collect(), has_inherited, hash }
    }

    pub fn add(&mut self, name: StreamName, mut reason: String) {
        if self.tables.len() < MAX_TABLES || self.tables.contains_key(&name) {
            reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
            self.tables.insert(name, (reason, true));
        }
    }

    pub fn remove(&mut self, name: &StreamName) {
        self.tables.remove(name);
    }

    pub fn remove_inherited(&mut self) {
        self.tables.retain(|_, (_, is_reported)| *is_reported);
        self.has_inherited = false;
    }

    fn list(&self) -> Vec<Uncaptured> {
        let all = self.tables.clone().into_iter();
        all.map(|(StreamName { namespace, name }, (reason, _))| Uncaptured { namespace, name, reason })
            .collect()
    }
}

fn hash_of(tables: &[Uncaptured]) -> u64 {
    if tables.is_empty() { 0 } else { xxh3_64(&serde_json::to_vec(tables).unwrap_or_default()).max(1) }
}

impl Capture<'_> {
    /// Stores the list if it has changed, and requests an entry that says so.
    pub(super) async fn store_uncaptured(&mut self) -> Result<(), Failure> {
        let hash = hash_of(&self.uncaptured.list());
        if hash != self.uncaptured.hash {
            self.store_source_log().await?;
            (self.uncaptured.hash, self.is_due) = (hash, true);
        }
        Ok(())
    }

    pub(super) async fn store_source_log(&self) -> Result<(), Failure> {
        let stored = SourceLog { log: self.log.shard, uncaptured: self.uncaptured.list() };
        let value = serde_json::to_vec(&stored).unwrap_or_default();
        self.context.write(self.run, vec![(SourceLog::key(&self.run.name), value.into())]).await
    }
}
