//! Creates streams.

use super::{
    idempotent::Existing,
    streams::{StreamInfo, StreamOptions},
};
use crate::{
    client::Client,
    cluster::Target,
    error::{Error, ErrorKind, Result},
    retry::Operation,
    spelling::advice,
};
use hstreamdb_proto::{api, management::CreateLimitedStreamRequest, metadata::REPLICATION_CHOSEN};
use tonic::{Request, metadata::MetadataValue};

const OPERATION: &str = "create stream";
const NO_LIMITS: &str = "the server has no size limits and no idempotency keys, and nothing was created; \
                         leave out {retention_bytes} and {idempotency_window_secs}";
const MAX_RETENTION_SECS: u32 = i32::MAX.cast_unsigned();

impl StreamOptions {
    /// Returns the settings of a new stream, with the defaults filled in.
    pub(super) fn request(&self, name: &str) -> CreateLimitedStreamRequest {
        CreateLimitedStreamRequest {
            stream_name: name.to_owned(),
            replication_factor: self.chosen.replication_factor,
            backlog_duration_secs: self.chosen.backlog_duration_secs.unwrap_or(0),
            shard_count: self.chosen.shard_count.unwrap_or(1),
            retention_bytes: self.chosen.retention_bytes.unwrap_or(0),
            idempotency_window_secs: self.chosen.idempotency_window_secs,
        }
    }
}

impl Client {
    /// Creates a stream, or returns the existing one.
    ///
    /// # Errors
    /// - `AlreadyExists` if [`if_not_exists`](StreamOptions::if_not_exists) is false.
    /// - `FailedPrecondition` if the stream exists with another number of shards or less protection than was given.
    /// - `InvalidArgument` if the server rejects the name or an option.
    /// - `Unimplemented` if the server does not support one of the options. Nothing was created.
    /// - `OutcomeUnknown` if `if_not_exists` is false and the connection broke after the request was sent.
    pub async fn create_stream(&self, name: &str, options: StreamOptions) -> Result<StreamInfo> {
        let request = options.request(name);
        let created = if options.if_not_exists.unwrap_or(true) {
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
        if request.retention_bytes == 0 && request.idempotency_window_secs.is_none() {
            return self.create_unlimited(operation, request).await;
        }
        match self.manage(operation, Some(&request.stream_name), Target::Any, request.clone()).await {
            Err(error) if error.kind() == ErrorKind::Unimplemented => {
                Err(error.with_message(advice(NO_LIMITS)))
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
            && !self.cluster.has_extensions().await?;
        Ok(Existing {
            comparison: options.chosen.compare(&stream, retention_bytes, window_secs),
            resource: stream,
            may_be_incomplete,
        })
    }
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
