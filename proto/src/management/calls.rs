//! Makes management calls, and maps each to its admin command for nodes before 0.7.
//!
//! The commands and headings here are those of released servers, so they never change.

use super::command::{Command, Row};
use super::messages::{seek_subscription_request::To, *};
use crate::api::{RecordId, SpecialOffset, Stream};
use crate::error_body::ErrorBody;
use crate::unary::{Transport, call_unary, is_missing_call};
use prost::Message;
use tonic::client::Grpc;
use tonic::{Code, Request, Response, Status};

type Result<T, E = Status> = std::result::Result<T, E>;

/// The request of a management call.
pub trait ManagementCall: Message + Clone + 'static {
    /// The response.
    type Response: Message + Default + 'static;
    /// The path of the RPC.
    const PATH: &'static str;

    /// Returns the equivalent admin command.
    ///
    /// # Errors
    /// INVALID_ARGUMENT if the request cannot be written as one, UNIMPLEMENTED if there is none.
    fn command(&self) -> Result<Command>;

    /// Converts the table of that command.
    ///
    /// # Errors
    /// Fails if a cell is missing or invalid.
    fn read(rows: &[Row]) -> Result<Self::Response>;
}

/// Makes a management call. If the node lacks the RPC, or a proxy's allow-list does, sends the admin command instead.
///
/// # Errors
/// The server's status. UNIMPLEMENTED if it lacks the command too.
pub async fn call<T: Transport, C: ManagementCall>(
    mut grpc: Grpc<T>,
    request: Request<C>,
) -> Result<Response<C::Response>> {
    let metadata = request.metadata().clone();
    let message = request.get_ref().clone();
    match call_unary(&mut grpc, C::PATH, request).await {
        Err(status) if is_missing_call(&status) || is_refused_by_proxy(&status) => {}
        response => return response,
    }
    let (metadata, rows, extensions) = message.command()?.run(&mut grpc, &metadata).await?.into_parts();
    Ok(Response::from_parts(metadata, C::read(&rows)?, extensions))
}

fn is_refused_by_proxy(status: &Status) -> bool {
    status.code() == Code::PermissionDenied && ErrorBody::parse(status.message()).is_none()
}

/// Repeats `RedriveSubscription` until it is complete, and returns the number of records.
///
/// # Errors
/// The first error of `redrive`.
pub async fn redrive_all<E, F: Future<Output = Result<RedriveSubscriptionResponse, E>>>(
    mut redrive: impl FnMut() -> F,
) -> Result<u64, E> {
    let mut total = 0_u64;
    loop {
        let RedriveSubscriptionResponse { records, is_complete } = redrive().await?;
        total = total.saturating_add(records);
        if is_complete {
            return Ok(total);
        }
    }
}

macro_rules! calls {
    ($($rpc:ident($request:ty) -> $response:ty {
        |$call:pat_param| $command:expr, |$rows:ident| $read:expr $(,)?
    })*) => {
        $(impl ManagementCall for $request {
            type Response = $response;
            const PATH: &'static str = concat!("/hstream.extension.Extensions/", stringify!($rpc));

            fn command(&self) -> Result<Command> {
                let $call = self;
                Ok($command)
            }

            fn read($rows: &[Row]) -> Result<$response> {
                Ok($read)
            }
        })*
    };
}

