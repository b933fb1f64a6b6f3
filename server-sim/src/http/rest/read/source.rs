//! Yields the records that a read request selects, one at a time.

use super::gap::{Gap, Reason};
use super::messages::{BodyTap, Messages, Received};
use super::params::Options;
use crate::http::memory::ResponseMemory;
use crate::http::problem::Problem;
use crate::http::rest::calls::Calls;
use crate::http::rest::input::bad_request;
use crate::http::rest::offset::Position;
use crate::http::rest::record::shown;
use crate::http::rest::streams::{Ranges, shard_among};
use crate::http::rest::text::Text;
use crate::http::rest::unpacked::{UnpackError, Unpacked};
use crate::limits::Charge;
use futures::{StreamExt as _, TryStreamExt as _};
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::api::{
    ErrorCode, GetTailRecordIdRequest, HStreamRecord, ReadShardStreamRequest, ReadStreamRequest,
    ReceivedRecord, RecordId, Shard,
};
use hstreamdb_proto::error_body::ErrorBody;
use hstreamdb_proto::metadata::{GAP_TRIMMED, READ_GAPS};
use prost::Message as _;
use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;
use tonic::metadata::MetadataValue;

/// A record or a gap.
#[derive(Debug)]
pub(super) enum ReadItem {
    /// The JSON of a [`StoredRecord`](crate::http::rest::record::StoredRecord).
    Record(Text),
    Gap(Gap),
}

/// A read that follows the stream has caught up when it gets a message of at most this size.
const MAX_TAIL_BYTES: usize = 64 * 1024;
/// It has also caught up if no message comes in this time.
const TAIL_WAIT: Duration = Duration::from_millis(250);
/// The task yields after encoding this many bytes of records.
const YIELD_AFTER_BYTES: usize = 64 * 1024;

/// A streaming gRPC read, unpacked and filtered record by record.
pub(super) struct Source {
    messages: Messages,
    /// Batches received but not yet unpacked.
    batches: VecDeque<ReceivedRecord>,
    open: Option<Unpacked>,
    key: Option<String>,
    /// The first and last record, if the request names them. The node sends their whole batches.
    first: Option<RecordId>,
    last: Option<RecordId>,
    /// The position to continue from, if a single shard is read.
    next: Option<RecordId>,
    /// The position after the last record or gap of each shard that had any. The latest is last.
    reached: Vec<RecordId>,
    memory: ResponseMemory,
    follows: bool,
    /// The charge for the buffers of a long read, until it has caught up.
    backlog: Option<Charge>,
    /// The memory charge of the current message.
    charge: Option<Charge>,
    /// Bytes encoded since the task last yielded.
    written: usize,
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("next", &self.next).finish_non_exhaustive()
    }
}

/// Narrows a read to the one shard that all request parameters agree on.
struct ShardChoice<'a> {
    shards: &'a [Shard],
    stream: &'a str,
    shard: Option<u64>,
}

impl ShardChoice<'_> {
    fn only(&mut self, field: &str, shard: u64) -> Result<(), Problem> {
        if !self.shards.iter().any(|known| known.shard_id == shard) {
            return Err(bad_request(&format!("{field}: stream {} has no shard {shard}", self.stream)));
        }
        match self.shard.replace(shard) {
            Some(other) if other != shard => Err(bad_request(&format!(
                "{field}: it is in shard {shard}, and the request also names shard {other}"
            ))),
            _ => Ok(()),
        }
    }
}

