//! Opens the store, retrying while the NATS servers start.

use crate::attempt::AttemptError;
use crate::connection::Connection;
use crate::log::{JetStreamLog, LogSettings};
use crate::meta::JetStreamMeta;
use crate::options::FRAME_OVERHEAD;
use crate::{JetStreamOptions, OpenError, StoreUrl, checks, metadata_check};
use hstream_store::id_jumps::IdJumps;
use hstream_store::{Backoff, LogStore, MetaStore, StoreError};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// Overall timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// Back-off between attempts to open the store.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(200);
const OPEN_BACKOFF: Backoff = Backoff::new(FIRST_RETRY_DELAY, Duration::from_secs(2));
/// Interval between log messages while the store is not open yet.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The current step of an attempt to open the store, for log messages.
pub(crate) type OpenStep = watch::Sender<&'static str>;

/// A replicated store that several nodes share. Dropping it stops its background tasks; use [`JetStreamStore::close`]
/// for a clean shutdown.
#[derive(Debug, Clone)]
pub struct JetStreamStore {
    connection: Arc<Connection>,
    meta: Arc<JetStreamMeta>,
    log: Arc<JetStreamLog>,
    /// The log with the LSNs that callers see.
    public_log: Arc<dyn LogStore>,
}

impl JetStreamStore {
    /// Connects, checks the servers and creates any missing streams.
    ///
    /// Transient failures are retried for [`JetStreamOptions::open_within`].
    ///
    /// # Errors
    /// [`OpenError`] after a permanent failure, or when that time has passed.
    pub async fn open(options: JetStreamOptions) -> Result<JetStreamStore, OpenError> {
        let step = OpenStep::new("connecting to the NATS servers");
        let store = retry_open(&options, &step, || JetStreamStore::try_open(&options, &step)).await?;
        checks::warn_of_old_server(&store.connection, store.meta.replicas());
        Ok(store)
    }

    async fn try_open(options: &JetStreamOptions, step: &OpenStep) -> Result<JetStreamStore, AttemptError> {
        let connection = connect(options, step).await?;
        step.send_replace("reading the metadata");
        metadata_check::check_bucket(&connection).await?;
        let meta = JetStreamMeta::open(connection.clone(), options.replicas).await?;
        metadata_check::check_content(&connection, &*meta).await?;
        let count = |copies: usize| u32::try_from(copies).unwrap_or(1);
        let defaults = LogSettings::new(connection.name()).scaled();
        let account_payload = connection.account_payload.get().copied().unwrap_or(usize::MAX);
        let settings = LogSettings {
            replicas: count(meta.replicas()),
            default_replicas: options.stream_replicas.map(count),
            min_replicas: count(options.min_stream_replicas),
            copies_interval: options.copies_interval,
            max_batch_bytes: options.max_batch_bytes.saturating_add(hstream_store::MAX_BATCH_EXCESS),
            timeout: options.timeout,
            frame_bytes: defaults.frame_bytes.min(account_payload.saturating_sub(FRAME_OVERHEAD)),
            ..defaults
        };
        step.send_replace("reading the tails of the shards");
        let failed = |error| match error {
            StoreError::Unreachable(why) => AttemptError::Again(why),
            source => AttemptError::Final(OpenError::Store { url: options.url.to_string(), source }),
        };
        let jumps = IdJumps::load(&*meta).await.map_err(failed)?;
        let log =
            Arc::new(JetStreamLog::open(connection.log(), meta.clone(), settings).await.map_err(failed)?);
        log.scrub_on_suspicion(meta.is_suspect());
        Ok(JetStreamStore { connection, meta, public_log: jumps.apply(log.clone()), log })
    }

    /// Returns the record log.
    pub fn log(&self) -> Arc<dyn LogStore> {
        self.public_log.clone()
    }

    /// Returns the metadata store.
    pub fn meta(&self) -> Arc<dyn MetaStore> {
        self.meta.clone()
    }

    /// Returns the store URL, which never displays a password.
    pub fn url(&self) -> &StoreUrl {
        self.connection.url()
    }

    /// Closes the log, the metadata store and the connections.
    pub async fn close(&self) {
        self.log.close().await;
        self.meta.close();
        self.connection.close().await;
    }
}

/// Connects once and checks the servers.
pub(crate) async fn connect(
    options: &JetStreamOptions,
    step: &OpenStep,
) -> Result<Arc<Connection>, AttemptError> {
    step.send_replace("connecting to the NATS servers");
    // DNS look-ups and unresponsive hosts have no timeout of their own. The future is boxed, because three handshakes
    // make it too large for every caller's stack.
    let connecting = timeout(CONNECT_TIMEOUT, Box::pin(Connection::open(options))).await;
    let late = || AttemptError::Again(format!("no connection was established within {CONNECT_TIMEOUT:?}"));
    let connection = connecting.map_err(|_| late())??;
    step.send_replace("checking the NATS servers");
    checks::check(&connection, options).await?;
    Ok(connection)
}

/// Retries `attempt` after transient failures, for at most `open_within`.
pub(crate) async fn retry_open<T, F: Future<Output = Result<T, AttemptError>>>(
    options: &JetStreamOptions,
    step: &OpenStep,
    attempt: impl Fn() -> F,
) -> Result<T, OpenError> {
    let began = Instant::now();
    let mut backoff = OPEN_BACKOFF;
    let mut logged: Option<Instant> = None;
    let mut last: Option<(String, Option<OpenError>)> = None;
    loop {
        let left = options.open_within.saturating_sub(began.elapsed()).max(FIRST_RETRY_DELAY);
        match timeout(left, log_progress(&options.url, step, attempt())).await {
            Ok(Ok(opened)) => return Ok(opened),
            Ok(Err(AttemptError::Final(error))) => return Err(error),
            Ok(Err(AttemptError::Later(error))) => last = Some((error.to_string(), Some(error))),
            Ok(Err(AttemptError::Again(why))) => last = Some((why, None)),
            // An earlier attempt's error is more informative than the timeout.
            Err(_) => {
                last.get_or_insert_with(|| (format!("{} took too long", *step.borrow()), None));
            }
        }
        let delay = backoff.next_delay();
        if began.elapsed() + delay >= options.open_within {
            let url = options.url.to_string();
            let within = options.open_within;
            let (last, error) = last.unwrap_or_default();
            return Err(error.unwrap_or(OpenError::NoAnswer { url, within, last }));
        }
        if logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            logged = Some(Instant::now());
            let left = options.open_within.saturating_sub(began.elapsed()).as_secs();
            let why = last.as_ref().map_or("", |(why, _)| why);
            tracing::warn!(
                "the store at {} cannot be used yet, trying for {left} s more: {why}",
                options.url
            );
        }
        sleep(delay).await;
    }
}

/// Runs `attempt` and periodically logs its current step.
async fn log_progress<T>(url: &StoreUrl, step: &OpenStep, attempt: impl Future<Output = T>) -> T {
    let mut attempt = std::pin::pin!(attempt);
    let mut waited = Duration::ZERO;
    loop {
        if let Ok(outcome) = timeout(LOG_INTERVAL, &mut attempt).await {
            return outcome;
        }
        waited += LOG_INTERVAL;
        tracing::warn!("the store at {url} is not open after {waited:?}: still {}", *step.borrow());
    }
}
