//! The stored form of `CREATE TABLES`, by which the later tables of a source get their SQL tables.

use crate::store::{Expect, MetaStore, ShardId, StoreError};
use hstream_records::commit_log::Link;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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
    pub const PREFIX: &str = hstream_connectors::internal::TABLE_SETS;

    pub fn key(&self) -> String {
        format!("{}{}/_{}", TableSet::PREFIX, self.log, self.prefix)
    }

    pub async fn store(&self, meta: &dyn MetaStore, expect: Expect) -> Result<(), StoreError> {
        meta.put(&self.key(), serde_json::json!(self).to_string().into(), expect).await.map(drop)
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