impl Source {
    /// Starts a read. `limit` is the number of records that will be taken, if known. With `is_long`, each
    /// message is charged to the memory budget.
    ///
    /// # Errors
    /// 400 for invalid or conflicting parameters, 404 if the stream does not exist.
    pub(super) async fn open(
        calls: &Calls,
        stream: &str,
        wanted: &Options,
        limit: Option<u64>,
        is_long: bool,
    ) -> Result<Source, Problem> {
        let from = Position::parse("from", &wanted.from)?;
        let until = match &wanted.until {
            Some(_) if wanted.follow => return Err(bad_request("until: it cannot be combined with follow")),
            Some(until) => Some(Position::parse("until", until)?),
            None => (!wanted.follow).then_some(Position::Latest),
        };
        let shards = calls.shards(stream).await?;
        let mut choice = ShardChoice { shards: &shards, stream, shard: None };
        if let Some(shard) = &wanted.shard {
            choice.only("shard", shard_among(&shards, stream, shard)?)?;
        }
        if let Some(shard) = wanted.key.as_ref().and_then(|key| Ranges::of(&shards).shard(key)) {
            choice.only("key", shard)?;
        }
        for (field, at) in [("from", Some(from)), ("until", until)] {
            if let Some(Position::Record(id)) = at {
                choice.only(field, id.shard_id)?;
            }
        }
        if let [only] = &shards[..] {
            choice.shard = Some(only.shard_id);
        }
        let has_backlog = is_long && !matches!(from, Position::Latest);
        let backlog = if has_backlog { Some(calls.context.memory.backlog_read().await?) } else { None };
        // One extra batch, because the first may contain no records at or after the start.
        let max_batches = limit.filter(|_| wanted.key.is_none()).map_or(0, |limit| limit.saturating_add(1));
        let first = if let Position::Record(id) = from { Some(id) } else { None };
        let last = if let Some(Position::Record(id)) = until { Some(id) } else { None };
        let mut next = first;
        let tap = BodyTap::default();
        let charged = is_long.then(|| calls.context.memory.clone());
        let mut client = HStreamApiClient::new(tap.on(calls.context.loopback.own_channel()));
        let messages = match choice.shard {
            Some(shard_id) => {
                if next.is_none() && !wanted.follow {
                    // Remember the current tail, so that an empty page also has a `next` position.
                    let message = GetTailRecordIdRequest { stream_name: stream.to_owned(), shard_id };
                    let call = |mut client: super::super::calls::Client, request| async move {
                        client.get_tail_record_id(request).await
                    };
                    next = calls.here(message, call).await?.tail_record_id.map(behind);
                }
                let message = ReadShardStreamRequest {
                    reader_id: READER.to_owned(),
                    shard_id,
                    from: Some(from.of_shard()),
                    max_read_batches: max_batches,
                    until: until.map(Position::of_shard),
                    stream_name: stream.to_owned(),
                };
                let answer = client.read_shard_stream(reporting_gaps(calls, message)).await;
                tap.messages(answer, charged, |message| message.received_records)
            }
            None => {
                let message = ReadStreamRequest {
                    reader_id: READER.to_owned(),
                    stream_name: stream.to_owned(),
                    from: from.of_stream(),
                    until: until.and_then(Position::of_stream),
                    max_read_batches: max_batches,
                };
                let answer = client.read_stream(reporting_gaps(calls, message)).await;
                tap.messages(answer, charged, |message| message.received_records)
            }
        };
        let messages = match messages {
            Ok(messages) => messages,
            Err(status) if ends_before_it_begins(&status) => futures::stream::empty().boxed(),
            Err(status) => return Err(calls.about_stream(stream, status).await),
        };
        let batches = VecDeque::new();
        let key = wanted.key.clone();
        let memory = calls.context.memory.clone();
        Ok(Source {
            messages,
            batches,
            open: None,
            key,
            first,
            last,
            next,
            reached: Vec::new(),
            memory,
            follows: wanted.follow,
            backlog,
            charge: None,
            written: 0,
        })
    }

