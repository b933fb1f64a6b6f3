//! Assigns positions to a source's records, and knows whether the output ends between two transactions.

use crate::airbyte::capture::{Begin, Timeline};
use crate::run::Failure;
use chrono::DateTime;
use hstreamdb_proto::change::Position;
use std::fmt::Write as _;

/// The current or last transaction. Its buffers are reused.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    pub id: String,
    /// The commit time as an attribute.
    pub time: String,
    time_us: i64,
}

impl Transaction {
    fn set(&mut self, begin: &Begin<'_>) {
        const MICROS: i64 = 1_000_000;
        (*begin.id).clone_into(&mut self.id);
        // Formatting a date costs more than a small record.
        match self
            .time
            .rfind('.')
            .filter(|_| begin.time.div_euclid(MICROS) == self.time_us.div_euclid(MICROS))
        {
            Some(dot) => self.time.truncate(dot),
            None => {
                let time = DateTime::from_timestamp_micros(begin.time).unwrap_or_default();
                self.time = time.format("%Y-%m-%dT%H:%M:%S").to_string();
            }
        }
        // Writing to a `String` cannot fail.
        let _ = write!(self.time, ".{:06}Z", begin.time.rem_euclid(MICROS));
        self.time_us = begin.time;
    }
}

/// The progress of a source in its database's log.
#[derive(Debug, Default)]
pub(super) struct Sequence {
    /// The timeline of the current epoch. `None` if the stored records cannot be compared with a replay.
    pub timeline: Option<String>,
    /// The greatest position of any record, also of earlier runs.
    pub newest: Position,
    /// The commit time of the last transaction with a record, in Unix microseconds.
    pub commit_time_us: i64,
    pub transaction: Transaction,
    /// The source has sent all transactions up to this position.
    reached: u64,
    /// The end of the database's log when the source connected. No replay goes beyond it.
    pub end: u64,
    /// The lowest position that the next change can have, while a transaction is open.
    next: Option<Position>,
}

impl Sequence {
    /// Continues after the records of earlier runs.
    pub fn after(timeline: Option<String>, newest: Position, commit_time_us: i64) -> Sequence {
        Sequence { timeline, newest, commit_time_us, ..Sequence::default() }
    }

    /// Returns whether the positions of this timeline are comparable with the stored ones.
    pub fn continues(&self, timeline: &Timeline) -> bool {
        // A log that ends before a stored change was rewound.
        self.timeline.as_ref() == Some(&timeline.id)
            && timeline.start.is_some()
            && timeline.end >= self.newest.transaction
    }

    /// Follows the source to the start of a timeline, in a new epoch if one is given.
    pub fn restart(&mut self, timeline: Timeline, epoch: Option<u32>) {
        if let Some(epoch) = epoch {
            self.newest = Position { epoch, ..Position::default() };
        }
        (self.reached, self.end, self.next) = (timeline.start.unwrap_or(0), timeline.end, None);
        self.timeline = Some(timeline.id);
    }

    pub fn begin(&mut self, begin: &Begin<'_>) -> Result<(), Failure> {
        self.check_between("BEGIN")?;
        // Its changes would be skipped as repeated ones.
        if begin.position <= self.reached {
            return Err(violation(&format!(
                "the transaction at {} after the position {}",
                begin.position, self.reached
            )));
        }
        self.next = Some(Position { epoch: self.newest.epoch, transaction: begin.position, ordinal: 0 });
        self.transaction.set(begin);
        Ok(())
    }

    /// Returns the position of the next change. Without an ordinal, it directly follows the previous one.
    pub fn change(&mut self, ordinal: Option<u64>) -> Result<Position, Failure> {
        let next = self.next.as_mut().ok_or_else(|| violation("a change outside a transaction"))?;
        let position = Position { ordinal: ordinal.unwrap_or(next.ordinal), ..*next };
        if position < *next || position.is_snapshot() {
            return Err(violation(&format!(
                "the ordinal {}, which is too large or out of order",
                position.ordinal
            )));
        }
        next.ordinal = position.ordinal + 1;
        Ok(position)
    }

    /// Notes that a change is part of the output.
    pub fn include(&mut self, position: Position) {
        (self.newest, self.commit_time_us) = (self.newest.max(position), self.transaction.time_us);
    }

    /// Assigns the position of the next record of a snapshot.
    pub fn snapshot_record(&mut self) -> Position {
        self.newest.ordinal = (self.newest.ordinal + 1).max(Position::FIRST_SNAPSHOT_ORDINAL);
        self.newest
    }

    pub fn commit(&mut self) -> Result<(), Failure> {
        self.reached = self.next.take().ok_or_else(|| violation("COMMIT without BEGIN"))?.transaction;
        Ok(())
    }

    pub fn reach(&mut self, position: u64) -> Result<(), Failure> {
        self.check_between("REACHED")?;
        self.reached = self.reached.max(position);
        Ok(())
    }

    /// Fails if a transaction is open. `what` names the message.
    pub fn check_between(&self, what: &str) -> Result<(), Failure> {
        if self.is_in_transaction() {
            Err(violation(&format!("{what} inside a transaction")))
        } else {
            Ok(())
        }
    }

    pub fn is_in_transaction(&self) -> bool {
        self.next.is_some()
    }

    pub fn has_reached(&self, position: u64) -> bool {
        self.reached >= position
    }

    /// Returns whether the output has only whole transactions. After a crash, the replay must first pass all stored
    /// records.
    pub fn is_whole(&self) -> bool {
        self.has_reached(self.newest.transaction)
    }
}

/// Returns the failure for a message that the protocol does not allow.
pub(super) fn violation(what: &str) -> Failure {
    Failure::passing(format!("the source has sent {what}; report this to the authors of the connector"))
}
