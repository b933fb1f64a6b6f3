//! [`Client`] with the methods of the upstream crate.

use super::{
    appender::Appender,
    consumer::ConsumerStream,
    producer::{FlushCallback, Producer},
    reader::ShardReader,
    settings::{ChannelProviderSettings, FlushSettings},
    tls::ClientTlsConfig,
    values::{CompressionType, Consumer, ShardId, Stream, StreamShardOffset, Subscription, SubscriptionId},
};
use crate::{
    admin::DeleteStreamOptions,
    error::{Error, ErrorKind, Result},
    record::Offset,
};
use std::time::Duration;
use tokio::sync::mpsc;

/// A cluster client with the methods of the upstream crate. [`inner`](Self::inner) gives access to the full API.
#[derive(Debug, Clone)]
pub struct Client {
    inner: crate::client::Client,
    tls: Option<ClientTlsConfig>,
}

/// Wraps a client, for example one built with options that the upstream crate lacks.
impl From<crate::client::Client> for Client {
    fn from(inner: crate::client::Client) -> Self {
        Client { inner, tls: None }
    }
}

impl Client {
    /// Connects to a URL such as `hstream://host:6570`, which may list several hosts separated by commas. The scheme
    /// `hstreams://`, or a TLS configuration in the settings, enables TLS for all nodes.
    ///
    /// # Errors
    /// As [`ClientBuilder::connect`](crate::ClientBuilder::connect).
    pub async fn new<Destination: Into<String>>(
        server_url: Destination,
        channel_provider_settings: ChannelProviderSettings,
    ) -> Result<Self> {
        let mut url = server_url.into();
        let tls = channel_provider_settings.tls;
        let mut builder = crate::client::Client::builder();
        if let Some(tls) = &tls {
            if let Some((scheme, rest)) = url.split_once("://")
                && scheme.eq_ignore_ascii_case("hstream")
            {
                url = format!("hstreams://{rest}");
            }
            builder = tls.apply(builder)?;
        }
        let inner = builder.url(url).connect().await?;
        Ok(Client { inner, tls })
    }

    /// Returns the underlying client, which has the full API.
    pub fn inner(&self) -> &crate::client::Client {
        &self.inner
    }

    fn calls(&self) -> crate::client::Client {
        self.inner.for_upstream_api()
    }

    /// Sends a message to a node and returns the node's echo.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Closed`.
    pub async fn echo(&self, message: impl Into<String>) -> Result<String> {
        self.calls().echo(&message.into()).await
    }

    /// Creates a stream.
    ///
    /// # Errors
    /// `AlreadyExists`, and the errors of [`create_stream`](crate::Client::create_stream).
    pub async fn create_stream(&self, stream: Stream) -> Result<Stream> {
        let options = stream.options();
        self.calls().create_stream(&stream.stream_name, options).await.map(Stream::from)
    }

    /// Deletes a stream and its records.
    ///
    /// # Errors
    /// As [`delete_stream`](crate::Client::delete_stream).
    pub async fn delete_stream(
        &self,
        stream_name: String,
        ignore_non_exist: bool,
        force: bool,
    ) -> Result<()> {
        let options = DeleteStreamOptions::new().ignore_missing(ignore_non_exist).force(force);
        self.calls().delete_stream(&stream_name, options).await
    }

