//! The raw adapter's management calls. Only the calls and result fields that the scenarios use are implemented.

use crate::command::{Answer, Client, ids, number, option, shard, shard_offset, stream_offset, text};
use hstreamdb_proto::{api, metadata};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tonic::{Request, Status, metadata::BinaryMetadataValue};

/// Makes a call by its name in the core's table.
pub async fn manage(client: &mut Client, command: &Value) -> Answer {
    let arguments = &command["arguments"];
    let (stream_name, subscription_id) =
        (text(arguments, "stream").to_owned(), text(arguments, "subscription").to_owned());
    let name = text(arguments, "name").to_owned();
    let answer = match text(command, "name") {
        "create_stream" => {
            let request = api::Stream {
                stream_name: name,
                replication_factor: number(option(arguments, "replication_factor"), 1) as u32,
                backlog_duration: number(option(arguments, "backlog_duration_secs"), 86_400) as u32,
                shard_count: number(option(arguments, "shard_count"), 1) as u32,
                creation_time: None,
            };
            stream(client.create_stream(request).await?.into_inner())
        }
        "delete_stream" => {
            let request = api::DeleteStreamRequest {
                stream_name: name,
                ignore_non_exist: arguments["ignore_missing"] == true,
                force: arguments["force"] == true,
            };
            client.delete_stream(request).await?;
            Value::Null
        }
        "get_stream" => {
            let found = client.get_stream(api::GetStreamRequest { name }).await?.into_inner().stream;
            stream(found.unwrap_or_default())
        }
        "list_streams" => {
            let streams = match arguments["prefix"].as_str() {
                Some(prefix) => {
                    let request = api::ListStreamsWithPrefixRequest { prefix: prefix.into() };
                    client.list_streams_with_prefix(request).await?
                }
                None => client.list_streams(api::ListStreamsRequest {}).await?,
            };
            streams.into_inner().streams.into_iter().map(stream).collect()
        }
        "list_shards" => {
            let mut shards =
                client.list_shards(api::ListShardsRequest { stream_name }).await?.into_inner().shards;
            // The server lists shards in lexical order.
            shards.sort_by_key(|shard| shard.start_hash_range_key.parse::<u128>().unwrap_or(u128::MAX));
            let shards = shards.into_iter().map(|shard| {
                json!({
                    "id": shard.shard_id.to_string(),
                    "start": shard.start_hash_range_key,
                    "end": shard.end_hash_range_key,
                })
            });
            shards.collect()
        }
        "tail_record_id" => {
            let request = api::GetTailRecordIdRequest { stream_name, shard_id: shard(arguments)? };
            let tail = client.get_tail_record_id(request).await?.into_inner().tail_record_id;
            newest(client, tail.unwrap_or_default()).await?.to_string().into()
        }
        "trim_stream" | "trim_shard" if arguments["before"].as_str().is_some_and(names_records) => {
            trim_before(client, stream_name, arguments).await?;
            Value::Null
        }
        "trim_stream" => {
            let trim_point = stream_offset(&arguments["before"])?;
            client.trim_stream(api::TrimStreamRequest { stream_name, trim_point }).await?;
            Value::Null
        }
        "trim_shard" => {
            let (shard_id, trim_point) = (shard(arguments)?, shard_offset(&arguments["before"])?);
            client.trim_shard(api::TrimShardRequest { stream_name, shard_id, trim_point }).await?;
            Value::Null
        }
        "trim_shards" => {
            let record_ids = ids(arguments)?.iter().map(ToString::to_string).collect();
            let request = api::TrimShardsRequest { stream_name, record_ids };
            let points: BTreeMap<_, _> =
                client.trim_shards(request).await?.into_inner().trim_points.into_iter().collect();
            points.into_values().collect()
        }
        "create_subscription" => {
            let created = client.create_subscription(new_subscription(arguments)?).await?;
            subscription(created.into_inner())
        }
        "get_subscription" => {
            let request = api::GetSubscriptionRequest { id: subscription_id };
            let found = client.get_subscription(request).await?.into_inner().subscription;
            subscription(found.unwrap_or_default())
        }
        "list_subscriptions" => {
            let listed = match arguments["prefix"].as_str() {
                Some(prefix) => {
                    let request = api::ListSubscriptionsWithPrefixRequest { prefix: prefix.into() };
                    client.list_subscriptions_with_prefix(request).await?
                }
                None => client.list_subscriptions(api::ListSubscriptionsRequest {}).await?,
            };
            listed.into_inner().subscription.into_iter().map(subscription).collect()
        }
        "delete_subscription" => {
            let force = arguments["force"] == true;
            client.delete_subscription(api::DeleteSubscriptionRequest { subscription_id, force }).await?;
            Value::Null
        }
        "list_consumers" => {
            let request = api::ListConsumersRequest { subscription_id };
            let consumers = client.list_consumers(request).await?.into_inner().consumers;
            consumers.into_iter().map(|consumer| json!({ "name": consumer.name })).collect()
        }
        other => return Err(Status::unimplemented(format!("no call {other:?}"))),
    };
    Ok(json!({ "answer": answer }))
}

