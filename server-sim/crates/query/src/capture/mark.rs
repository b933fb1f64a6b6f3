//! The place of a table in the commit log of its source.

use super::Uncommitted;
use crate::frozen_texts::FULL;
use crate::notice::Notice;
use crate::state_table::{KeyKind, StateTable};
use bytes::Bytes;
use hstream_store::{Lsn, ShardId};
use prost::Message as _;

const PARTIAL: &str = "it has only a part of a transaction of its source";

/// A table's last entry. The journal has it under [`Mark::KEY`], once a source has written the table's stream.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Mark {
    /// The shard of the commit log, or 0.
    #[prost(uint64, tag = "1")]
    pub log: ShardId,
    /// The LSN of the entry, or 0 before the first.
    #[prost(uint64, tag = "2")]
    pub lsn: Lsn,
    /// The time of the entry. All its changes have this time in the change logs of all tables.
    #[prost(uint64, tag = "3")]
    pub time_ms: u64,
    /// Whether further batches of the entry follow.
    #[prost(bool, tag = "4")]
    pub is_open: bool,
    #[prost(message, repeated, tag = "5")]
    pub notices: Vec<Notice>,
    #[prost(message, optional, tag = "6")]
    pub uncommitted: Option<Uncommitted>,
}

impl Mark {
    pub const KEY: Bytes = Bytes::from_static(&[KeyKind::Table as u8, b'm']);

    pub fn of(table: &StateTable) -> Mark {
        table.get(&Mark::KEY).and_then(|stored| Mark::decode(&stored[..]).ok()).unwrap_or_default()
    }

    /// Returns the mark of a table that is no longer at the end of an entry, and does not wait for one.
    pub fn partial(&self) -> Mark {
        self.with_notice(PARTIAL)
    }

    /// Returns the mark of a table that applies deletions ahead of their entries.
    pub fn full(&self) -> Mark {
        self.with_notice(FULL)
    }

    pub(super) fn is_full(&self) -> bool {
        self.has_notice(FULL)
    }

    pub(super) fn has_notice(&self, clause: &str) -> bool {
        self.notices.iter().any(|notice| notice.clause == clause)
    }

    pub(super) fn with_notice(&self, clause: &str) -> Mark {
        let mut mark = Mark { is_open: false, uncommitted: None, ..self.clone() };
        let notice = Notice::catching_up(clause);
        if !mark.notices.contains(&notice) {
            mark.notices.push(notice);
        }
        mark
    }
}