    /// Lists all streams.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_streams(&self) -> Result<Vec<Stream>> {
        Ok(self.calls().list_streams().await?.into_iter().map(Stream::from).collect())
    }

    /// Returns the settings of a stream.
    ///
    /// # Errors
    /// `NotFound`, `Unavailable`, `Timeout`, `Closed`.
    pub async fn get_stream<T: Into<String>>(&self, stream_name: T) -> Result<Stream> {
        self.calls().get_stream(&stream_name.into()).await.map(Stream::from)
    }

    /// Creates a subscription.
    ///
    /// # Errors
    /// `AlreadyExists`, `InvalidArgument` if a number is negative, and the errors of
    /// [`create_subscription`](crate::Client::create_subscription).
    pub async fn create_subscription(&self, subscription: Subscription) -> Result<Subscription> {
        let options = subscription.options()?;
        let Subscription { subscription_id, stream_name, .. } = &subscription;
        self.calls().create_subscription(subscription_id, stream_name, options).await.map(Subscription::from)
    }

    /// Deletes a subscription. With `force`, it is deleted even if consumers are attached.
    ///
    /// # Errors
    /// As [`delete_subscription`](crate::Client::delete_subscription).
    pub async fn delete_subscription(&self, subscription_id: SubscriptionId, force: bool) -> Result<()> {
        self.calls().delete_subscription(&subscription_id, force).await
    }

    /// Lists all subscriptions.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_subscriptions(&self) -> Result<Vec<Subscription>> {
        Ok(self.calls().list_subscriptions().await?.into_iter().map(Subscription::from).collect())
    }

    /// Returns the settings of a subscription.
    ///
    /// # Errors
    /// `NotFound`, `Unavailable`, `Timeout`, `Closed`.
    pub async fn get_subscription<T: Into<String>>(&self, subscription_id: T) -> Result<Subscription> {
        Ok(self.calls().get_subscription(&subscription_id.into()).await?.0.into())
    }

    /// Lists the consumers that are currently attached to a subscription.
    ///
    /// # Errors
    /// `NotFound`, `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_consumers<T: Into<String>>(&self, subscription_id: T) -> Result<Vec<Consumer>> {
        let consumers = self.calls().list_consumers(&subscription_id.into()).await?;
        let shape = |consumer: crate::admin::ConsumerInfo| Consumer {
            name: consumer.name,
            uri: consumer.uri,
            user_agent: consumer.user_agent,
        };
        Ok(consumers.into_iter().map(shape).collect())
    }

    /// Creates a producer for a stream. The [`Appender`] accepts records, and the [`Producer`] waits for them to
    /// complete.
    ///
    /// `flow_control_bytes_limit` limits the size of the unacknowledged records (default: 100 MiB). An append that
    /// would exceed it waits.
    ///
    /// # Errors
    /// `NotFound` if the stream does not exist, `InvalidArgument` if the TLS settings differ from the client's (they
    /// apply to all its connections), `Unavailable`, `Timeout`, `Closed`.
    pub async fn new_producer(
        &self,
        stream_name: String,
        compression_type: CompressionType,
        flow_control_bytes_limit: Option<usize>,
        flush_settings: FlushSettings,
        channel_provider_settings: ChannelProviderSettings,
        on_flush: Option<FlushCallback>,
    ) -> Result<(Appender, Producer)> {
        self.check(&channel_provider_settings, "build producer")?;
        let mut builder = self
            .calls()
            .producer(&stream_name)
            .compression(compression_type.into())
            .batch_max_records(flush_settings.max_records())
            .batch_max_bytes(flush_settings.max_bytes());
        if let Some(age) = flush_settings.max_age() {
            builder = builder.batch_max_age(age);
        }
        if let Some(bytes) = flow_control_bytes_limit {
            builder = builder.flow_control_bytes(bytes);
        }
        if let Some(on_flush) = on_flush {
            builder =
                builder.on_batch(move |report| on_flush(report.result.is_ok(), report.records, report.bytes));
        }
        let producer = builder.build().await?;
        // Nothing is sent on this channel. It closes when the last appender is dropped.
        let (alive, appenders) = mpsc::channel(1);
        Ok((Appender::new(producer.clone(), alive), Producer::new(producer, appenders)))
    }

    /// Attaches a consumer to a subscription and returns a stream of its records.
    ///
    /// New programs use [`Consumer::run_records`](crate::Consumer::run_records).
    ///
    /// # Errors
    /// `NotFound` if the subscription does not exist, `Unauthenticated`, `InvalidArgument`. If the subscription's
    /// owner does not respond, the consumer keeps retrying in the background.
    pub async fn streaming_fetch(
        &self,
        consumer_name: String,
        subscription_id: SubscriptionId,
    ) -> Result<ConsumerStream> {
        let consumer = self.calls().consumer(&subscription_id).name(consumer_name).start().await?;
        Ok(ConsumerStream::new(consumer))
    }

    /// Creates a polled reader for a shard. Each read waits up to `timeout_ms` for records.
    ///
    /// New programs use [`Client::stream_reader`](crate::Client::stream_reader).
    ///
    /// # Errors
    /// `AlreadyExists` if the reader id is in use, `NotFound` if the shard does not exist, `InvalidArgument` (also
    /// if the TLS settings differ from the client's), `Unavailable`, `Timeout`, `Closed`.
    pub async fn create_shard_reader(
        &self,
        reader_id: String,
        stream_name: String,
        shard_id: ShardId,
        shard_offset: StreamShardOffset,
        timeout_ms: u32,
        channel_provider_settings: ChannelProviderSettings,
    ) -> Result<ShardReader> {
        self.check(&channel_provider_settings, "open reader")?;
        let reader = self
            .calls()
            .polled_reader(&stream_name, shard_id)
            .reader_id(reader_id)
            .from(Offset::from(shard_offset))
            .timeout(Duration::from_millis(u64::from(timeout_ms)));
        reader.open().await.map(ShardReader::new)
    }

    /// Rejects TLS settings that differ from the client's. The client owns the connections, so they would be
    /// silently ignored.
    fn check(&self, settings: &ChannelProviderSettings, operation: &'static str) -> Result<()> {
        if settings.tls.is_none() || settings.tls == self.tls {
            return Ok(());
        }
        Err(Error::new(ErrorKind::InvalidArgument, operation)
            .with_message("connections are shared, so TLS is configured on the client; omit it here"))
    }
}
