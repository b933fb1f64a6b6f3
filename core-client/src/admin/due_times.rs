//! [`DueTimes`]: looks up the due times of records from a reader, so that their copies can keep them.

use crate::{
    client::Client,
    cluster::Target,
    error::{Error, ErrorKind, Result},
    record::RecordId,
    retry::Operation,
    warning::warn,
};
use hstreamdb_proto::management::{GetDueTimesRequest, GetDueTimesResponse};
use std::{collections::HashMap, time::Duration};
use tokio::time::{Instant, sleep};

const OPERATION: &str = "get due times";
/// The pause between two calls during an outage.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The due times in one range of batches per shard.
#[derive(Debug)]
pub struct DueTimes {
    client: Client,
    stream: String,
    /// Whether the server has scheduled delivery, once that is known.
    is_supported: Option<bool>,
    ranges: HashMap<u64, GetDueTimesResponse>,
    has_warned: bool,
}

impl DueTimes {
    /// Creates the lookup for a stream.
    pub fn new(client: &Client, stream: &str) -> Self {
        let client = client.clone();
        let stream = stream.to_owned();
        DueTimes { client, stream, is_supported: None, ranges: HashMap::new(), has_warned: false }
    }

    /// Returns the due time in Unix milliseconds, unless the record is due. The ids of a shard must ascend.
    ///
    /// Warns once if times are unknown, because their records were removed meanwhile or a proxy refuses the call.
    ///
    /// # Errors
    /// Fails like a reader, after an outage of `max_outage_ms`.
    pub async fn of(&mut self, id: RecordId) -> Result<Option<i64>> {
        if self.ranges.get(&id.shard_id).is_none_or(|range| id.batch_id >= range.next_batch_id) {
            let range = Box::pin(self.range_from(id)).await?;
            self.ranges.insert(id.shard_id, range);
        }
        let range = self.ranges.get(&id.shard_id);
        let Some(GetDueTimesResponse { batches, .. }) =
            range.filter(|range| (range.first_batch_id..range.next_batch_id).contains(&id.batch_id))
        else {
            self.warn_unknown(&format!("record {id} was removed while it was read"));
            return Ok(None);
        };
        let position = batches.binary_search_by_key(&id.batch_id, |batch| batch.batch_id).ok();
        let due_ms = position.and_then(|position| batches.get(position)?.due_ms.get(id.batch_index as usize));
        Ok(due_ms.copied().filter(|ms| *ms > 0))
    }

    async fn range_from(&mut self, id: RecordId) -> Result<GetDueTimesResponse> {
        let started = Instant::now();
        let max_outage = self.client.cluster.settings().max_outage;
        let should_retry = |error: &Error| {
            (error.is_retryable() || error.kind() == ErrorKind::Overloaded)
                && max_outage.is_none_or(|max| started.elapsed() < max)
        };
        while self.is_supported != Some(false) {
            match self.request(id).await {
                Ok(Some(range)) => return Ok(range),
                Ok(None) => {}
                Err(error) if matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::NotFound) => {
                    self.warn_unknown(&error.to_string());
                    break;
                }
                Err(error) if should_retry(&error) => sleep(RETRY_DELAY).await,
                Err(error) => return Err(error),
            }
        }
        Ok(GetDueTimesResponse { next_batch_id: u64::MAX, ..Default::default() })
    }

    /// Returns `None` on an upstream server, which has no scheduled delivery.
    async fn request(&mut self, id: RecordId) -> Result<Option<GetDueTimesResponse>> {
        if self.is_supported.is_none() {
            let cluster = &self.client.cluster;
            self.is_supported = Some(cluster.on_client_runtime(cluster.has_extensions()).await?);
        }
        if self.is_supported == Some(false) {
            return Ok(None);
        }
        let request = GetDueTimesRequest { shard_id: id.shard_id, batch_id: id.batch_id };
        self.client.manage(Operation::read(OPERATION), None, Target::Any, request).await.map(Some)
    }

    fn warn_unknown(&mut self, reason: &str) {
        if !std::mem::replace(&mut self.has_warned, true) {
            let stream = &self.stream;
            warn(&format!(
                "some due times of {stream:?} are unknown, so copies can be delivered early: {reason}"
            ));
        }
    }
}
