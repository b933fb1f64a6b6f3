//! The saved state: a position in the log, and the snapshot of each table.

use super::{publication::Publication, shape::Shape, table::Table, tally::Tally};
use crate::{catalog::StreamName, lineage::Lineage, parts::Bookmark, state::State};
use hstream_airbyte::failure::{Failure, Result};
use pg_walstream::Lsn;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[derive(Debug, Clone)]
pub struct Progress {
    pub position: Position,
    pub tables: BTreeMap<StreamName, TableProgress>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Position {
    /// All transactions that committed before this have been emitted.
    pub lsn: LsnText,
    /// The identifier of the database cluster, which its standbys share.
    pub system: String,
    pub timeline: u32,
    pub slot: String,
    pub publication: String,
    pub publication_oid: u32,
    /// See `Config::own_name`.
    pub own_name: String,
}

/// Release 0.7 has only `identity` and `since`. The default is a table that needs a snapshot.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct TableProgress {
    #[serde(flatten)]
    pub identity: TableIdentity,
    /// The snapshot has the transactions that committed before this. `None` while a snapshot is due.
    pub since: Option<LsnText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished: Option<Unfinished>,
    /// The table when it was last reviewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<Shape>,
    /// The migrations since the snapshot that have left copies wrong.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// Whether release 0.7 has run since the snapshot. It drops `changes`, so only the runtime knows the table's
    /// condition.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_inherited: bool,
    /// The ids and names of renamed and dropped columns, until the log has passed their migration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_columns: Vec<(u32, String)>,
    /// The ids of new columns, for the same time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub added_columns: Vec<u32>,
    #[serde(default, skip_serializing_if = "Lineage::is_empty")]
    pub lineage: Lineage,
    /// A transaction that has emptied all partitions, until the log shows its `TRUNCATE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited_truncation: Option<u32>,
    /// The counts of rows that the log has not reached yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tallies: Vec<Tally>,
    /// The columns that have had a value without an exact JSON form, in the snapshot or since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inexact_columns: Vec<String>,
}

/// A snapshot of which the stream has the first parts.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Unfinished {
    /// The position of the newest part. The changes from there on keep the copied rows current.
    pub since: LsnText,
    pub bookmark: Bookmark,
}

impl TableProgress {
    /// Returns the position from which the stream needs the table's changes.
    pub fn follows_from(&self) -> Option<Lsn> {
        Some(self.since.or(self.unfinished.as_ref().map(|unfinished| unfinished.since))?.0)
    }

    pub fn new(identity: TableIdentity, since: Option<LsnText>) -> TableProgress {
        TableProgress { identity, since, ..TableProgress::default() }
    }
}

/// If any of this changes, the log no longer continues the table's earlier records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableIdentity {
    pub oid: u32,
    key: Vec<String>,
    is_published: bool,
    publication_entry: Option<u32>,
}

impl TableIdentity {
    pub fn of(table: &Table, publication: &Publication) -> TableIdentity {
        TableIdentity {
            oid: table.oid,
            key: table.key_columns().to_vec(),
            is_published: publication.includes(table),
            publication_entry: publication.entry(table),
        }
    }

    /// Returns whether the log would continue a snapshot.
    pub fn is_usable(&self) -> bool {
        self.is_published && !self.key.is_empty()
    }

    /// Completes the phrase "the table …", if `now` differs.
    pub fn change(&self, now: &TableIdentity) -> Option<&'static str> {
        if self.oid != now.oid {
            Some("was replaced by another table")
        } else if self.key != now.key {
            Some("has a new key")
        } else {
            (self != now).then_some("was changed in the publication")
        }
    }
}

/// A position that is saved as PostgreSQL prints it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct LsnText(pub Lsn);

impl From<LsnText> for String {
    fn from(lsn: LsnText) -> String {
        lsn.0.to_string()
    }
}

impl TryFrom<String> for LsnText {
    type Error = String;

    fn try_from(text: String) -> std::result::Result<LsnText, String> {
        text.parse().map(LsnText).map_err(|_| format!("{text:?} is not a position in the log"))
    }
}

impl Progress {
    /// Returns `None` before the first state, and after a reset.
    pub fn of(state: &State) -> Result<Option<Progress>> {
        if state.shared.is_null() || state.shared == json!({}) {
            return Ok(None);
        }
        let tables = state.streams.iter().map(|(name, table)| Ok((name.clone(), parse(table)?)));
        Ok(Some(Progress { position: parse(&state.shared)?, tables: tables.collect::<Result<_>>()? }))
    }

    /// Returns the position of a table's snapshot.
    pub fn since(&self, stream: &StreamName) -> Option<Lsn> {
        self.tables.get(stream)?.follows_from()
    }
}

fn parse<T: for<'a> Deserialize<'a>>(value: &Value) -> Result<T> {
    T::deserialize(value).map_err(|error| {
        Failure::config(format!(
            "the saved state is not that of a PostgreSQL source ({error}); create the connector again"
        ))
    })
}