/// Returns the id of the last record in the newest batch. The server reports only the batch.
async fn newest(client: &mut Client, tail: api::RecordId) -> Result<api::RecordId, Status> {
    let at = shard_offset(&tail.to_string().into())?;
    let (shard_id, max_read_batches) = (tail.shard_id, 1);
    let request =
        api::ReadShardStreamRequest { shard_id, from: at, until: at, max_read_batches, ..Default::default() };
    let read = client.read_shard_stream(request).await?.into_inner().message().await?.unwrap_or_default();
    Ok(read.received_records.first().and_then(|batch| batch.record_ids.last()).copied().unwrap_or(tail))
}

/// Whether an offset is a time or a record id. A trim keeps the records that such an offset names.
fn names_records(offset: &str) -> bool {
    !matches!(offset, "earliest" | "latest")
}

/// Trims before a record, or before a time. A trim by time applies to the named shard, or to all shards.
async fn trim_before(client: &mut Client, stream_name: String, arguments: &Value) -> Result<(), Status> {
    let before = text(arguments, "before");
    let record_ids = match shard(arguments) {
        _ if before.contains('-') => vec![before.to_owned()],
        Ok(shard) => vec![format!("{shard}-0-0")],
        Err(_) => Vec::new(),
    };
    let mut request = Request::new(api::TrimShardsRequest { stream_name, record_ids });
    if !before.contains('-') {
        let time = before.parse().map_err(|_| Status::invalid_argument("before"))?;
        request.metadata_mut().insert(metadata::TRIM_BEFORE, time);
    }
    client.trim_shards(request).await.map(drop)
}

fn new_subscription(arguments: &Value) -> Result<Request<api::Subscription>, Status> {
    let latest = option(arguments, "offset") == "latest";
    let mut request = Request::new(api::Subscription {
        subscription_id: text(arguments, "subscription").to_owned(),
        stream_name: text(arguments, "stream").to_owned(),
        ack_timeout_seconds: number(option(arguments, "ack_timeout_secs"), 600) as i32,
        max_unacked_records: number(option(arguments, "max_unacked_records"), 10_000) as i32,
        offset: i32::from(latest),
        creation_time: None,
    });
    let keys = request.metadata_mut();
    for (name, key) in [
        ("redeliver_on_disconnect", metadata::REDELIVER_ON_DISCONNECT),
        ("max_deliveries", metadata::MAX_DELIVERIES),
    ] {
        if let Some(value) = arguments["options"].get(name) {
            let value = value.to_string().parse();
            keys.insert(key, value.map_err(|_| Status::invalid_argument(name))?);
        }
    }
    if let Some(stream) = option(arguments, "dead_letter_stream").as_str() {
        keys.insert_bin(metadata::DEAD_LETTER_STREAM, BinaryMetadataValue::from_bytes(stream.as_bytes()));
    }
    Ok(request)
}

fn stream(found: api::Stream) -> Value {
    json!({
        "name": found.stream_name,
        "shard_count": found.shard_count,
        "replication_factor": found.replication_factor,
        "backlog_duration_secs": found.backlog_duration,
    })
}

fn subscription(found: api::Subscription) -> Value {
    json!({
        "offset": if found.offset == 0 { "earliest" } else { "latest" },
        "id": found.subscription_id,
        "stream": found.stream_name,
        "ack_timeout_secs": found.ack_timeout_seconds,
        "max_unacked_records": found.max_unacked_records,
    })
}
