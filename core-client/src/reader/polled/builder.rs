//! [`PolledReaderBuilder`]: configures and opens a polled reader.

use super::session::{Session, Spec};
use super::{PolledReader, calls::OrphanedReaders};
use crate::client::Client;
use crate::cluster::BoundCall;
use crate::error::{Error, ErrorKind, Result};
use crate::options::{OptionScope, OptionValue, Setting};
use crate::reader::gap::Gaps;
use crate::reader::opening;
use crate::reader::position::{ReadFrom, Start};
use crate::record::Offset;
use crate::runtime::SideEffects;
use crate::spelling::advice;
use std::sync::Arc;
use std::time::Duration;

/// Maximum wait of one poll. Longer waits use several polls, so that a dead connection is detected in time.
const MAX_POLL_WAIT: Duration = Duration::from_secs(30);

/// Configures and opens a [`PolledReader`]. Returned by [`Client::polled_reader`].
#[derive(Debug, Clone)]
#[must_use = "a reader does nothing before it is opened"]
pub struct PolledReaderBuilder {
    client: Client,
    stream: String,
    shard: u64,
    options: PolledReaderOptions,
}

/// The options of a polled reader.
#[derive(Debug, Clone)]
pub struct PolledReaderOptions {
    from: ReadFrom,
    timeout: Duration,
    reader_id: Option<String>,
}

impl Default for PolledReaderOptions {
    fn default() -> Self {
        PolledReaderOptions {
            from: ReadFrom::Offset(Offset::Earliest),
            timeout: Duration::ZERO,
            reader_id: None,
        }
    }
}

impl PolledReaderOptions {
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        let setting = Setting::new(OptionScope::Reader, name, value)?;
        match setting.name() {
            "from" => self.from = setting.parse()?,
            "timeout_ms" => self.timeout = setting.millis()?,
            "reader_id" => {
                let id = setting.text()?;
                self.reader_id = (!id.is_empty()).then_some(id);
            }
            _ => {
                return Err(setting.refuse(advice(
                    "a polled reader does not take it; it takes {from}, {timeout_ms} and {reader_id}",
                )));
            }
        }
        Ok(self)
    }
}

impl Client {
    /// Returns a builder for a [`PolledReader`], a server-side reader of one shard.
    ///
    /// Prefer [`stream_reader`](Self::stream_reader), which prefetches and leaves no state on the server. Use
    /// a polled reader if each read must be a separate request.
    pub fn polled_reader(&self, stream: &str, shard: u64) -> PolledReaderBuilder {
        PolledReaderBuilder {
            client: self.clone(),
            stream: stream.to_owned(),
            shard,
            options: PolledReaderOptions::default(),
        }
    }
}

impl PolledReaderBuilder {
    /// Sets a reader option by name: `from`, `timeout_ms` or `reader_id`.
    ///
    /// # Errors
    /// `InvalidArgument` for any other name, or if the value is out of range.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        self.options = self.options.set(name, value)?;
        Ok(self)
    }

    /// Replaces all options.
    pub(crate) fn options(mut self, options: PolledReaderOptions) -> Self {
        self.options = options;
        self
    }

    /// Sets the start. Default: [`Offset::Earliest`]. See
    /// [`ReaderBuilder::from`](crate::ReaderBuilder::from).
    pub fn from(mut self, from: impl Into<ReadFrom>) -> Self {
        self.options.from = from.into();
        self
    }

    /// Sets how long a read waits for records. With zero, the default, it returns immediately.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout = timeout;
        self
    }

    /// Sets the reader's id on the server. Default: `reader-` followed by 16 random hexadecimal digits.
    ///
    /// If the reader has to be recreated, 16 random digits are appended to the id.
    pub fn reader_id(mut self, id: impl Into<String>) -> Self {
        self.options.reader_id = Some(id.into());
        self
    }

    /// Creates the reader on the server, and resolves [`Offset::Latest`] to a fixed position.
    ///
    /// # Errors
    /// `AlreadyExists` if the reader id is in use. `NotFound` if the shard does not exist. `InvalidArgument`
    /// for an invalid id, or for a record id or position of other shards. Also `Unavailable`, `Timeout` and
    /// `Closed`.
    pub async fn open(self) -> Result<PolledReader> {
        self.opening().await
    }

    fn opening(self) -> BoundCall<'static, Result<PolledReader>> {
        let cluster = self.client.cluster.clone();
        cluster
            .on_client_runtime(async move { opening::open(&self.client, || self.clone().open_once()).await })
    }

    async fn open_once(self) -> Result<PolledReader> {
        let from = self.start().await?;
        // Split the timeout into polls of equal length.
        let polls = self.options.timeout.as_millis().div_ceil(MAX_POLL_WAIT.as_millis()).max(1);
        let wait = self.options.timeout / u32::try_from(polls).unwrap_or(u32::MAX);
        let session = self.session(from, wait);
        // From here on, an error or a dropped future deletes the server-side reader.
        let reader = PolledReader::new(self.client.cluster, session)?;
        SideEffects::none_of(async { reader.0.session.lock().await.open().await }).await?;
        Ok(reader)
    }

    /// Creates a reader that stays on the server, and returns its id.
    ///
    /// Any process can read it with [`Client::read_shard_reader`] and delete it with
    /// [`Client::delete_shard_reader`].
    ///
    /// # Errors
    /// As for [`open`](Self::open); `OutcomeUnknown` if a reader with the given id may have been created.
    pub async fn create(self) -> Result<String> {
        let creating = async {
            let from = self.start().await?;
            self.session(from, self.options.timeout).create_for_others().await
        };
        self.client.cluster.on_client_runtime(creating).await
    }

    /// Resolves the `from` option.
    async fn start(&self) -> Result<Start> {
        if let Some(offset) = self.options.from.offset() {
            offset.check()?;
        }
        if let ReadFrom::Position(position) = &self.options.from
            && !position.is_empty()
            && position.start_of(self.shard).is_none()
        {
            return Err(Error::new(ErrorKind::InvalidArgument, "open reader")
                .with_resource(self.resource())
                .with_message(format!("the position {position} is for other shards")));
        }
        Ok(opening::bounds(&self.client, &self.stream, self.shard, &self.options.from, None).await?.from)
    }

    fn session(&self, from: Start, wait: Duration) -> Session {
        let cluster = self.client.cluster.for_retry_loop();
        let gaps = Arc::new(Gaps::new(self.resource(), cluster.shared_metrics()));
        let spec =
            Spec { stream: self.stream.clone(), shard: self.shard, timeout: self.options.timeout, wait };
        Session::new(
            cluster,
            spec,
            from,
            self.options.reader_id.clone(),
            gaps,
            Arc::<OrphanedReaders>::default(),
        )
    }

    fn resource(&self) -> String {
        format!("stream {:?} shard {}", self.stream, self.shard)
    }
}
