//! Creates streams.

use super::{
    idempotent::Existing,
    stream_changes::AlterStreamOptions,
    streams::{StreamInfo, StreamOptions},
};
use crate::{
    client::Client,
    cluster::{Settings, Target},
    error::{Error, ErrorKind, Result},
    retry::{Effect, Operation},
    spelling::advice,
};
use hstreamdb_proto::{
    api,
    edition::Scope,
    management::{ChosenStreamSettings, CreateLimitedStreamRequest},
    metadata::REPLICATION_CHOSEN,
};
use tonic::{Request, metadata::MetadataValue};

const OPERATION: &str = "create stream";
const DEFAULT_RETENTION_SECS: u32 = 86_400;
const MAX_RETENTION_SECS: u32 = i32::MAX.cast_unsigned();

impl StreamOptions {
    /// Adds the edition's values for the options that are not given.
    fn resolved(self, client: &Settings) -> Result<Self> {
        let edition = client
            .defaults(Scope::Stream)
            .try_fold(Self::new(), |options, (name, value)| options.set(name, value))?;
        let given = self.chosen;
        let default = edition.chosen;
        let chosen = ChosenStreamSettings {
            replication_factor: given.replication_factor.or(default.replication_factor),
            backlog_duration_secs: given.backlog_duration_secs.or(default.backlog_duration_secs),
            shard_count: given.shard_count.or(default.shard_count),
            retention_bytes: given.retention_bytes.or(default.retention_bytes),
            idempotency_window_secs: given.idempotency_window_secs.or(default.idempotency_window_secs),
        };
        Ok(StreamOptions { chosen, if_not_exists: self.if_not_exists.or(edition.if_not_exists) })
    }

    /// Returns the settings of a new stream, with the defaults filled in.
    pub(super) fn request(&self, name: &str) -> CreateLimitedStreamRequest {
        CreateLimitedStreamRequest {
            stream_name: name.to_owned(),
            replication_factor: self.chosen.replication_factor,
            backlog_duration_secs: self.chosen.backlog_duration_secs.unwrap_or(DEFAULT_RETENTION_SECS),
            shard_count: self.chosen.shard_count.unwrap_or(1),
            retention_bytes: self.chosen.retention_bytes.unwrap_or(0),
            idempotency_window_secs: self.chosen.idempotency_window_secs,
        }
    }
}

impl Client {
    /// Creates a stream. With an edition or [`if_not_exists`](StreamOptions::if_not_exists), returns the existing
    /// stream if there is one.
    ///
    /// # Errors
    /// - `AlreadyExists`, unless `if_not_exists` is set.
    /// - `FailedPrecondition` if `if_not_exists` is set and the stream has another number of shards than was given.
    /// - `InvalidArgument` if the server rejects the name or an option.
    /// - `Unimplemented` if the server does not support one of the options. Nothing was created.
    /// - `OutcomeUnknown` if the connection broke after the request was sent. Only with `if_not_exists` does the client
    ///   retry instead. Also if the server may have created the stream without its size limit.
    pub async fn create_stream(&self, name: &str, options: StreamOptions) -> Result<StreamInfo> {
        let resolved = options.resolved(self.cluster.settings())?;
        let request = resolved.request(name);
        let created = if resolved.if_not_exists == Some(true) {
            let create = || self.send_creation(Operation::repeatable(OPERATION), &request);
            self.create_unless_exists(create, || self.existing_stream(name, options)).await
        } else {
            self.send_creation(Operation::once(OPERATION), &request).await
        };
        created.map(StreamInfo::from).map_err(|error| explain_retention(error, request.backlog_duration_secs))
    }

    async fn send_creation(
        &self,
        operation: Operation,
        request: &CreateLimitedStreamRequest,
    ) -> Result<api::Stream> {
        if request.idempotency_window_secs.is_some() {
            let node = self.node_for_window(operation, &request.stream_name).await?;
            return self.manage(operation, Some(&request.stream_name), node, request.clone()).await;
        }
        if request.retention_bytes == 0 {
            return self.create_unlimited(operation, request).await;
        }
        match self.manage(operation, Some(&request.stream_name), Target::Any, request.clone()).await {
            Err(error) if error.kind() == ErrorKind::Unimplemented => {
                self.create_then_limit(operation, request).await
            }
            created => created,
        }
    }

