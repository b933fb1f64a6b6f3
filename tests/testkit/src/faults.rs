//! The faults that the gRPC proxy can inject, one at a time.
//!
//! A fault changes requests ([`Fault::of_requests`]), changes responses ([`Fault::of_responses`]), or responds in place
//! of the server ([`Fault::instead`], [`Fault::refusal`]).

use crate::messages::{Change, MessageBody};
use bytes::Bytes;
use hstreamdb_proto::leases::{self, LeaseDirective};
use hstreamdb_proto::{api, batch::split_records, compression::decompress, metadata};
use prost::Message;
use std::collections::{HashSet, VecDeque};
use tonic::{Code, body::Body, codegen::http};

/// Maximum size of a batch that the proxy decodes, in bytes.
const MAX_CONTENT: usize = 64 << 20;

/// A fault that the proxy injects into calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// No fault.
    None,
    /// The next N appends are stored but fail with UNAVAILABLE.
    LoseReplies(u32),
    /// The next N calls that create or poll a reader take effect but fail with UNAVAILABLE.
    LoseReaderReplies(u32),
    /// The next N calls of `CreateStream` take effect but fail with UNAVAILABLE.
    LoseCreationReplies(u32),
    /// Appends never get a response.
    Hang,
    /// Each append is delayed by up to this many milliseconds, so appends can be reordered. It reaches the server even
    /// if the client has cancelled it.
    Late(u32),
    /// Appends are acknowledged with fake ids and discarded.
    ForgetAppends,
    /// Appends that the server rejects are acknowledged with a fake id.
    AcceptEverything,
    /// Acks of a streaming fetch never reach the server.
    DropAcks,
    /// Each pair of delivered batches is swapped.
    Reorder,
    /// Every delivered batch arrives twice.
    Duplicate,
    /// Every second delivered batch is dropped.
    LoseBatches,
    /// Undecodable batches are never delivered.
    SkipPoison,
    /// A redelivered batch is labelled with the wrong compression.
    WrongCompression,
    /// Producer stamps never reach the server, so it does not deduplicate retries.
    DropStamps,
    /// Redelivery policies never reach the server, which creates subscriptions without them.
    DropPolicies,
    /// Not a fault: the server speaks only the upstream protocol, without our extensions.
    Published,
    /// Admin commands succeed without being executed.
    IgnoreCommands,
    /// The server's errors are replaced by errors of another class.
    WrongErrors,
    /// Subscriptions have no limit on unacknowledged records.
    IgnoreMaxUnacked,
    /// A subscription from the earliest record starts at the latest, and the other way round.
    SwapStarts,
    /// Two consumers with the same name are both accepted.
    ShareNames,
    /// The end of a consumer's response stream never reaches the client.
    EndlessConsumers,
    /// Deletions succeed without being executed.
    ForgetDeletes,
    /// Trims succeed without being executed.
    IgnoreTrims,
    /// Reads start at the oldest record and end, if at all, at the newest.
    IgnoreOffsets,
    /// Reads ignore their batch limit.
    IgnoreMaxBatches,
    /// A read by key returns the records of another key.
    OtherKey,
    /// Creating a stream that already exists succeeds.
    EveryCreatorWins,
    /// Each shard is listed with the hash range of another shard.
    WrongRanges,
    /// The server does not accept delivery reports, like earlier releases.
    DropReports,
    /// Streams and subscriptions are described with settings that differ from those they were created with.
    WrongDescriptions,
}

