//! [`RecordId`]: the identity and position of a stored record.

use crate::error::{Error, ErrorKind};
use hstreamdb_proto::api;
use std::{fmt, str::FromStr};

/// The identity and position of a stored record.
///
/// Ids are ordered within a shard. The text form is `<shard>-<batch>-<index>`.
///
/// ```
/// use hstreamdb::RecordId;
///
/// let id: RecordId = "7-42-0".parse()?;
/// assert_eq!((id.shard_id, id.batch_id, id.batch_index), (7, 42, 0));
/// assert!(id < RecordId { batch_index: 1, ..id });
/// assert_eq!(id.to_string(), "7-42-0");
/// # Ok::<(), hstreamdb::Error>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct RecordId {
    /// The shard that stores the record.
    pub shard_id: u64,
    /// Log sequence number of the record's batch. It increases, but not contiguously.
    pub batch_id: u64,
    /// Index of the record in its batch, starting at 0.
    pub batch_index: u32,
}

/// What an append did with a record. Returned by [`RecordId::appended`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Appended {
    /// The record was stored with this id.
    Stored(RecordId),
    /// The record was skipped as a [duplicate](RecordId::is_duplicate).
    Duplicate {
        /// The shard that has the record. Its position there is not known.
        shard_id: u64,
    },
}

impl RecordId {
    /// Tells a stored record from a skipped duplicate, for the result of an append.
    ///
    /// ```no_run
    /// # async fn example(receipt: hstreamdb::Receipt) -> hstreamdb::Result<()> {
    /// use hstreamdb::Appended;
    ///
    /// match receipt.await?.appended() {
    ///     Appended::Stored(id) => println!("stored as {id}"),
    ///     Appended::Duplicate { .. } => println!("an earlier run has stored it"),
    ///     _ => {}
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn appended(self) -> Appended {
        if self.is_duplicate() {
            Appended::Duplicate { shard_id: self.shard_id }
        } else {
            Appended::Stored(self)
        }
    }

    /// Returns whether the record was skipped: the stream has a record with its
    /// [idempotency key](crate::Record::with_idempotency_key), or an earlier instance of its
    /// [named producer](crate::ProducerBuilder::name) had stored it. Only the shard of such an id is known; its batch
    /// id is 0.
    pub fn is_duplicate(&self) -> bool {
        self.batch_id == 0 && self.shard_id != 0
    }

    /// The result for a skipped record.
    pub(crate) fn duplicate(shard_id: u64) -> Self {
        RecordId { shard_id, batch_id: 0, batch_index: 0 }
    }

    /// The wire form.
    pub(crate) fn to_wire(self) -> api::RecordId {
        api::RecordId { shard_id: self.shard_id, batch_id: self.batch_id, batch_index: self.batch_index }
    }
}

impl From<api::RecordId> for RecordId {
    fn from(id: api::RecordId) -> Self {
        RecordId { shard_id: id.shard_id, batch_id: id.batch_id, batch_index: id.batch_index }
    }
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.shard_id, self.batch_id, self.batch_index)
    }
}

impl FromStr for RecordId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        text.parse::<api::RecordId>().map(RecordId::from).map_err(|error| {
            Error::new(ErrorKind::InvalidArgument, "parse record id").with_message(error.to_string())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_form_survives_a_round_trip_and_orders_by_number() {
        let id = RecordId { shard_id: 7, batch_id: 1_000_000_000_000_000_001, batch_index: 42 };
        assert_eq!(id.to_string(), "7-1000000000000000001-42");
        assert_eq!("7-1000000000000000001-42".parse::<RecordId>().unwrap(), id);
        assert!(RecordId { batch_index: 9, ..id } < RecordId { batch_index: 10, ..id });
        assert_eq!(RecordId::from(id.to_wire()), id);
    }

    #[test]
    fn a_skipped_duplicate_can_be_matched() {
        let id = RecordId { shard_id: 7, batch_id: 1, batch_index: 0 };
        assert_eq!(id.appended(), Appended::Stored(id));
        assert_eq!(RecordId::duplicate(7).appended(), Appended::Duplicate { shard_id: 7 });
    }

    #[test]
    fn other_texts_are_invalid_arguments_that_show_the_text() {
        let error = "7-8".parse::<RecordId>().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert!(error.to_string().contains("7-8"), "{error}");
    }
}
