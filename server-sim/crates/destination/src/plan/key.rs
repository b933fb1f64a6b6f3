//! Chooses the key that identifies a row.

use super::mapping::{Identity, Plan};
use crate::catalog::RECORD_ID;
use hstream_airbyte::failure::{Failure, Result};

/// The outcome of a record's request for another key.
pub(super) enum KeyChange {
    /// The plan has the new key, and must choose its identity again.
    Adopted,
    /// The table has another key.
    Conflicts,
}

impl Plan {
    /// Chooses the identity for the mapped columns. Returns the columns of a unique key that the caller must create.
    ///
    /// # Errors
    /// The table lacks the stream's key.
    pub fn identify(&mut self) -> Result<Option<Vec<String>>> {
        self.identity = self.choose()?;
        let names = self.key_names();
        let is_missing = !names.is_empty() && !self.is_unique(&names);
        self.awaits_key = is_missing && self.identity.is_key() && self.may_replace_key();
        if !is_missing || self.awaits_key {
            return Ok(None);
        }
        if self.policy.may_alter && self.constraints.partition.iter().all(|name| names.contains(name)) {
            self.constraints.unique.push(names.clone());
            return Ok(Some(names));
        }
        if !self.identity.is_key() {
            self.identity = Identity::None;
            return Ok(None);
        }
        let other = match &self.constraints.primary[..] {
            [] => String::new(),
            primary => {
                format!(
                    " in place of the current key, or set \"primary_key\" to the fields of its primary key ({})",
                    primary.join(", ")
                )
            }
        };
        Err(Failure::config(format!(
            "the key of the records is ({}), but the table {} has no primary key or unique index on exactly these columns; \
             create one that is neither partial nor deferrable{other}",
            names.join(", "),
            self.table
        )))
    }

    /// The names of the identity's columns.
    pub fn key_names(&self) -> Vec<String> {
        self.identity.columns().iter().map(|column| self.columns.names()[*column].clone()).collect()
    }

    fn is_unique(&self, names: &[String]) -> bool {
        self.constraints.unique.iter().any(|key| is_same(key, names))
    }

    /// Whether an empty table can take another key.
    pub fn may_replace_key(&self) -> bool {
        self.is_own() && !self.constraints.primary.is_empty()
    }

    /// Whether the table still has another primary key than the stream.
    pub fn awaits_key(&self) -> bool {
        self.awaits_key
    }

    /// Whether the identity has exactly these columns.
    pub fn has_key(&self, names: &[String]) -> bool {
        is_same(names, &self.key_names())
    }

    /// Whether each row of a snapshot replaces its earlier version. With a cursor, the earlier one could win.
    pub fn can_replace_by_key(&self) -> bool {
        self.identity.is_key() && self.identity.cursor().is_none() && !self.awaits_key
    }

    /// Lets the next record ask for its key again, because all rows are being replaced.
    pub fn forget_requested_key(&mut self) {
        self.requested_key = None;
    }

    /// Notes the key that a record asks for. Returns `None` if the identity stays as it is.
    pub(super) fn request_key(&mut self, key: Vec<String>) -> Option<KeyChange> {
        self.requested_key = Some(key.clone());
        if key.is_empty() || (is_same(&key, &self.key) && !self.awaits_key) {
            return None;
        }
        let name = |field: &String| Some(self.columns.names()[self.columns.of_field(field)?].clone());
        let names: Option<Vec<String>> = key.iter().map(name).collect();
        if self.identity.is_key() && !names.is_some_and(|names| self.is_unique(&names)) {
            return Some(KeyChange::Conflicts);
        }
        self.key = key;
        Some(KeyChange::Adopted)
    }

    /// Handles `Step::Rekey`. Returns the columns of the previous primary key if the caller must replace it with
    /// the identity's.
    ///
    /// # Errors
    /// The table cannot take the key, and its own key would merge or duplicate rows.
    pub fn replace_key(&mut self, is_empty: bool) -> Result<Option<Vec<String>>> {
        let requested = self.requested_key.clone().unwrap_or_default();
        if is_empty && self.may_replace_key() {
            self.key = requested;
            self.identity = self.choose()?;
            self.awaits_key = false;
            let names = self.key_names();
            let previous = std::mem::replace(&mut self.constraints.primary, names.clone());
            self.constraints.unique.retain(|key| !is_same(key, &previous));
            self.constraints.unique.push(names);
            return Ok(Some(previous));
        }
        // The table has the newest key, so the record is older than the change, and a truncation follows.
        if !self.awaits_key && is_same(&self.key, &self.declared_key) {
            return Ok(None);
        }
        let current = if self.awaits_key { self.constraints.primary.clone() } else { self.key_names() };
        let remedy = if self.may_replace_key() {
            "delete its rows, so that the sink can change its key, and reset the sink"
        } else {
            "give it the new primary key"
        };
        Err(Failure::config(format!(
            "the key of the records is ({}), but the table {} has the key ({}); {remedy}",
            requested.join(", "),
            self.table,
            current.join(", ")
        )))
    }

    fn choose(&self) -> Result<Identity> {
        if !self.key.is_empty() {
            let column =
                |field: &String| self.columns.of_field(field).ok_or_else(|| self.lacks_key_column(field));
            let cursor = self.cursor.as_ref().and_then(|field| self.columns.of_field(field));
            return Ok(Identity::Key {
                columns: self.key.iter().map(column).collect::<Result<_>>()?,
                cursor,
            });
        }
        let mapped =
            |key: &Vec<String>| key.iter().map(|name| self.columns.of_name(name)).collect::<Option<Vec<_>>>();
        let id = self.columns.of_field(RECORD_ID);
        let has_id = |columns: &Vec<usize>| id.is_some_and(|id| columns.contains(&id));
        Ok(match mapped(&self.constraints.primary) {
            Some(columns)
                if !columns.is_empty() && !has_id(&columns) && !self.policy.follows_catalog_only =>
            {
                Identity::Key { columns, cursor: None }
            }
            _ => {
                let known =
                    self.constraints.unique.iter().filter_map(mapped).filter(has_id).min_by_key(Vec::len);
                known.or(id.map(|id| vec![id])).map_or(Identity::None, Identity::Record)
            }
        })
    }
}

/// Whether two keys have the same names, in any order.
pub fn is_same(one: &[String], other: &[String]) -> bool {
    one.len() == other.len() && one.iter().all(|name| other.contains(name))
}