impl Fault {
    /// Request metadata keys that the proxy removes.
    pub(crate) fn hidden_keys(self) -> &'static [&'static str] {
        match self {
            Fault::DropStamps => {
                &[metadata::PRODUCER_ID, metadata::PRODUCER_EPOCH, metadata::PRODUCER_SEQUENCE]
            }
            Fault::DropReports => &[metadata::DELIVERY_REPORTS, metadata::LEASE_MS],
            Fault::DropPolicies => &[
                metadata::REDELIVER_ON_DISCONNECT,
                metadata::MAX_DELIVERIES,
                metadata::DEAD_LETTER_STREAM,
                metadata::BACKOFF_BASE_MS,
                metadata::BACKOFF_MAX_MS,
                metadata::STRICT_ORDER,
                metadata::ORDER,
                metadata::SHARED,
            ],
            Fault::Published => &[
                metadata::CLUSTER_ID,
                metadata::PRODUCER_ID,
                metadata::PRODUCER_EPOCH,
                metadata::PRODUCER_SEQUENCE,
                metadata::REDELIVER_ON_DISCONNECT,
                metadata::MAX_DELIVERIES,
                metadata::DEAD_LETTER_STREAM,
                metadata::BACKOFF_BASE_MS,
                metadata::BACKOFF_MAX_MS,
                metadata::STRICT_ORDER,
                metadata::ORDER,
                metadata::KEEPS_KEY_ORDER,
                metadata::SHARED,
                metadata::ACK_CONFIRMATION,
                metadata::SUBSCRIPTION_INCARNATION,
                metadata::READ_GAPS,
                metadata::BATCH_CREDIT,
                metadata::DELIVERY_REPORTS,
                metadata::LEASE_MS,
                metadata::ID_RUNS,
                metadata::TRIM_BEFORE,
                metadata::EXACT_START,
            ],
            _ => &[],
        }
    }

    /// Response metadata keys that the proxy removes.
    pub(crate) fn hidden_answers(self) -> &'static [&'static str] {
        match self {
            Fault::Published => &[
                metadata::CAPABILITIES,
                metadata::CLUSTER_ID,
                metadata::SUBSCRIPTION_INCARNATION,
                metadata::PRODUCER_REPEAT,
            ],
            _ => &[],
        }
    }

    /// Whether the fault affects only unary appends, so that clients must be made to use those.
    pub(crate) fn needs_single_appends(self) -> bool {
        matches!(self, Fault::DropStamps | Fault::ForgetAppends | Fault::AcceptEverything)
    }

    /// Returns the transformation of request messages, if this fault has one.
    pub(crate) fn of_requests(self, method: &str) -> Option<Change> {
        Some(match (method, self) {
            ("StreamingFetch", Fault::DropAcks) => {
                let mut first = true;
                Box::new(move |message| if std::mem::take(&mut first) { vec![message] } else { Vec::new() })
            }
            // The faults of the responses apply to single batches.
            ("StreamingFetch", _) if self.of_responses(method).is_some() => {
                decoded(|fetch: &mut api::StreamingFetchRequest| {
                    let allows_merging = |entry: &api::RecordId| {
                        let mut directives = leases::parse(std::slice::from_ref(entry));
                        directives.any(|(directive, _)| matches!(directive, LeaseDirective::MessageSize(_)))
                    };
                    fetch.ack_ids.retain(|entry| !allows_merging(entry));
                })
            }
            ("StreamingFetch", Fault::ShareNames) => {
                let own = format!("-{:08x}", rand::random::<u32>());
                decoded(move |fetch: &mut api::StreamingFetchRequest| fetch.consumer_name += &own)
            }
            ("CreateSubscription", Fault::IgnoreMaxUnacked) => {
                decoded(|new: &mut api::Subscription| new.max_unacked_records = i32::MAX)
            }
            ("CreateSubscription", Fault::SwapStarts) => {
                decoded(|new: &mut api::Subscription| new.offset = 1 - new.offset)
            }
            ("ReadShardStream", Fault::IgnoreOffsets) => decoded(|read: &mut api::ReadShardStreamRequest| {
                read.from = None;
                read.until = read.until.take().map(|_| newest());
            }),
            ("ReadSingleShardStream", Fault::IgnoreOffsets) => {
                decoded(|read: &mut api::ReadSingleShardStreamRequest| {
                    read.from = None;
                    read.until = read.until.take().map(|_| newest());
                })
            }
            ("ReadStreamByKey", Fault::IgnoreOffsets) => decoded(|read: &mut api::ReadStreamByKeyRequest| {
                read.from = None;
                read.until = read.until.take().map(|_| newest());
            }),
            ("CreateShardReader", Fault::IgnoreOffsets) => {
                decoded(|new: &mut api::CreateShardReaderRequest| {
                    new.shard_offset = Some(api::ShardOffset {
                        offset: Some(api::shard_offset::Offset::SpecialOffset(
                            api::SpecialOffset::Earliest as i32,
                        )),
                    });
                })
            }
            ("ReadShardStream", Fault::IgnoreMaxBatches) => {
                decoded(|read: &mut api::ReadShardStreamRequest| read.max_read_batches = 0)
            }
            ("ReadStream", Fault::IgnoreMaxBatches) => {
                decoded(|read: &mut api::ReadStreamRequest| read.max_read_batches = 0)
            }
            ("ReadStreamByKey", Fault::OtherKey) => {
                decoded(|read: &mut api::ReadStreamByKeyRequest| read.key.push('0'))
            }
            _ => return None,
        })
    }

    /// Returns the transformation of response messages, if this fault has one.
    pub(crate) fn of_responses(self, method: &str) -> Option<Change> {
        Some(match (method, self) {
            ("StreamingFetch", Fault::Duplicate) => Box::new(|message| vec![message.clone(), message]),
            ("StreamingFetch", Fault::Reorder) => {
                let mut held: VecDeque<Bytes> = VecDeque::new();
                Box::new(move |message| match held.pop_front() {
                    Some(earlier) => vec![message, earlier],
                    None => {
                        held.push_back(message);
                        Vec::new()
                    }
                })
            }
            ("StreamingFetch", Fault::LoseBatches) => {
                let mut lose = true;
                Box::new(move |message| {
                    lose = !lose;
                    if lose { Vec::new() } else { vec![message] }
                })
            }
            ("StreamingFetch", Fault::SkipPoison) => {
                Box::new(|message| if is_readable(&message) { vec![message] } else { Vec::new() })
            }
            ("StreamingFetch", Fault::WrongCompression) => {
                let mut seen = HashSet::new();
                decoded(move |response: &mut api::StreamingFetchResponse| {
                    let Some(received) = &mut response.received_records else { return };
                    let batch = received.record_ids.first().map(|id| (id.shard_id, id.batch_id));
                    if !seen.insert(batch)
                        && let Some(record) = &mut received.record
                    {
                        record.compression_type = i32::from(record.compression_type == 0);
                    }
                })
            }
            ("ListShards", Fault::WrongRanges) => decoded(|list: &mut api::ListShardsResponse| {
                let mut ids: Vec<u64> = list.shards.iter().map(|shard| shard.shard_id).collect();
                ids.rotate_left(1);
                list.shards.iter_mut().zip(ids).for_each(|(shard, id)| shard.shard_id = id);
            }),
            ("GetStream", Fault::WrongDescriptions) => decoded(|answer: &mut api::GetStreamResponse| {
                answer.stream.iter_mut().for_each(|stream| stream.shard_count += 1);
            }),
            ("GetSubscription", Fault::WrongDescriptions) => {
                decoded(|answer: &mut api::GetSubscriptionResponse| {
                    answer
                        .subscription
                        .iter_mut()
                        .for_each(|subscription| subscription.ack_timeout_seconds += 1);
                })
            }
            _ => return None,
        })
    }

    /// Returns the response to send without calling the server, if any.
    pub(crate) fn instead(self, method: &str) -> Option<Vec<u8>> {
        match (method, self) {
            ("DeleteStream" | "DeleteSubscription", Fault::ForgetDeletes) => Some(Vec::new()),
            ("TrimStream" | "TrimShard" | "TrimShards", Fault::IgnoreTrims) => Some(Vec::new()),
            ("SendAdminCommand" | "SeekSubscription" | "AlterStream", Fault::IgnoreCommands) => {
                Some(Vec::new())
            }
            _ => None,
        }
    }

    /// Returns the response that replaces a server error with this status, if any.
    pub(crate) fn refusal(self, method: &str, status: Code) -> Option<Vec<u8>> {
        match (method, self, status) {
            ("CreateStream", Fault::EveryCreatorWins, Code::AlreadyExists) => Some(Vec::new()),
            ("Append", Fault::AcceptEverything, _) => {
                let record_ids = vec![api::RecordId { shard_id: 1, batch_id: 1, batch_index: 0 }];
                Some(api::AppendResponse { record_ids, ..Default::default() }.encode_to_vec())
            }
            _ => None,
        }
    }
}

