//! Tracks the echoes that a table has not read back from its own stream.
//!
//! A record that precedes such an echo in the stream is applied after the echo's statement. A replay of the stream
//! would end with the echo's row instead. The table therefore echoes that row again. A needless echo is harmless.

use crate::change_log::ChangeBuffer;
use crate::engine::table_operator::TableOperator;
use crate::engine::{Output, SqlError};
use hstream_store::{Lsn, ShardId};
use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher as _, RandomState};

/// Further echoes join the last flight.
const MAX_FLIGHTS: usize = 8;
/// A flight with more keys counts as having all keys.
const MAX_KEYS: usize = 64 << 10;

/// Echoes that were sent together.
#[derive(Debug)]
struct Flight {
    /// The hashes of their partition keys. `None` is all keys.
    keys: Option<HashSet<u64>>,
    is_journalled: bool,
    /// The last echo in each shard, once all are stored.
    ends: Option<Vec<(ShardId, Lsn)>>,
}

#[derive(Debug, Default)]
pub(crate) struct UnreadEchoes {
    flights: VecDeque<Flight>,
    hasher: RandomState,
}

impl UnreadEchoes {
    pub fn is_empty(&self) -> bool {
        self.flights.is_empty()
    }

    /// Adds new echoes. `has_all_keys` is for a truncation, and for the unknown echoes of an earlier run.
    pub fn add(&mut self, echoes: &[Output], has_all_keys: bool) {
        if self.flights.len() < MAX_FLIGHTS {
            self.flights.push_back(Flight { keys: Some(HashSet::new()), is_journalled: false, ends: None });
        }
        let Some(Flight { keys, is_journalled, ends }) = self.flights.back_mut() else { return };
        (*is_journalled, *ends) = (false, None);
        keys.take_if(|keys| has_all_keys || keys.len() + echoes.len() > MAX_KEYS);
        if let Some(keys) = keys {
            keys.extend(echoes.iter().map(|echo| self.hasher.hash_one(&echo.key)));
        }
    }

    pub fn note_journalled(&mut self) {
        self.flights.iter_mut().for_each(|flight| flight.is_journalled = true);
    }

    /// Notes that all journalled echoes are stored.
    pub fn note_stored(&mut self, ends: impl Fn() -> Vec<(ShardId, Lsn)>) {
        for flight in self.flights.iter_mut().filter(|flight| flight.is_journalled) {
            flight.ends.get_or_insert_with(&ends);
        }
    }

    /// Forgets the echoes that the table's positions have passed.
    pub fn forget_read(&mut self, has_read: impl Fn(ShardId, Lsn) -> bool) {
        let is_read = |ends: &Vec<(ShardId, Lsn)>| ends.iter().all(|(shard, lsn)| has_read(*shard, *lsn));
        self.flights.retain(|flight| !flight.ends.as_ref().is_some_and(is_read));
    }

    /// Returns a new echo for each changed row that has an unread one.
    pub fn repeat(&self, table: &dyn TableOperator, changes: &ChangeBuffer) -> Result<Vec<Output>, SqlError> {
        let mut seen = HashSet::new();
        let mut echoes = Vec::new();
        for change in changes.iter().rev().filter(|change| seen.insert(change.key)) {
            let echo = table.echo(change)?;
            let key = self.hasher.hash_one(&echo.key);
            if self.flights.iter().any(|flight| flight.keys.as_ref().is_none_or(|keys| keys.contains(&key))) {
                echoes.push(echo);
            }
        }
        echoes.reverse();
        Ok(echoes)
    }
}
