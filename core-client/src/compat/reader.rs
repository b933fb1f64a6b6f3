//! [`ShardReader`]: a polled reader of one shard.

use super::values::Payload;
use crate::{
    error::Result,
    reader::PolledReader,
    record::{ReceivedBatch, RecordId},
};

/// A polled reader of one shard. The server stores its position.
#[derive(Debug, Clone)]
pub struct ShardReader(PolledReader);

impl ShardReader {
    pub(super) fn new(reader: PolledReader) -> Self {
        ShardReader(reader)
    }

    /// Reads the next records. Despite its name, `max_records` limits the number of **batches**.
    ///
    /// The result is empty if nothing arrived within the reader's timeout. For a batch that cannot be decoded, each
    /// id comes with the error.
    ///
    /// # Errors
    /// `NotFound` if the shard no longer exists, `InvalidArgument` if `max_records` is 0, `Unavailable`, `Timeout`,
    /// `Closed`. After an error, the next read continues from the same position.
    pub async fn read(&self, max_records: u32) -> Result<Vec<(RecordId, Result<Payload>)>> {
        Ok(self.0.read(max_records).await?.iter().flat_map(records).collect())
    }

    /// Deletes the reader on the server. Dropping the last clone does that in the background.
    ///
    /// # Errors
    /// Fails if the reader could not be deleted. The message names the reader that remains.
    pub async fn delete(&self) -> Result<()> {
        self.0.close().await
    }
}

fn records(batch: &ReceivedBatch) -> Vec<(RecordId, Result<Payload>)> {
    match batch.decoded() {
        Ok(records) => records.iter().map(|record| (record.id, Ok(Payload::received(record)))).collect(),
        Err(error) => batch.ids().iter().map(|id| (*id, Err(error.clone()))).collect(),
    }
}
