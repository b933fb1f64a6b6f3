//! The stored form of `CREATE TABLES`, by which the later tables of a source get their SQL tables.

use crate::store::{Expect, MetaStore, ShardId, StoreError, now_ms};
use hstream_records::commit_log::Link;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The background work continues a statement that has not stored its progress for this long.
const LEASE_MS: u64 = 5000;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TableSet {
    pub connector: String,
    /// The source's commit log. A connector that is created again has another.
    pub log: ShardId,
    pub prefix: String,
    pub options: TableOptions,
    /// The token whose rights create the tables; `None` if that token had all rights.
    pub maker: Option<String>,
    /// The table that was created for each stream id. It may have been dropped since.
    pub tables: BTreeMap<u64, String>,
    /// The warning for each stream id whose table could not be created. The connectors read this field and `connector`.
    pub failures: BTreeMap<u64, String>,
    /// The time at which the unfinished statement has last stored its progress, or 0.
    pub attended_ms: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TableOptions {
    /// The SQL of each option other than `HOLD_RECORDS`.
    pub written: Vec<String>,
    /// By default, a table holds its records if the token may.
    pub holds_records: Option<bool>,
}

impl TableSet {
    /// The prefix of all keys.
    pub const PREFIX: &str = hstream_connectors::TABLE_SETS;

    pub fn key(&self) -> String {
        format!("{}{}/_{}", TableSet::PREFIX, self.log, self.prefix)
    }

    pub async fn store(&self, meta: &dyn MetaStore, expect: Expect) -> Result<(), StoreError> {
        meta.put(&self.key(), serde_json::json!(self).to_string().into(), expect).await.map(drop)
    }

    /// Whether the statement still seems to create the tables itself.
    pub fn is_attended(&self) -> bool {
        now_ms().abs_diff(self.attended_ms) < LEASE_MS
    }

    /// Stores the progress of the statement, unless that was recent.
    pub async fn attend(&mut self, meta: &dyn MetaStore) -> Result<(), StoreError> {
        if now_ms().abs_diff(self.attended_ms) < LEASE_MS / 5 {
            return Ok(());
        }
        self.attended_ms = now_ms();
        self.store(meta, Expect::Any).await
    }

    /// Returns the name for one of the source's tables. Outside `public`, a name that several have includes its schema.
    pub fn name(&self, link: &Link, all: &[Link]) -> String {
        if let Some(known) = self.tables.get(&link.stream_id) {
            return known.clone();
        }
        let is_invalid = |next: char| !next.is_ascii_alphanumeric() && !matches!(next, '-' | '_');
        // The table `x y` must not take the name of a table `x_y`, which the source may gain later.
        let suffix = if link.name.contains(is_invalid) { "_" } else { "" };
        let valid = |name: &str| {
            let name = name.replace(is_invalid, "_");
            let name = format!("{}{name}{suffix}", self.prefix);
            if name.starts_with(|first: char| first.is_ascii_alphabetic()) {
                name
            } else {
                format!("t_{name}")
            }
        };
        let is_rival = |other: &Link| {
            other.name == link.name
                && other.namespace != link.namespace
                && (link.namespace.as_deref() != Some("public")
                    || self.tables.get(&other.stream_id) == Some(&valid(&link.name)))
        };
        if all.iter().any(is_rival) { valid(&link.table()) } else { valid(&link.name) }
    }
}