calls! {
    GetSubscriptionLag(GetSubscriptionLagRequest) -> SubscriptionLag {
        |call| Command::new("sub lag").name(&*call.subscription_id)?.newer_flag("--oldest"),
        |rows| SubscriptionLag::of(each(rows, shard_lag)?),
    }
    SeekSubscription(SeekSubscriptionRequest) -> SeekSubscriptionResponse {
        |call| seek(call)?,
        |rows| SeekSubscriptionResponse { next: each(rows, first_record)? },
    }
    RedriveSubscription(RedriveSubscriptionRequest) -> RedriveSubscriptionResponse {
        |call| Command::new("sub redrive").name(&*call.subscription_id)?,
        |rows| redriven(Row::only(rows)?)?,
    }
    GetSubscriptionPolicy(GetSubscriptionPolicyRequest) -> SubscriptionPolicy {
        |call| Command::new("sub policies").name(&*call.subscription_id)?.word("--exact"),
        |rows| policy(Row::only(rows)?)?,
    }
    ListSubscriptionPolicies(ListSubscriptionPoliciesRequest) -> ListSubscriptionPoliciesResponse {
        |call| Command::new("sub policies").name(Some(&*call.prefix).filter(|prefix| !prefix.is_empty()))?,
        |rows| ListSubscriptionPoliciesResponse { policies: each(rows, policy)? },
    }
    AlterStream(AlterStreamRequest) -> StreamRetention {
        |call| Command::new("stream alter")
            .name(&*call.stream_name)?
            .flag("--backlog-duration", call.backlog_duration_secs)
            .flag("--retention-bytes", call.retention_bytes)
            .flag("--idempotency-window", call.idempotency_window_secs),
        |rows| retention(Row::only(rows)?)?,
    }
    GetStreamStorage(GetStreamStorageRequest) -> StreamStorage {
        |call| Command::new("stream storage").name(&*call.stream_name)?,
        |rows| storage(Row::only(rows)?)?,
    }
    RaiseReplicas(RaiseReplicasRequest) -> ChangedReplicas {
        |call| Command::new("stream raise-replicas")
            .name(call.stream_name.as_deref())?
            .flag("--replication-factor", call.replication_factor),
        |rows| ChangedReplicas { streams: each(rows, replicas)? },
    }
    LowerReplicas(LowerReplicasRequest) -> ChangedReplicas {
        |call| Command::new("stream lower-replicas")
            .name(call.stream_name.as_deref())?
            .flag("--replication-factor", call.replication_factor),
        |rows| ChangedReplicas { streams: each(rows, replicas)? },
    }
    CheckStreams(CheckStreamsRequest) -> CheckStreamsResponse {
        |_| Command::new("stream check"),
        |rows| CheckStreamsResponse { notices: each(rows, notice)? },
    }
}

macro_rules! calls_without_command {
    ($($rpc:ident($request:ty) -> $response:ty, since $release:literal;)*) => {
        $(impl ManagementCall for $request {
            type Response = $response;
            const PATH: &'static str = concat!("/hstream.extension.Extensions/", stringify!($rpc));

            fn command(&self) -> Result<Command> {
                Err(missing(stringify!($rpc), $release))
            }

            fn read(_: &[Row]) -> Result<$response> {
                Err(missing(stringify!($rpc), $release))
            }
        })*
    };
}

calls_without_command! {
    AlterSubscription(AlterSubscriptionRequest) -> SubscriptionSettings, since "0.7";
    GetSubscriptionStatus(GetSubscriptionStatusRequest) -> SubscriptionStatus, since "0.7";
    CreateLimitedStream(CreateLimitedStreamRequest) -> Stream, since "0.7";
    ListProducerNames(ListProducerNamesRequest) -> ListProducerNamesResponse, since "0.7";
    DeleteProducerName(DeleteProducerNameRequest) -> (), since "0.7";
    CheckRetention(CheckRetentionRequest) -> RetentionReport, since "0.8";
    ListFindings(ListFindingsRequest) -> ListFindingsResponse, since "0.9";
    GetStorageUsage(GetStorageUsageRequest) -> StorageUsage, since "0.9";
    GetDueTimes(GetDueTimesRequest) -> GetDueTimesResponse, since "0.8";
    CreateQueue(CreateQueueRequest) -> CreateQueueResponse, since "0.8";
    DeleteQueue(DeleteQueueRequest) -> (), since "0.8";
    GetConnectorHealth(GetConnectorHealthRequest) -> ConnectorHealth, since "0.8";
    CheckConnectors(CheckConnectorsRequest) -> CheckConnectorsResponse, since "0.8";
    ListJobs(ListJobsRequest) -> ListJobsResponse, since "0.9";
    CancelJob(CancelJobRequest) -> CancelJobResponse, since "0.9";
    RetryJob(RetryJobRequest) -> RetryJobResponse, since "0.9";
    GetJob(GetJobRequest) -> GetJobResponse, since "1.0";
    StartScrub(StartScrubRequest) -> (), since "1.0";
    GetScrubStatus(GetScrubStatusRequest) -> ScrubStatus, since "1.0";
}

fn missing(rpc: &str, release: &str) -> Status {
    Status::unimplemented(format!(
        "the call {rpc} needs a server of release {release} or later, and any proxy must allow it"
    ))
}

