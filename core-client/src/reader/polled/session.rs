//! Tracks the server-side reader, and recreates it whenever its position is uncertain.

use super::calls::{self, OrphanedReaders};
use crate::cluster::{Cluster, NodeAddress};
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use crate::reader::bound::{start_to_wire, to_wire};
use crate::reader::gap::{GapKind, Gaps, ReadGap};
use crate::reader::position::{Start, StreamPosition};
use crate::reader::progress::Progress;
use crate::reader::source::RetryClass;
use crate::record::{Offset, ReceivedBatch, RecordId};
use hstreamdb_proto::api::{CreateShardReaderRequest, ErrorCode, ReceivedRecord};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tracing::Instrument as _;

/// Maximum number of gaps that one read skips before it returns to the application.
const MAX_GAPS_PER_READ: u32 = 16;
/// Maximum number of readers to create in search of one whose owner is responsive.
const MAX_CREATE_ATTEMPTS: u32 = 8;
/// Maximum time that one read spends skipping duplicates from a reader that was rewound.
const MAX_DUPLICATE_SKIP_TIME: Duration = Duration::from_secs(60);

/// The shard to read, and the timeouts.
#[derive(Debug, Clone)]
pub(super) struct Spec {
    pub stream: String,
    pub shard: u64,
    /// Longest wait of a read.
    pub timeout: Duration,
    /// Longest wait of a poll.
    pub wait: Duration,
}

/// The reader's position, readable while a read is in progress.
#[derive(Debug)]
pub(super) struct SharedPosition(Mutex<StreamPosition>);

impl SharedPosition {
    pub fn position(&self) -> StreamPosition {
        self.0.lock().clone()
    }

    fn advance(&self, record: RecordId) {
        self.0.lock().advance(record);
    }
}

/// A server-side reader that is known to be positioned after the last delivered batch.
#[derive(Debug)]
struct OnServer {
    id: String,
    node: NodeAddress,
}

/// One polled reader.
#[derive(Debug)]
pub(super) struct Session {
    cluster: Cluster,
    spec: Spec,
    pub shared_position: Arc<SharedPosition>,
    pub gaps: Arc<Gaps>,
    pub orphans: Arc<OrphanedReaders>,
    progress: Progress,
    /// Taken before each poll and restored after the response, so an error or a dropped future leaves `None`.
    on_server: Option<OnServer>,
    /// The id that the application chose.
    name: Option<String>,
    /// The id of an unconfirmed creation. It is random, so a reader with this id belongs to this session.
    creating: Option<String>,
    /// Maximum number of batches per response. Halved after a response that was too large.
    batch_limit: u32,
}

/// The action after a failed poll.
enum PollAction {
    /// Report the gap and continue; the reader is past it.
    Gap(GapKind),
    /// Report a gap of unknown kind and continue, but only once per read.
    UnknownGap,
    /// Recreate the reader.
    Recreate,
    /// Recreate the reader and request fewer batches.
    RecreateSmaller,
    /// Return the error.
    Final,
}

fn poll_action(error: &Error) -> PollAction {
    let is = |code: ErrorCode| error.code() == Some(code as i32);
    if is(ErrorCode::ShardReaderDataLossGap) {
        PollAction::Gap(GapKind::Lost)
    } else if is(ErrorCode::ShardReaderAccessGap) {
        PollAction::Gap(GapKind::Forbidden)
    } else if is(ErrorCode::ShardReaderUnknownGap) {
        PollAction::UnknownGap
    } else if calls::is_gone(error) {
        PollAction::Recreate
    } else if error.kind() == ErrorKind::Overloaded && !error.is_retryable() {
        // The response exceeded the client's receive limit, but the server has advanced anyway.
        PollAction::RecreateSmaller
    } else {
        match RetryClass::of(error) {
            RetryClass::Final => PollAction::Final,
            RetryClass::Unexpected | RetryClass::Transient => PollAction::Recreate,
        }
    }
}

