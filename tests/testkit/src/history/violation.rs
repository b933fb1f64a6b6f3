//! Violations of the delivery contract.

use super::event::Id;
use std::fmt;

/// One violation of the delivery contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields say what they are")]
pub enum Violation {
    /// An acknowledged record is not stored under its id.
    Lost { record: u64, id: Id },
    /// A stored record was never appended.
    Invented { record: u64, id: Id },
    /// A record is stored although its append definitely failed, or was withdrawn.
    FailedAndStored { record: u64, id: Id },
    /// A record is stored twice where duplicates are not allowed.
    Doubled { record: u64, first: Id, second: Id },
    /// Two records with the same idempotency key are stored.
    KeyStoredTwice { first: u64, second: u64 },
    /// A record was reported as a duplicate, but it is stored, or no earlier append with its idempotency key is.
    FalseDuplicate { record: u64 },
    /// Two records of one lane are stored in a shard in reverse order.
    Inverted { earlier: (u64, Id), later: (u64, Id) },
    /// One id was reported for two records.
    Ambiguous { id: Id, one: u64, other: u64 },
    /// The final read returned ids out of order or twice.
    Unsorted { id: Id },
    /// An append resolved twice.
    ResolvedTwice { record: u64 },
    /// An append never resolved.
    Unresolved { record: u64 },
    /// A producer still holds buffer capacity although all its records have resolved.
    RoomHeld { producer: u32, records: usize, bytes: usize },
    /// A delivered record is not stored: it was delivered before it was durable, or never existed.
    Phantom { record: u64, id: Id },
    /// A batch was redelivered to a consumer that had acknowledged all of it.
    ShownAfterAck { consumer: u32, id: Id },
    /// A record was delivered to a consumer that attached after the record's acknowledgement was confirmed.
    ShownAfterConfirmation { consumer: u32, id: Id },
    /// A consumer received records out of order without a cause.
    DeliveredBackwards { consumer: u32, id: Id, after: Id },
    /// A subscription that was reported as drained did not deliver a record.
    Undelivered { subscription: u32, id: Id },
    /// A reader returned a record twice or out of order.
    ReadBackwards { reader: u32, id: Id, after: Id },
    /// A reader skipped a record.
    ReadHole { reader: u32, id: Id },
    /// A reader ended before a record that was already acknowledged when it was opened.
    ReadShort { reader: u32, id: Id },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Violation::Lost { record, id } => write!(f, "record {record}, acknowledged as {id}, is lost"),
            Violation::Invented { record, id } => {
                write!(f, "{id} holds record {record}, which was never appended")
            }
            Violation::FailedAndStored { record, id } => {
                write!(f, "record {record} certainly failed, and is stored as {id}")
            }
            Violation::Doubled { record, first, second } => {
                write!(f, "record {record} is stored as {first} and as {second}")
            }
            Violation::KeyStoredTwice { first, second } => {
                write!(f, "records {first} and {second} have one idempotency key, and both are stored")
            }
            Violation::FalseDuplicate { record } => {
                write!(f, "record {record} was wrongly reported as a duplicate")
            }
            Violation::Inverted { earlier, later } => write!(
                f,
                "record {} ({}) was appended before record {} ({})",
                earlier.0, earlier.1, later.0, later.1
            ),
            Violation::Ambiguous { id, one, other } => write!(f, "{id} stands for records {one} and {other}"),
            Violation::Unsorted { id } => write!(f, "the final read returned {id} out of order"),
            Violation::ResolvedTwice { record } => write!(f, "record {record} was answered twice"),
            Violation::Unresolved { record } => write!(f, "record {record} was never answered"),
            Violation::RoomHeld { producer, records, bytes } => write!(
                f,
                "producer {producer} still holds room for {records} records ({bytes} bytes), all of them resolved"
            ),
            Violation::Phantom { record, id } => {
                write!(f, "record {record} was shown as {id} and is not stored there")
            }
            Violation::ShownAfterAck { consumer, id } => {
                write!(
                    f,
                    "consumer {consumer} was shown the batch of {id} again after it had acknowledged it"
                )
            }
            Violation::ShownAfterConfirmation { consumer, id } => {
                write!(
                    f,
                    "consumer {consumer} was shown {id}, whose acknowledgement was safe before it began"
                )
            }
            Violation::DeliveredBackwards { consumer, id, after } => {
                write!(f, "consumer {consumer} was shown {id} after {after}")
            }
            Violation::Undelivered { subscription, id } => {
                write!(
                    f,
                    "subscription {subscription} is drained, but {id} was not delivered and acknowledged"
                )
            }
            Violation::ReadBackwards { reader, id, after } => {
                write!(f, "reader {reader} gave {id} after {after}")
            }
            Violation::ReadHole { reader, id } => write!(f, "reader {reader} left out {id}"),
            Violation::ReadShort { reader, id } => {
                write!(
                    f,
                    "reader {reader} ended before {id}, which was acknowledged before the reader was opened"
                )
            }
        }
    }
}

/// All violations in a history. Displays the first twenty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violations(pub Vec<Violation>);

impl std::error::Error for Violations {}

impl fmt::Display for Violations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} violations of the delivery contract:", self.0.len())?;
        for violation in self.0.iter().take(20) {
            write!(f, "\n  {violation}")?;
        }
        Ok(())
    }
}