    /// Makes the upstream call, which has no size limit.
    async fn create_unlimited(
        &self,
        operation: Operation,
        request: &CreateLimitedStreamRequest,
    ) -> Result<api::Stream> {
        let stream = api::Stream {
            stream_name: request.stream_name.clone(),
            replication_factor: request.replication_factor.unwrap_or(1),
            backlog_duration: request.backlog_duration_secs,
            shard_count: request.shard_count,
            creation_time: None,
        };
        let created = self.cluster.call(operation, Some(&request.stream_name), Target::Any, |mut client| {
            let mut message = Request::new(stream.clone());
            if request.replication_factor.is_some() {
                message.metadata_mut().insert(REPLICATION_CHOSEN, MetadataValue::from_static("1"));
            }
            async move { client.create_stream(message).await }
        });
        created.await
    }

    /// Creates a stream with a size limit in two calls, for a node before 0.7.
    async fn create_then_limit(
        &self,
        operation: Operation,
        request: &CreateLimitedStreamRequest,
    ) -> Result<api::Stream> {
        let name = request.stream_name.as_str();
        let created = match self.stream_storage(name).await {
            Err(error) if error.kind() == ErrorKind::Unimplemented => {
                let text = advice(
                    "the server has no size limits, and nothing was created; leave out {retention_bytes}",
                );
                return Err(error.with_operation(OPERATION).with_message(text));
            }
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.with_operation(OPERATION)),
            Err(_) if operation.effect == Effect::Repeatable => self.create_missing(request).await?,
            _ => self.create_unlimited(operation, request).await?,
        };
        match self
            .alter_stream(name, AlterStreamOptions::new().retention_bytes(request.retention_bytes))
            .await
        {
            Ok(_) => Ok(created),
            Err(error) => Err(without_limit(error, "was created")),
        }
    }

    /// Creates a stream that did not exist a moment ago, without its limit.
    ///
    /// After a lost response, `AlreadyExists` may refer to this call's own stream. The stream counts as that if it has
    /// the requested settings and no limit.
    async fn create_missing(&self, request: &CreateLimitedStreamRequest) -> Result<api::Stream> {
        match self.create_unlimited(Operation::once(OPERATION), request).await {
            Err(error) if error.may_have_been_applied() => {}
            created => return created,
        }
        let unknown = |error| without_limit(error, "may have been created");
        let refusal = match self.create_unlimited(Operation::repeatable(OPERATION), request).await {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => error,
            created => return created.map_err(unknown),
        };
        let stream = self.stream_message(&request.stream_name).await.map_err(unknown)?;
        let is_own = (stream.shard_count, stream.backlog_duration)
            == (request.shard_count, request.backlog_duration_secs)
            && self.stream_storage(&request.stream_name).await.map_err(unknown)?.retention_bytes == 0;
        if is_own { Ok(stream) } else { Err(refusal) }
    }

    async fn existing_stream(&self, name: &str, options: StreamOptions) -> Result<Existing<api::Stream>> {
        let stream = self.stream_message(name).await?;
        let (retention_bytes, window_secs) =
            match (options.chosen.retention_bytes, options.chosen.idempotency_window_secs) {
                (None, None) => (0, None),
                _ => match self.stream_storage(name).await {
                    Err(error) if error.kind() == ErrorKind::Unimplemented => (0, None),
                    storage => {
                        storage.map(|storage| (storage.retention_bytes, storage.idempotency_window_secs))?
                    }
                },
            };
        // An upstream server does not create a stream and its shards atomically.
        let may_be_incomplete = stream.shard_count < options.chosen.shard_count.unwrap_or(1)
            && !self.cluster.any_node_has(|node| node.subscription_policy).await?;
        Ok(Existing {
            comparison: options.chosen.compare(&stream, retention_bytes, window_secs),
            resource: stream,
            may_be_incomplete,
        })
    }
}

/// Returns the error for a failure between the creation of a stream and the setting of its size limit.
fn without_limit(error: Error, what_happened: &str) -> Error {
    error.with_operation(OPERATION).with_kind(ErrorKind::OutcomeUnknown).map_message(|cause| {
        format!("the stream {what_happened}, but may have no size limit; alter the stream to set it: {cause}")
    })
}

/// Rewords the refusal of a long retention time, which the server reports as a negative number.
///
/// The client does not refuse such a time itself, because the protocol allows it.
fn explain_retention(error: Error, seconds: u32) -> Error {
    error.map_message(|text| {
        if seconds > MAX_RETENTION_SECS && text.contains("backlogDuration") {
            format!(
                "the retention time is {seconds} seconds, but can be at most {MAX_RETENTION_SECS} (68 years); \
                 0 is unlimited"
            )
        } else {
            text.to_owned()
        }
    })
}
