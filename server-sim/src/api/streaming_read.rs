//! The streaming read RPCs: by shard, by stream and by key.

use super::capabilities::with_capabilities;
use super::response_encoder::encoded;
use super::response_stream::responses;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::reader::{Offset, ReadPlan, ShardRange, by_key as key_reader, run};
use crate::records::received::with_each_id;
use crate::store::{LogStore, ShardId, background};
use crate::stream::Stream;
use futures::FutureExt as _;
use futures::stream::BoxStream;
use hstreamdb_proto::extension::{MAX_READS, ReadShardsRequest};
use hstreamdb_proto::management::{GetDueTimesRequest, GetDueTimesResponse};
use hstreamdb_proto::{api as wire, metadata};
use prost::Message;
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Response, Status, Streaming};

pub(super) type Responses<T> = Response<BoxStream<'static, Result<T, Status>>>;

/// Number of responses buffered for a slow client. Each may take 4 MiB.
pub(super) const BUFFERED_RESPONSES: usize = 1;

pub(super) async fn shard(
    node: &Access,
    request: Request<wire::ReadShardStreamRequest>,
) -> Result<Responses<wire::ReadShardStreamResponse>> {
    let tell_gaps = asks(&request, metadata::READ_GAPS);
    let short_ids = asks(&request, metadata::ID_RUNS);
    let request = request.into_inner();
    let (from, until) = (Offset::of_shard(request.from)?, Offset::of_shard(request.until)?);
    let Resources { log, .. } = node.shard(Right::Read, request.shard_id)?;
    let range = ShardRange::resolve(&**log, request.shard_id, from, until).await?;
    let plan = ReadPlan {
        shards: vec![(request.shard_id, range)],
        max_batches: request.max_read_batches,
        tell_gaps,
    };
    Ok(start(node, plan, short_ids, |received_records| wire::ReadShardStreamResponse { received_records }))
}

pub(super) async fn single_shard(
    node: &Access,
    request: Request<wire::ReadSingleShardStreamRequest>,
) -> Result<Responses<wire::ReadSingleShardStreamResponse>> {
    let tell_gaps = asks(&request, metadata::READ_GAPS);
    let short_ids = asks(&request, metadata::ID_RUNS);
    let request = request.into_inner();
    let (stream, log) = named(node, &request.stream_name).await?;
    let [shard] = &stream.shards[..] else {
        let text = format!("stream {} has {} shards", stream.name, stream.shards.len());
        return Err(ServerError::new(Class::TooManyShardCount, text));
    };
    let (from, until) = (Offset::of_shard(request.from)?, Offset::of_shard(request.until)?);
    let range = ShardRange::resolve(&**log, shard.id, from, until).await?;
    let plan = ReadPlan { shards: vec![(shard.id, range)], max_batches: request.max_read_batches, tell_gaps };
    Ok(start(node, plan, short_ids, |received_records| wire::ReadSingleShardStreamResponse {
        received_records,
    }))
}

pub(super) async fn stream(
    node: &Access,
    request: Request<wire::ReadStreamRequest>,
) -> Result<Responses<wire::ReadStreamResponse>> {
    let tell_gaps = asks(&request, metadata::READ_GAPS);
    let short_ids = asks(&request, metadata::ID_RUNS);
    let request = request.into_inner();
    let (stream, log) = named(node, &request.stream_name).await?;
    let (from, until) = (Offset::of_stream(request.from)?, Offset::of_stream(request.until)?);
    let reads = stream.shards.iter().map(|shard| (shard.id, from, until)).collect();
    let shards = ShardRange::resolve_all(&**log, reads).await?;
    let plan = ReadPlan { shards, max_batches: request.max_read_batches, tell_gaps };
    Ok(start(node, plan, short_ids, |received_records| wire::ReadStreamResponse { received_records }))
}

/// Reads several shards in one call, each from its own position.
pub(super) async fn shards(
    node: &Access,
    request: Request<ReadShardsRequest>,
) -> Result<Responses<wire::ReadStreamResponse>> {
    let tell_gaps = asks(&request, metadata::READ_GAPS);
    let short_ids = asks(&request, metadata::ID_RUNS);
    let reads = request.into_inner().reads;
    if reads.len() > MAX_READS {
        let text = format!("{} shards in one call; this server takes at most {MAX_READS}", reads.len());
        return Err(ServerError::new(Class::InvalidRequest, text));
    }
    let mut ranges = Vec::with_capacity(reads.len());
    for read in reads {
        if read.max_read_batches > 0 {
            let text = "a read of several shards takes no limit of batches";
            return Err(ServerError::new(Class::InvalidRequest, text));
        }
        let (from, until) = (Offset::of_shard(read.from)?, Offset::of_shard(read.until)?);
        node.shard(Right::Read, read.shard_id)?;
        ranges.push((read.shard_id, from, until));
    }
    let shards = ShardRange::resolve_all(&*node.as_server().log, ranges).await?;
    let plan = ReadPlan { shards, max_batches: 0, tell_gaps };
    Ok(start(node, plan, short_ids, |received_records| wire::ReadStreamResponse { received_records }))
}

