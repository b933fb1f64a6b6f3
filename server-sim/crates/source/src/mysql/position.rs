//! A point between two transactions of the binlog.

use super::gtid::{Gtid, Gtids};
use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// A file ends after the transaction that takes it beyond 1 GiB. These bits hold 256 GiB.
const OFFSET_BITS: u32 = 38;

/// A place in the binlog files of one server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    pub file: Arc<str>,
    pub offset: u64,
}

impl Location {
    /// Returns the first event of a file.
    pub fn start_of(file: &str) -> Location {
        Location { file: file.into(), offset: 4 }
    }

    pub fn file_number(&self) -> u64 {
        self.file.rsplit('.').next().and_then(|number| number.parse().ok()).unwrap_or(0)
    }

    /// Returns the position for the runtime, which increases along the log.
    pub fn number(&self) -> u64 {
        self.file_number() << OFFSET_BITS | self.offset
    }

    pub fn has_reached(&self, other: &Location) -> bool {
        // File numbers get a seventh digit after 999999.
        (self.file.len(), &self.file, self.offset) >= (other.file.len(), &other.file, other.offset)
    }
}

impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.file, self.offset)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The server whose files `location` refers to.
    pub server: String,
    pub location: Location,
    /// The Unix time at which the file was created. It tells the file from a later one with the same name.
    pub created: Option<u32>,
    /// They are valid on every server with the same data. MySQL has none unless `gtid_mode` is `ON`.
    pub gtids: Option<Gtids>,
}

impl Position {
    /// Returns whether a transaction that ends at `end` in the log of `server` is before this position.
    pub fn is_after(&self, server: &str, end: &Location, gtid: Option<&Gtid>) -> bool {
        match &self.gtids {
            // MariaDB's numbers may go back unless gtid_strict_mode is on, so its files are the better order.
            Some(Gtids::Mariadb(_)) if self.server == server => self.location.has_reached(end),
            Some(gtids) => gtid.is_some_and(|gtid| gtids.contains(gtid)),
            None => self.location.has_reached(end),
        }
    }

    /// Returns whether all transactions before `other` are before this position, too.
    pub fn includes(&self, other: &Position) -> bool {
        let by_location = self.server == other.server && self.location.has_reached(&other.location);
        match (&self.gtids, &other.gtids) {
            (Some(own @ Gtids::Mariadb(_)), Some(others)) if self.server == other.server => {
                by_location || own == others
            }
            (Some(own), Some(others)) => own.includes(others),
            (None, Some(_)) => false,
            (_, None) => by_location,
        }
    }
}