    /// Returns the next record or gap, or `None` at the end.
    ///
    /// # Errors
    /// The error that ended the read.
    pub(super) async fn next(&mut self) -> Result<Option<ReadItem>, Problem> {
        loop {
            if let Some(open) = &mut self.open
                && let Some((id, stored)) = open.records.pop_front()
            {
                let time = open.time;
                let charge = open.charge.clone();
                if self.last.is_some_and(|last| id > last) {
                    return Ok(None);
                }
                self.advance_to(RecordId { batch_index: id.batch_index.saturating_add(1), ..id });
                if self.first.is_some_and(|first| id < first) || !self.has_key(&stored) {
                    continue;
                }
                let record = shown(id, time, stored, charge.as_ref()).await?;
                self.written += record.len();
                if self.written > YIELD_AFTER_BYTES {
                    self.written = 0;
                    tokio::task::yield_now().await;
                }
                return Ok(Some(ReadItem::Record(record)));
            }
            self.open = None;
            if let Some(received) = self.batches.pop_front() {
                let Some((first, last)) =
                    received.record_ids.first().copied().zip(received.record_ids.last().copied())
                else {
                    continue;
                };
                let reason = match received.record {
                    None if first.batch_index == GAP_TRIMMED => Reason::Trimmed,
                    None => Reason::Lost,
                    Some(_) => match Unpacked::open(received, &self.memory).await {
                        Ok(open) => {
                            self.open = Some(open);
                            continue;
                        }
                        Err(UnpackError::NoRoom(problem)) => return Err(problem),
                        Err(UnpackError::Damaged(reason)) => {
                            tracing::warn!(batch = %first, reason, "a read over HTTP skips a batch that cannot be unpacked");
                            Reason::Unreadable
                        }
                    },
                };
                self.advance_to(behind(last));
                return Ok(Some(ReadItem::Gap(Gap {
                    shard: first.shard_id.to_string(),
                    first_batch: first.batch_id.to_string(),
                    last_batch: last.batch_id.to_string(),
                    reason,
                })));
            }
            self.charge = None;
            let Some((batches, charge)) = self.receive().await? else {
                return Ok(None);
            };
            let bytes: usize =
                batches.iter().filter_map(|batch| Some(batch.record.as_ref()?.payload.len())).sum();
            self.charge = charge;
            if self.follows && (1..=MAX_TAIL_BYTES).contains(&bytes) {
                self.backlog = None;
            }
            self.batches.extend(batches);
        }
    }

    async fn receive(&mut self) -> Result<Option<Received>, Problem> {
        if self.follows && self.backlog.is_some() {
            match timeout(TAIL_WAIT, self.messages.try_next()).await {
                Ok(received) => return received,
                Err(_) => self.backlog = None,
            }
        }
        self.messages.try_next().await
    }

    /// Returns whether more records are already buffered. The filter may still skip them.
    pub(super) fn has_more_here(&self) -> bool {
        !self.batches.is_empty() || self.open.as_ref().is_some_and(|open| !open.records.is_empty())
    }

    /// Returns the position after the records read so far, if a single shard is read.
    pub(super) fn next_position(&self) -> Option<RecordId> {
        self.next
    }

    pub(super) fn reached(&self) -> &[RecordId] {
        &self.reached
    }

    /// Ends the read, and returns its memory.
    pub(super) fn release(&mut self) {
        self.messages = futures::stream::empty().boxed();
        (self.open, self.backlog, self.charge) = (None, None, None);
    }

    fn advance_to(&mut self, id: RecordId) {
        self.next = self.next.map(|_| id);
        match self.reached.last_mut() {
            Some(last) if last.shard_id == id.shard_id => *last = id,
            _ => {
                self.reached.retain(|other| other.shard_id != id.shard_id);
                self.reached.push(id);
            }
        }
    }

    fn has_key(&self, stored: &bytes::Bytes) -> bool {
        let Some(key) = &self.key else { return true };
        let header =
            HStreamRecord::decode(stored.clone()).ok().map(|record| record.header.unwrap_or_default());
        header.is_some_and(|header| header.key == *key)
    }
}

/// The reader id for RPCs that require one.
const READER: &str = "http";

/// Returns the first position after the batch of `id`.
fn behind(id: RecordId) -> RecordId {
    RecordId { batch_id: id.batch_id.saturating_add(1), batch_index: 0, ..id }
}

fn reporting_gaps<T>(calls: &Calls, message: T) -> tonic::Request<T> {
    let mut request = calls.request(message);
    request.metadata_mut().insert(READ_GAPS, MetadataValue::from_static("1"));
    request
}

/// Returns whether the error means an empty range, such as a start after the newest record.
fn ends_before_it_begins(status: &Status) -> bool {
    let body = ErrorBody::parse(status.message());
    body.and_then(|body| body.code()) == Some(ErrorCode::ShardReaderConflictOffset)
}
