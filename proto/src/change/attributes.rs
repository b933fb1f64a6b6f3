//! The attributes that a capture source gives its records.

use super::Position;
use crate::structure::wire::{self, Field};

/// The names of the attributes.
pub mod attribute {
    /// An [`Operation`](super::Operation).
    pub const OPERATION: &str = "cdc_op";
    /// A [`Position`](super::Position).
    pub const POSITION: &str = "cdc_position";
    /// The database's id of the transaction.
    pub const TRANSACTION: &str = "cdc_transaction";
    /// The commit time in RFC 3339, in UTC and with microseconds.
    pub const COMMIT_TIME: &str = "cdc_commit_time";
    /// The row before the change, as JSON.
    pub const OLD_ROW: &str = "cdc_old";
    /// A [`SnapshotMark`](super::SnapshotMark).
    pub const SNAPSHOT: &str = "cdc_snapshot";
}

// Field numbers of record.proto.
const RECORD_HEADER: u64 = 1;
const HEADER_ATTRIBUTES: u64 = 2;

/// The event in the database that a record describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// The row was read by a snapshot.
    Snapshot,
    /// The row was inserted.
    Insert,
    /// The row was updated.
    Update,
    /// The row was deleted.
    Delete,
    /// The table was truncated, or a snapshot begins.
    Truncate,
}

impl Operation {
    /// Returns the value of the attribute.
    pub fn name(self) -> &'static str {
        match self {
            Self::Snapshot => "snapshot",
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::Truncate => "truncate",
        }
    }

    /// Parses the value of the attribute.
    pub fn parse(name: &[u8]) -> Option<Self> {
        let all = [Self::Snapshot, Self::Insert, Self::Update, Self::Delete, Self::Truncate];
        all.into_iter().find(|known| known.name().as_bytes() == name)
    }
}

/// Marks the records at which a snapshot begins and ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotMark {
    /// The truncate record before the rows. Readers defer its deletion until the end of the snapshot.
    Begin,
    /// The first row of a snapshot without a truncate record.
    First,
    /// The last row.
    Last,
    /// The only record: a row, or the truncate record of an empty table.
    Only,
}

impl SnapshotMark {
    /// Returns the value of the attribute.
    pub fn name(self) -> &'static str {
        match self {
            Self::Begin => "begin",
            Self::First => "first",
            Self::Last => "last",
            Self::Only => "only",
        }
    }

    /// Parses the value of the attribute.
    pub fn parse(name: &[u8]) -> Option<Self> {
        [Self::Begin, Self::First, Self::Last, Self::Only]
            .into_iter()
            .find(|known| known.name().as_bytes() == name)
    }

    /// Returns whether the snapshot begins before this record.
    pub fn begins(self) -> bool {
        self != Self::Last
    }

    /// Returns whether the snapshot ends after this record.
    pub fn ends(self) -> bool {
        matches!(self, Self::Last | Self::Only)
    }
}

/// The capture attributes of a record. A malformed attribute counts as absent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attributes<'a> {
    /// See [`attribute::OPERATION`].
    pub operation: Option<Operation>,
    /// See [`attribute::POSITION`].
    pub position: Option<Position>,
    /// See [`attribute::SNAPSHOT`].
    pub snapshot: Option<SnapshotMark>,
    /// See [`attribute::TRANSACTION`].
    pub transaction: Option<&'a str>,
    /// See [`attribute::COMMIT_TIME`].
    pub commit_time: Option<&'a str>,
    /// See [`attribute::OLD_ROW`].
    pub old_row: Option<&'a str>,
}

impl<'a> Attributes<'a> {
    /// Reads the capture attributes of an encoded `HStreamRecord`, without copying.
    pub fn of(record: &'a [u8]) -> Attributes<'a> {
        let mut found = Attributes::default();
        let text = |value| std::str::from_utf8(value).ok();
        for (name, value) in Attributes::all(record) {
            let is = |known: &str| known.as_bytes() == name;
            if is(attribute::OPERATION) {
                found.operation = Operation::parse(value);
            } else if is(attribute::POSITION) {
                found.position = Position::parse(value);
            } else if is(attribute::SNAPSHOT) {
                found.snapshot = SnapshotMark::parse(value);
            } else if is(attribute::TRANSACTION) {
                found.transaction = text(value);
            } else if is(attribute::COMMIT_TIME) {
                found.commit_time = text(value);
            } else if is(attribute::OLD_ROW) {
                found.old_row = text(value);
            }
        }
        found
    }

    /// Returns the value of one attribute of an encoded `HStreamRecord`.
    pub fn find(record: &'a [u8], name: &str) -> Option<&'a [u8]> {
        Attributes::all(record).find(|(found, _)| *found == name.as_bytes()).map(|(_, value)| value)
    }

    /// Returns the name and value of every attribute of an encoded `HStreamRecord`.
    pub fn all(record: &'a [u8]) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let header = messages(record, RECORD_HEADER).next().unwrap_or_default();
        messages(header, HEADER_ATTRIBUTES).filter_map(wire::entry)
    }
}

/// Returns the length-delimited fields with this number, up to the first malformed field.
fn messages(mut rest: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || wire::field(&mut rest)).filter_map(move |field| match field {
        (found, Field::Bytes(bytes)) if found == number => Some(bytes),
        _ => None,
    })
}