fn seek(call: &SeekSubscriptionRequest) -> Result<Command> {
    let to = match call.to {
        Some(To::SpecialOffset(offset)) if offset == SpecialOffset::Latest as i32 => "latest".to_owned(),
        Some(To::SpecialOffset(offset)) if offset == SpecialOffset::Earliest as i32 => "earliest".to_owned(),
        Some(To::TimeMs(..=0)) => "earliest".to_owned(),
        Some(To::TimeMs(ms)) => ms.to_string(),
        Some(To::RecordId(record)) => record.to_string(),
        Some(To::SpecialOffset(_)) | None => return Err(Status::invalid_argument("the position is missing")),
    };
    let command = Command::new("sub seek").name(&*call.subscription_id)?.flag("--to", Some(to));
    Ok(if call.force { command.word("--force") } else { command })
}

fn each<T>(rows: &[Row], read: fn(&Row) -> Result<T>) -> Result<Vec<T>> {
    rows.iter().map(read).collect()
}

fn shard_lag(row: &Row) -> Result<ShardLag> {
    Ok(ShardLag {
        shard_id: row.get("Shard ID")?,
        records: row.get("Records Behind")?,
        unacked_records: row.get("Unacked Records")?,
        oldest_ms: row.optional("Oldest Ms")?,
        // Releases without this column estimate on a shared store.
        is_estimate: row.optional("Estimate")?.unwrap_or(true),
        committed_batch_id: row.get("Committed")?,
        delivered_batch_id: row.get("Delivered")?,
        tail_batch_id: row.get("Tail")?,
        batches: row.get("Batches Behind")?,
    })
}

fn first_record(row: &Row) -> Result<RecordId> {
    match row.optional("First Record")? {
        Some(record) => Ok(record),
        // Releases without this column seek to whole batches.
        None => {
            Ok(RecordId { shard_id: row.get("Shard ID")?, batch_id: row.get("First Batch")?, batch_index: 0 })
        }
    }
}

fn redriven(row: &Row) -> Result<RedriveSubscriptionResponse> {
    Ok(RedriveSubscriptionResponse { records: row.get("Records")?, is_complete: row.get("Complete")? })
}

fn policy(row: &Row) -> Result<SubscriptionPolicy> {
    Ok(SubscriptionPolicy {
        subscription_id: row.get("Subscription ID")?,
        redelivery: Some(redelivery(row)?),
        queue: Some(queue(row)?),
        hold_records: row.optional("Hold Records")?.unwrap_or(false),
    })
}

fn redelivery(row: &Row) -> Result<RedeliveryPolicy> {
    Ok(RedeliveryPolicy {
        redeliver_on_disconnect: row.get("Redeliver On Disconnect")?,
        max_deliveries: row.get("Max Deliveries")?,
        dead_letter_stream: row.optional("Dead Letter Stream")?,
    })
}

fn queue(row: &Row) -> Result<QueueSettings> {
    Ok(QueueSettings {
        backoff_base_ms: row.get("Backoff Base Ms")?,
        backoff_max_ms: row.get("Backoff Max Ms")?,
        strict_order: row.get("Strict Order")?,
        shared: row.optional("Shared")?.unwrap_or(false),
        job_queue: false,
        backoff_on_lost_worker: None,
    })
}

fn retention(row: &Row) -> Result<StreamRetention> {
    Ok(StreamRetention {
        backlog_duration_secs: row.get("Backlog Duration")?,
        retention_bytes: row.get("Retention Bytes")?,
        new_records_only: row.get("New Records Only")?,
        notice: row.optional("Notice")?,
        idempotency_window_secs: row.optional("Idempotency Window")?,
    })
}

fn storage(row: &Row) -> Result<StreamStorage> {
    Ok(StreamStorage {
        bytes: row.get("Bytes")?,
        records: row.get("Records")?,
        is_estimate: row.get("Estimate")?,
        retention_bytes: row.get("Retention Bytes")?,
        idempotency_window_secs: row.optional("Idempotency Window")?,
        ..StreamStorage::default()
    })
}

fn replicas(row: &Row) -> Result<StreamReplicas> {
    Ok(StreamReplicas {
        stream_name: row.get("Stream Name")?,
        replication_factor: row.get("Replication Factor")?,
    })
}

fn notice(row: &Row) -> Result<ReplicaNotice> {
    Ok(ReplicaNotice {
        is_reachable: row.get::<String>("Reachable")? == "Yes",
        streams: row.get("Streams")?,
        text: row.get("Notice")?,
    })
}