pub(super) async fn by_key(
    node: &Access,
    request: Request<Streaming<wire::ReadStreamByKeyRequest>>,
) -> Result<Responses<wire::ReadStreamByKeyResponse>> {
    let (sender, receiver) = mpsc::channel(BUFFERED_RESPONSES);
    let tell_gaps = asks(&request, metadata::READ_GAPS);
    let requests = request.into_inner();
    // The first message names the stream.
    let reader = node.clone();
    let named = Arc::new(OnceLock::<String>::new());
    let ended = node.ends_read({
        let named = named.clone();
        move |node| named.get().map_or(Ok(()), |name| node.stream(Right::Read, name).map(drop))
    });
    let find = move |name: String| {
        let find = async move {
            named.get_or_init(|| name.clone());
            let found = reader.current()?.stream(Right::Read, &name)?.streams.find(&name).await?;
            found.ok_or_else(|| ServerError::new(Class::StreamNotFound, name))
        };
        find.boxed()
    };
    background::spawn(key_reader::run(
        node.somewhere(Right::Read)?.log.clone(),
        find,
        node.responses.clone(),
        tell_gaps,
        requests,
        ended,
        sender,
    ));
    Ok(begin(tell_gaps, responses(receiver)))
}

/// Returns the due times of records that a client has read, possibly through another node.
pub(super) async fn due_times(node: &Access, request: GetDueTimesRequest) -> Result<GetDueTimesResponse> {
    let GetDueTimesRequest { shard_id, batch_id } = request;
    let streams = &node.somewhere(Right::Read)?.streams;
    if streams.by_shard(shard_id).is_none() {
        streams.catch_up().await?;
    }
    node.shard(Right::Read, shard_id)?.streams.waiting_records(shard_id, batch_id).await
}

/// Starts the read task. The caller's right to each shard was checked when the plan was built.
fn start<R: Message + 'static>(
    node: &Access,
    plan: ReadPlan,
    short_ids: bool,
    respond: impl Fn(Vec<wire::ReceivedRecord>) -> R + Send + Sync + 'static,
) -> Responses<R> {
    let (sender, receiver) = mpsc::channel(BUFFERED_RESPONSES);
    let tell_gaps = plan.tell_gaps;
    let shards: Vec<ShardId> = plan.shards.iter().map(|(shard, _)| *shard).collect();
    let ended = node.ends_read(move |node| {
        let mut checks = shards.iter().map(|shard| node.shard(Right::Read, *shard).map(drop));
        // A deleted shard must not hide a permission error for another shard.
        checks
            .find(|check| matches!(check, Err(error) if error.class() == Some(Class::PermissionDenied)))
            .unwrap_or(Ok(()))
    });
    let respond = move |received| respond(with_ids(received, short_ids));
    background::spawn(run(
        node.as_server().log.clone(),
        plan,
        node.responses.clone(),
        ended,
        sender,
        respond,
    ));
    begin(tell_gaps, responses(receiver))
}

/// Converts record ids to the encoding that the client understands.
pub(super) fn with_ids(received: Vec<wire::ReceivedRecord>, short_ids: bool) -> Vec<wire::ReceivedRecord> {
    if short_ids { received } else { received.into_iter().map(with_each_id).collect() }
}

pub(super) fn asks<T>(request: &Request<T>, key: &str) -> bool {
    request.metadata().get(key).is_some_and(|value| value == "1")
}

/// Builds the response, and confirms gap reporting in its metadata if the client requested it.
pub(super) fn begin<T: Message + 'static>(
    tell_gaps: bool,
    messages: BoxStream<'static, Result<T, Status>>,
) -> Responses<T> {
    let mut response = Response::new(messages);
    if tell_gaps {
        response.metadata_mut().insert(metadata::READ_GAPS, MetadataValue::from_static("1"));
    }
    encoded(with_capabilities(response))
}

/// Finds a stream. An unknown stream gives INTERNAL with plain text, as on upstream servers.
async fn named<'a>(node: &'a Access, name: &str) -> Result<(Arc<Stream>, &'a Arc<dyn LogStore>)> {
    let missing = || ServerError::plain(Code::Internal, format!("stream {name} is not found"));
    let Resources { streams, log, .. } = node.stream(Right::Read, name)?;
    Ok((streams.find(name).await?.ok_or_else(missing)?, log))
}
