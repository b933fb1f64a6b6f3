//! The state of the mapping from a stream to its table.

use crate::{columns::Columns, policy::Policy};

/// The key by which a row replaces another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Identity {
    None,
    /// A key that contains the record id, so that only a redelivery replaces a row.
    Record(Vec<usize>),
    Key {
        columns: Vec<usize>,
        cursor: Option<usize>,
    },
}

impl Identity {
    /// Returns the columns of the unique key.
    pub fn columns(&self) -> &[usize] {
        match self {
            Identity::None => &[],
            Identity::Record(columns) | Identity::Key { columns, .. } => columns,
        }
    }

    pub fn cursor(&self) -> Option<usize> {
        if let Identity::Key { cursor, .. } = self { *cursor } else { None }
    }

    pub fn is_key(&self) -> bool {
        matches!(self, Identity::Key { .. })
    }
}

/// The constraints of a table, by the names of their columns.
#[derive(Debug, Default)]
pub struct Constraints {
    pub primary: Vec<String>,
    /// The unique keys that an upsert can use, including the primary key.
    pub unique: Vec<Vec<String>>,
    /// The columns that every unique key must contain.
    pub partition: Vec<String>,
    pub with_default: Vec<String>,
    /// NOT NULL columns without a default.
    pub required: Vec<String>,
}

/// The mapping of one stream to its table.
pub struct Plan {
    pub columns: Columns,
    pub identity: Identity,
    pub constraints: Constraints,
    pub policy: Policy,
    /// Whether a snapshot is replacing rows by their keys. It lasts until the commit after the snapshot's end.
    pub is_replacing: bool,
    /// The table's name, for messages.
    pub(super) table: String,
    /// The fields of the key that the stream asks for. If there are none, the table decides.
    pub(super) key: Vec<String>,
    /// The key in the catalog.
    pub(super) declared_key: Vec<String>,
    /// Whether the `key` object of each wrapped record names the key.
    pub(super) records_name_key: bool,
    /// The key that the last record asked for. `None` at the start and after a truncation.
    pub(super) requested_key: Option<Vec<String>>,
    /// Whether the table must get a new primary key before `identity` can be used.
    pub(super) awaits_key: bool,
    pub(super) documents: Vec<String>,
    pub(super) captured: Vec<String>,
    pub(super) cursor: Option<String>,
    pub(super) is_wrapped: bool,
    /// Whether the stream declares the field that marks changes.
    pub(super) has_changes: bool,
    pub(super) knows_fields: bool,
}

impl Plan {
    /// Whether an upsert gives a column its default, as a deletion and an insertion would. A unique column keeps its
    /// value, because other rows may refer to it.
    pub fn resets(&self, column: &str) -> bool {
        let Constraints { primary, unique, .. } = &self.constraints;
        self.is_replacing
            && !self.policy.is_mirror
            && self.columns.of_name(column).is_none()
            && !unique.iter().flatten().chain(primary).any(|name| name == column)
    }

    /// Whether the table is one that an included sink has created and may change.
    pub(super) fn is_own(&self) -> bool {
        self.policy.may_alter && !self.policy.is_standalone
    }
}