/// Generates a unique reader id.
fn new_id(name: Option<&str>) -> String {
    let number: u64 = rand::random();
    match name {
        // Ids are at most 255 characters long.
        Some(name) => format!("{}-{number:016x}", name.chars().take(238).collect::<String>()),
        None => format!("reader-{number:016x}"),
    }
}

impl Session {
    pub fn new(
        cluster: Cluster,
        spec: Spec,
        start: Start,
        name: Option<String>,
        gaps: Arc<Gaps>,
        orphans: Arc<OrphanedReaders>,
    ) -> Self {
        let mut position = StreamPosition::new();
        position.begin(spec.shard, start);
        let progress = Progress::new(spec.shard, start);
        Session {
            cluster,
            spec,
            shared_position: Arc::new(SharedPosition(Mutex::new(position))),
            gaps,
            orphans,
            progress,
            on_server: None,
            name,
            creating: None,
            batch_limit: u32::MAX,
        }
    }

    pub fn resource(&self) -> String {
        format!("stream {:?} shard {}", self.spec.stream, self.spec.shard)
    }

    /// Creates the first reader. An id chosen by the application must not be in use.
    pub async fn open(&mut self) -> Result<()> {
        if let Some(name) = self.name.clone() {
            let request = self.request(&name);
            match calls::create(&self.cluster, &request, false).await {
                Ok(()) => {
                    self.orphans.add(&name);
                    let node = calls::owner(&self.cluster, &name).await?;
                    self.on_server = Some(OnServer { id: name, node });
                    return Ok(());
                }
                // A reader with this id may exist but belong to another client, so do not use or delete it.
                Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
                    tracing::warn!(id = name, %error, "the reader may have been created without a response; using another id");
                }
                Err(error) => return Err(error),
            }
        }
        self.on_server = Some(self.create().await?);
        Ok(())
    }

    /// Creates a reader that outlives this session, and returns its id. An id chosen by the application must
    /// not be in use.
    pub async fn create_for_others(&self) -> Result<String> {
        let id = self.name.clone().unwrap_or_else(|| new_id(None));
        // Such a reader has no client-side state, so the server must skip the earlier records of the first
        // batch.
        let first = match self.progress.start() {
            Start::At(first) => Some(first),
            Start::After(last) => Some(RecordId { batch_index: last.batch_index.saturating_add(1), ..last }),
            Start::Earliest | Start::Time(_) | Start::Next(_) => None,
        };
        let mut request = self.request(&id);
        if let Some(first) = first {
            request.shard_offset = Some(to_wire(Offset::Record(first)));
        }
        calls::create(&self.cluster, &request, self.name.is_none()).await?;
        Ok(id)
    }

    fn request(&self, id: &str) -> CreateShardReaderRequest {
        CreateShardReaderRequest {
            stream_name: self.spec.stream.clone(),
            shard_id: self.spec.shard,
            shard_offset: Some(start_to_wire(self.progress.start())),
            reader_id: id.to_owned(),
            timeout: u32::try_from(self.spec.wait.as_millis()).unwrap_or(u32::MAX),
        }
    }

    /// Creates a reader after the last delivered record, on a responsive node if possible.
    async fn create(&mut self) -> Result<OnServer> {
        let mut reader = self.create_one().await?;
        // The cluster may not have detected a failed node yet. A different id may map to a different node.
        for _ in 0..MAX_CREATE_ATTEMPTS {
            if !(self.cluster.is_suspect(&reader.node) && self.cluster.has_other(&reader.node)) {
                break;
            }
            reader = self.create_one().await?;
        }
        Ok(reader)
    }

    async fn create_one(&mut self) -> Result<OnServer> {
        let id = self.creating.get_or_insert_with(|| new_id(self.name.as_deref())).clone();
        self.orphans.add(&id);
        let request = self.request(&id);
        calls::create(&self.cluster, &request, true).await?;
        let node = calls::owner(&self.cluster, &id).await?;
        self.creating = None;
        self.progress.begin_call();
        self.sweep(&id);
        Ok(OnServer { id, node })
    }

    /// Deletes abandoned readers in the background, now that the cluster responds again.
    fn sweep(&self, in_use: &str) {
        let ids = self.orphans.abandoned(in_use);
        if ids.is_empty() {
            return;
        }
        let cluster = self.cluster.clone();
        let orphans = self.orphans.clone();
        let limit = self.cluster.request_timeout();
        self.cluster.background().spawn(async move {
            // Failed deletions are retried on close.
            let _ = tokio::time::timeout(limit, calls::delete_these(&cluster, &orphans, &ids)).await;
        });
    }

    fn span(&self) -> tracing::Span {
        tracing::debug_span!(
            "hstreamdb.read",
            stream = %self.spec.stream,
            shard = self.spec.shard,
            node = tracing::field::Empty
        )
    }

    pub async fn read(&mut self, max_batches: u32) -> Result<Vec<ReceivedBatch>> {
        let span = self.span();
        self.read_on(max_batches).instrument(span).await
    }

    async fn read_on(&mut self, max_batches: u32) -> Result<Vec<ReceivedBatch>> {
        let started = Instant::now();
        let deadline = started + self.spec.timeout;
        let mut delays = self.cluster.backoff();
        let mut tries = 0;
        let mut gaps = 0;
        let mut unknown_gaps = 0;
        let mut was_replaced = false;
        loop {
            let reader = match self.on_server.take() {
                Some(reader) => reader,
                // `create` has already retried.
                None => self.create().await.map_err(|error| error.with_resource(self.resource()))?,
            };
            tracing::Span::current().record("node", tracing::field::display(&reader.node));
            let asked = max_batches.min(self.batch_limit);
            let polled = calls::poll(&self.cluster, &reader.node, &reader.id, asked, self.spec.wait).await;
            let error = match polled {
                Ok(received) if received.is_empty() => {
                    self.on_server = Some(reader);
                    if Instant::now() >= deadline {
                        return Ok(Vec::new());
                    }
                    continue;
                }
                Ok(received) => {
                    let end = received.last().and_then(|batch| batch.record_ids.last()).copied();
                    let (batches, is_whole) = self.take(received)?;
                    // Replace a rewound reader, but only once: its replacement may be rewound too.
                    let is_behind =
                        batches.is_empty() && end.is_some_and(|end| self.progress.is_behind(&end));
                    if is_whole && (was_replaced || !is_behind) {
                        self.on_server = Some(reader);
                    }
                    was_replaced |= is_behind;
                    if !batches.is_empty() {
                        return Ok(batches);
                    }
                    if Instant::now() >= deadline.max(started + MAX_DUPLICATE_SKIP_TIME) {
                        return Err(Error::new(ErrorKind::Internal, "read")
                            .with_resource(self.resource())
                            .with_message("the server keeps returning records that were already read"));
                    }
                    continue;
                }
                Err(error) => {
                    // The server reported the gap and moved the reader past it.
                    if matches!(poll_action(&error), PollAction::Gap(_) | PollAction::UnknownGap) {
                        self.on_server = Some(reader);
                    }
                    error
                }
            };
            let hopeless = match poll_action(&error) {
                PollAction::Gap(kind) => {
                    self.report(kind);
                    gaps += 1;
                    if gaps == MAX_GAPS_PER_READ {
                        return Ok(Vec::new());
                    }
                    continue;
                }
                PollAction::UnknownGap => {
                    self.report(GapKind::Unknown);
                    unknown_gaps += 1;
                    if unknown_gaps == 1 {
                        continue;
                    }
                    true
                }
                PollAction::Recreate => false,
                PollAction::RecreateSmaller => {
                    let asked = max_batches.min(self.batch_limit);
                    self.batch_limit = (asked / 2).max(1);
                    asked == 1
                }
                PollAction::Final => true,
            };
            tries += 1;
            let delay = if hopeless { None } else { delays.next() };
            let Some(delay) = delay else {
                return Err(error.with_resource(self.resource()).with_tries(tries, started.elapsed()));
            };
            tracing::debug!(resource = %self.resource(), %error, pause = ?delay, "recreating the polled reader");
            self.cluster.metrics().reader_reconnects.add(1);
            tokio::time::sleep(delay).await;
        }
    }

    fn report(&self, kind: GapKind) {
        self.gaps.report(ReadGap { shard_id: self.spec.shard, kind, batches: None });
    }

    /// Returns the new batches of a response, and whether it was used completely. The rest, from a malformed
    /// batch on, must be reread.
    fn take(&mut self, received: Vec<ReceivedRecord>) -> Result<(Vec<ReceivedBatch>, bool)> {
        let mut batches = Vec::with_capacity(received.len());
        let mut is_whole = true;
        for mut received in received {
            self.progress.check_repeat(&received).map_err(|error| error.with_resource(self.resource()))?;
            if !self.progress.take(&mut received, false, &self.gaps) {
                continue;
            }
            let batch = match ReceivedBatch::from_wire(received, self.cluster.decoded_limit()) {
                Ok(batch) => batch,
                // Deliver the preceding batches first.
                Err(_) if !batches.is_empty() => {
                    is_whole = false;
                    break;
                }
                Err(error) => return Err(error),
            };
            if let (Start::Time(ms), true) = (self.progress.start(), batch.publish_time_ms() > 0)
                && batch.publish_time_ms() < ms
            {
                continue;
            }
            batches.push(batch);
            if let Some(last) = batches.last().and_then(|batch| batch.ids().last()) {
                self.progress.advance(*last);
            }
        }
        // No await follows, so all these batches reach the application.
        if let Some(last) = batches.last().and_then(|batch| batch.ids().last()) {
            self.shared_position.advance(*last);
        }
        let metrics = self.cluster.metrics();
        metrics.reader_batches.add(batches.len() as u64);
        metrics.reader_records.add(batches.iter().map(|batch| batch.len() as u64).sum());
        Ok((batches, is_whole))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::error_body::ErrorBody;
    use tonic::{Code, Status};

    fn fate_of(code: Code, error: ErrorCode, class: &str) -> PollAction {
        let body = ErrorBody::new(error, class, "").to_json();
        poll_action(&Error::from_status("read", &Status::new(code, body)))
    }

    #[test]
    fn upstream_gap_codes_map_to_poll_actions() {
        use ErrorCode as E;
        assert!(matches!(
            fate_of(Code::DataLoss, E::ShardReaderDataLossGap, "DataLossGapError"),
            PollAction::Gap(GapKind::Lost)
        ));
        assert!(matches!(
            fate_of(Code::PermissionDenied, E::ShardReaderAccessGap, "AccessGapError"),
            PollAction::Gap(GapKind::Forbidden)
        ));
        assert!(matches!(
            fate_of(Code::NotFound, E::ShardReaderNotInConfigGap, "NotInConfigGapError"),
            PollAction::Final
        ));
        assert!(matches!(
            fate_of(Code::Unknown, E::ShardReaderUnknownGap, "UnknownGapError"),
            PollAction::UnknownGap
        ));
    }

    #[test]
    fn lost_reader_is_recreated_and_refusals_are_final() {
        use ErrorCode as E;
        assert!(matches!(
            fate_of(Code::FailedPrecondition, E::InternalError, "EmptyShardReader"),
            PollAction::Recreate
        ));
        assert!(matches!(fate_of(Code::FailedPrecondition, E::InternalError, "other"), PollAction::Final));
        let plain = |code| poll_action(&Error::from_status("read", &Status::new(code, "x")));
        for code in
            [Code::Unavailable, Code::Cancelled, Code::DeadlineExceeded, Code::Aborted, Code::Internal]
        {
            assert!(matches!(plain(code), PollAction::Recreate), "{code:?}");
        }
        assert!(matches!(plain(Code::OutOfRange), PollAction::RecreateSmaller));
        for code in [Code::Unauthenticated, Code::PermissionDenied, Code::InvalidArgument, Code::NotFound] {
            assert!(matches!(plain(code), PollAction::Final), "{code:?}");
        }
    }
}