fn newest() -> api::ShardOffset {
    let latest = api::shard_offset::Offset::SpecialOffset(api::SpecialOffset::Latest as i32);
    api::ShardOffset { offset: Some(latest) }
}

/// Applies `change` to each decoded message. An undecodable message passes unchanged.
pub(crate) fn decoded<M: Message + Default>(mut change: impl FnMut(&mut M) + Send + 'static) -> Change {
    Box::new(move |message| match M::decode(message.clone()) {
        Ok(mut decoded) => {
            change(&mut decoded);
            vec![decoded.encode_to_vec().into()]
        }
        Err(_) => vec![message],
    })
}

fn is_readable(message: &Bytes) -> bool {
    let Ok(response) = api::StreamingFetchResponse::decode(message.clone()) else { return false };
    let Some(record) = response.received_records.and_then(|received| received.record) else { return true };
    let Ok(kind) = api::CompressionType::try_from(record.compression_type) else { return false };
    let content = decompress(kind, &record.payload, MAX_CONTENT);
    content.is_ok_and(|content| split_records(&content).is_ok())
}

/// Acknowledges an append without forwarding it.
pub(crate) fn forget(request: http::Request<Body>) -> http::Response<Body> {
    let mut next = 2_000_000_000_000_000_000;
    let acknowledge = move |message: Bytes| {
        let Ok(append) = api::AppendRequest::decode(message) else { return Vec::new() };
        next += 1;
        let record_ids = (0..append.records.map_or(0, |records| records.batch_size))
            .map(|batch_index| api::RecordId { shard_id: append.shard_id, batch_id: next, batch_index })
            .collect();
        let answer =
            api::AppendResponse { stream_name: append.stream_name, shard_id: append.shard_id, record_ids };
        vec![answer.encode_to_vec().into()]
    };
    respond(MessageBody::new(request.into_body(), Box::new(acknowledge)).with_ok_trailers())
}

/// Builds a response that the proxy sends itself.
pub(crate) fn respond(body: MessageBody) -> http::Response<Body> {
    let mut response = http::Response::new(Body::new(body));
    response.headers_mut().insert("content-type", http::HeaderValue::from_static("application/grpc"));
    response
}
