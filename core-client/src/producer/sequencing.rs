//! The sequence numbers of a named producer: their order, and which of them earlier instances have stored.

use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    record::Records,
};
use std::{collections::HashMap, sync::OnceLock};

/// The state that the intake and the pipelines of a named producer share.
#[derive(Debug)]
pub(super) struct NamedInstance {
    pub name: String,
    /// The epoch of all batches.
    pub epoch: u32,
    /// The highest sequence number that each shard had stored when the producer opened.
    pub stored: HashMap<u64, u64>,
    /// The highest sequence number that is known to be stored in any shard.
    highest: Mutex<Option<u64>>,
    /// The error for all records after the first failure.
    stopped: OnceLock<Error>,
    sending: Mutex<HashMap<u64, ShardSending>>,
}

/// The sequence numbers that decide which records of a shard may still be sent.
#[derive(Debug, Default)]
struct ShardSending {
    highest_sent: Option<u64>,
    lowest_withdrawn: Option<u64>,
}

impl NamedInstance {
    pub fn new(name: String, epoch: u32, stored: HashMap<u64, u64>) -> Self {
        let highest = Mutex::new(stored.values().copied().max());
        NamedInstance { name, epoch, stored, highest, stopped: OnceLock::new(), sending: Mutex::default() }
    }

    pub fn last_sequence(&self) -> Option<u64> {
        *self.highest.lock()
    }

    /// Notes that the server has stored the batch that ends with `sequence`.
    pub fn note_stored(&self, sequence: u64) {
        let mut highest = self.highest.lock();
        *highest = Some(sequence).max(*highest);
    }

    /// Whether an earlier instance has stored the record.
    pub fn is_duplicate(&self, shard_id: u64, sequence: u64) -> bool {
        self.stored.get(&shard_id).is_some_and(|stored| sequence <= *stored)
    }

    /// Returns how many leading records of a batch may be sent. No record may be stored after a withdrawn one, because
    /// the next instance would then skip the withdrawn record.
    pub fn admit(&self, shard_id: u64, sequences: &[u64], first_withdrawn: Option<usize>) -> usize {
        let mut sending = self.sending.lock();
        let shard = sending.entry(shard_id).or_default();
        let withdrawn = first_withdrawn.and_then(|position| sequences.get(position).copied());
        shard.lowest_withdrawn = shard.lowest_withdrawn.into_iter().chain(withdrawn).min();
        if withdrawn.is_some() && shard.highest_sent > withdrawn {
            // A later batch has overtaken this one. The server would store it after any part of this batch.
            return 0;
        }
        let allowed =
            sequences.partition_point(|sequence| shard.lowest_withdrawn.is_none_or(|end| *sequence < end));
        shard.highest_sent = shard.highest_sent.max(sequences.get(allowed.wrapping_sub(1)).copied());
        allowed
    }

    /// Refuses all further records. If one of them were stored, the next instance would skip the failed record.
    pub fn stop(&self, cause: &Error) -> Error {
        let stopped = self.stopped.get_or_init(|| {
            Error::new(ErrorKind::FailedPrecondition, "append").with_message(format!(
                "producer {:?} has stopped, and did not store this record; open it again and repeat the records that \
                 were not acknowledged; the first failure was {cause}",
                self.name
            ))
        });
        stopped.clone()
    }

    /// Stops the producer because records have wrong sequence numbers, and returns their error.
    pub fn refuse(&self, error: Error) -> Error {
        self.stop(&error);
        error
    }

    /// Returns the error for new records if the producer has stopped.
    pub fn check_running(&self) -> Result<()> {
        self.stopped.get().map_or(Ok(()), |stopped| Err(stopped.clone()))
    }
}

/// Stops a named producer if an append is dropped or fails before its records are queued.
pub(super) struct StopGuard<'a>(Option<&'a NamedInstance>);

impl<'a> StopGuard<'a> {
    pub fn new(instance: Option<&'a NamedInstance>) -> Self {
        StopGuard(instance)
    }

    /// Ends the append. `cause` is the error, if valid records were refused.
    pub fn end(mut self, cause: Option<&Error>) {
        if let (Some(instance), Some(cause)) = (self.0.take(), cause) {
            instance.stop(cause);
        }
    }
}

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        if let Some(instance) = self.0 {
            instance.stop(&cancelled());
        }
    }
}

/// Checks that the records of a call have sequence numbers if, and only if, the producer has a name.
pub(super) fn check_counts(
    instance: Option<&NamedInstance>,
    records: &(impl Records + ?Sized),
) -> Result<()> {
    let count = records.count();
    let sequences = records.sequences().len();
    match instance {
        None if sequences == 0 => Ok(()),
        None => Err(unexpected()),
        Some(_) if sequences == count => Ok(()),
        Some(instance) if sequences == 0 => Err(instance.refuse(missing())),
        Some(instance) => {
            Err(instance.refuse(invalid(format!("{count} records need exactly as many sequence numbers"))))
        }
    }
}

/// Checks that `sequences` increase, and that they follow `last`.
pub(super) fn check_order(mut last: Option<u64>, sequences: &[u64]) -> Result<()> {
    for &sequence in sequences {
        if let Some(last) = last.filter(|last| sequence <= *last) {
            return Err(invalid(format!("sequence numbers must increase, but {sequence} follows {last}")));
        }
        last = Some(sequence);
    }
    Ok(())
}

/// The error for a record of a named producer that has no sequence number.
pub(super) fn missing() -> Error {
    invalid(
        "a named producer needs a sequence number with each record; it skips the numbers that an earlier run has \
         stored, so new records must continue the numbering",
    )
}

/// The error for a sequence number that was given to a producer without a name.
pub(super) fn unexpected() -> Error {
    invalid("only a producer with a name takes sequence numbers")
}

/// The error for records that were withdrawn before they were queued.
pub(super) fn cancelled() -> Error {
    Error::new(ErrorKind::Cancelled, "append")
        .with_message("the append was cancelled while it waited for flow-control capacity")
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidArgument, "append").with_message(message.into())
}
