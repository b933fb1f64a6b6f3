//! Support for language bindings. Rust applications do not need this module.
//!
//! It has the tables of calls and options, an owned runtime, zero-copy record access and cancel-safe batch delivery.

#[doc(hidden)]
pub use crate::producer::{Withdrawer, weak::WeakProducer};
#[doc(hidden)]
pub use crate::push_query::{Executed, UnreadError};
#[doc(hidden)]
pub use crate::{
    admin::due_times::DueTimes,
    record::{label_refusal, split_label},
};
pub use crate::{
    calls::{ArgumentKind, ArgumentSpec, CallGroup, CallSpec, call_table},
    cancel_safe::{CancelSafe, PendingDelivery},
    cluster::WriteBarrier,
    consumer::ConsumerSink,
    field_path::FieldPath,
    options::{OptionKind, OptionScope, OptionSpec, option_table},
    producer::{AppendOptions, CallFailures, UnseenFailures},
    push_query::{
        Converted, MAX_PARAMETER_DEPTH, PushQuery, QueryDelivery, decimal_parameter, integer_parameter,
        named_parameters, plain_json, positional_parameters, rows_json, rows_of, typed_rows_of,
    },
    record::{
        BatchContent, InvalidRecord, RecordLocation, RecordView, StructDecoder, StructEncoder, Token,
        plain_payload, typed_payload,
    },
    runtime::{CancelToken, LogLevel, LogLine, LogQueue, Runtime, RuntimeOptions},
    spelling::{Spelling, spell_options},
    value::{FieldSpec, Shape, StructSpec, Value},
};
pub use hstreamdb_proto::label::{self, chrono, plain_row};
pub use hstreamdb_proto::parse::number::key as number_key;

/// Internal: the begin and the end of handler calls.
#[doc(hidden)]
pub mod handlers {
    pub use crate::consumer::contract::*;
}

/// Internal: the declared columns of streams and query results.
#[doc(hidden)]
pub mod declared {
    pub use crate::declared::{
        FitOptions, Fitter, InputKind, Misfit, MisfitLog, OnMisfit, Target, TargetLookup,
    };
    pub use hstreamdb_proto::sql_value::{
        self,
        declared::{ColumnType, DeclaredColumn, Scalar},
    };

    use crate::{client::Client, error::Result};

    /// Returns the lookup of a stream's declaration, without a call to the server.
    pub fn target_lookup(client: &Client, stream: &str) -> TargetLookup {
        TargetLookup::new(&client.cluster, stream)
    }

    /// Returns the declared columns of a stream. There are none if the server has no declarations.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Closed`.
    pub async fn stream_columns(client: &Client, stream: &str) -> Result<Vec<DeclaredColumn>> {
        crate::declared::stream_columns(&client.cluster, stream).await
    }
}

use crate::{
    client::{Client, ClientBuilder},
    consumer::{Acker, Consumer, HandlerContext, RunOptions},
    error::{Error, ErrorKind, Result},
    producer::{AppendOutcome, CloseReport, Completion, Posted, Producer, Receipt},
    reader::ReaderBuilder,
    record::{ReceivedBatch, RecordBatch, RecordId},
};
use std::{
    fmt::Display,
    pin::Pin,
    sync::Arc,
    task::{Poll, Waker},
    time::Duration,
};

/// Like [`Producer::post`], for records that borrow the application's memory, such as the buffers of another
/// language.
///
/// The records are encoded directly into the outgoing batches. They are copied a second time only if they must wait
/// for flow control. They have no [`tag`](RecordBatch::with_tag). Failures stay unseen until [`mark_seen`].
pub fn post_views(producer: &Producer, records: &[RecordView<'_>], done: Completion) -> Posted {
    producer.post_in_place(records, done)
}

/// Like [`Producer::post`], but failures stay unseen until [`mark_seen`].
pub fn post_batch(producer: &Producer, batch: RecordBatch, done: Completion) -> Posted {
    producer.post_unseen(batch, done)
}

/// Internal. Returns the client of a reader that is not open yet.
#[doc(hidden)]
pub fn client_of(builder: &ReaderBuilder) -> Client {
    builder.client.clone()
}

/// Names the binding's language in the user agent, `hstreamdb-<language>/<version>`.
pub fn with_language(mut builder: ClientBuilder, language: &'static str) -> ClientBuilder {
    builder.settings.language = language;
    builder
}

/// Returns a client for the calls of an upstream API. It shares all connections and producers with `client`.
///
/// While no server is available, its calls fail after a few attempts, as upstream programs expect. An open producer
/// keeps its own retries. Its consumers get records in upstream's way: none waits for a failed one.
pub fn upstream_client(client: &Client) -> Client {
    client.for_upstream_api()
}

/// Internal. Creates a client on `runtime` without waiting, as with `lazy_connect`. It shares only the application's
/// callbacks with other clients of the builder, so a forked child can replace an inherited client with it.
///
/// # Errors
/// `InvalidArgument` if options are invalid or conflict.
#[doc(hidden)]
pub fn lazy_client(builder: &ClientBuilder, runtime: &Runtime) -> Result<Client> {
    let _inside = runtime.handle().enter();
    builder.unconnected()
}

/// Records that the application has received the errors of an outcome, so that the producer does not report them again.
pub fn mark_seen(outcome: &AppendOutcome) {
    outcome.mark_seen();
}

/// Returns the failed appends that the application has not seen.
pub fn unseen_failures(producer: &Producer) -> UnseenFailures {
    producer.unseen_failures().clone()
}

/// Like [`Producer::close`], for a binding that reports the [`unseen_failures`] itself.
pub async fn close_unlogged(producer: &Producer, timeout: Duration) -> CloseReport {
    producer.close_unlogged(timeout).await
}

/// Checks that a named producer has not stopped after a failure.
///
/// # Errors
/// The error that its appends get until it is opened again.
pub fn check_running(producer: &Producer) -> Result<()> {
    producer.check_instance()
}

/// Stops a named producer because the binding has refused valid records. Other producers are not affected.
///
/// If a later record were stored, the next instance would take the refused records for duplicates.
pub fn stop_if_named(producer: &Producer, reason: impl Display) {
    producer
        .stop_if_named(&Error::new(ErrorKind::InvalidArgument, "append").with_message(reason.to_string()));
}

/// Like [`Producer::try_append`], for a borrowed record. Unlike [`post_views`], it allocates nothing per record.
///
/// # Errors
/// Those of [`Producer::try_append`].
pub fn try_append_view(producer: &Producer, record: &RecordView<'_>) -> Result<Receipt> {
    producer.try_append_view(record)
}

/// Sends the batches that wait for `batch_max_age`. Unlike a flush, it neither waits nor reports failures.
pub fn end_linger(producer: &Producer) {
    producer.end_linger();
}

/// Returns the result of a receipt if its record is resolved. Takes no lock, unless its batch has withdrawn records.
pub fn receipt_result(receipt: &Receipt) -> Option<Result<RecordId>> {
    receipt.result()
}

/// Returns another receipt for the same record. Both have one waker.
pub fn share_receipt(receipt: &Receipt) -> Receipt {
    receipt.share()
}

/// Polls a receipt that threads share. Only the most recent waker is woken.
pub fn poll_receipt(receipt: &Receipt, waker: &Waker) -> Poll<Result<RecordId>> {
    receipt.poll_result(waker)
}

/// Appends records only if flow control admits them immediately, regardless of the producer's `when_full` option.
///
/// # Errors
/// Those of [`Producer::append_many`], and `Overloaded` if the buffer is full or earlier appends are waiting. On an
/// error, `done` is returned without being called.
pub fn append_now(
    producer: &Producer,
    batch: &RecordBatch,
    done: Completion,
) -> Result<(), (Error, Completion)> {
    post_now(producer, batch, done).map(drop)
}

/// Like [`append_now`], but returns a handle for [`Posted::withdraw`].
///
/// # Errors
/// As for [`append_now`].
#[doc(hidden)]
pub fn post_now(
    producer: &Producer,
    batch: &RecordBatch,
    done: Completion,
) -> Result<Posted, (Error, Completion)> {
    producer.append_now(batch, done)
}

/// Waits until flow control no longer holds back any records that were [posted](Producer::post) earlier.
pub async fn drain(producer: &Producer) {
    producer.wait_for_posts().await;
}

/// Like [`Client::append_batch`], with options for compression and the number of attempts.
///
/// Calls with the same stream and options are stored in the order of the calls of this function. Each future must
/// therefore be run or dropped before the later ones can finish.
///
/// If a [`Runtime`] cancels the call or its time limit passes, records that were never sent are withdrawn.
///
/// # Errors
/// Fails only if no record was appended. `InvalidArgument` if the options are invalid.
pub fn append_batch(
    client: &Client,
    stream: &str,
    batch: RecordBatch,
    options: AppendOptions,
) -> impl Future<Output = Result<AppendOutcome>> + Send + use<> {
    client.append_packed(stream, batch, options)
}

/// Returns whether a handler call that was queued for another language's thread or event loop may still run.
///
/// If not, the consumer was stopped or paused or has lost the records in the meantime, and the binding completes the
/// call with any result. After a pause, the core repeats the call. Otherwise the records go back to the server as
/// unseen.
pub fn admit_handler(context: &HandlerContext) -> bool {
    handlers::begin_call(context)
}

/// Decides whether a shutdown caused the exception of a handler. Call it when the handler throws, usually with
/// [`HandlerContext::is_cancelled`]. The first decision stands and is returned.
///
/// No failure action applies to an interrupted handler. Its records return to the server, and the attempt does not
/// count.
pub fn decide_interruption(context: &HandlerContext, is_interrupted: bool) -> bool {
    context.decide_interruption(is_interrupted)
}

/// Returns the token behind [`HandlerContext::cancelled`]. Each call has its own, which is created on first use.
pub fn call_token(context: &HandlerContext) -> &CancelToken {
    context.call_token()
}

/// Returns whether a handler call has exceeded a time limit. Its result is then ignored.
pub fn is_timed_out(context: &HandlerContext) -> bool {
    context.is_timed_out()
}

/// Like [`Consumer::run_records_with`], but passes each record as its batch and its position there, and creates no
/// spans. A binding can then convert each batch once. Calls with the same [`delivery_number`] have the same batch.
///
/// # Errors
/// Those of [`Consumer::run`].
pub async fn run_positions<H, F, E>(consumer: &Consumer, options: RunOptions, handler: H) -> Result<()>
where
    H: Fn((ReceivedBatch, usize), HandlerContext) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<Box<dyn std::error::Error + Send + Sync>> + Send + 'static,
{
    consumer.run_positions(options, handler).await
}

/// Makes a run pass its workers to `spawn` instead of the Tokio runtime, so that a binding can call the handlers on its
/// own threads or event loop.
///
/// Each worker calls the handler for one record or batch at a time, and there are at most `concurrency` workers. Poll
/// them within the context of the client's runtime, whose timers they use. A worker does not yield while it has records
/// and the handler does not wait. Dropping a worker returns its records to the server, and the run ends with its last
/// worker.
pub fn with_worker_spawner(
    mut options: RunOptions,
    spawn: impl Fn(Pin<Box<dyn Future<Output = ()> + Send>>) + Send + Sync + 'static,
) -> RunOptions {
    options.spawner = Some(Arc::new(spawn));
    options
}

/// Returns the number of this delivery of a batch, for [`acker_for_delivery`]. It is 0 for a reader's batch.
pub fn delivery_number(batch: &ReceivedBatch) -> u64 {
    batch.delivery_number()
}

/// Like [`Acker::for_batch`], for the delivery `number` of the batch that holds `ids`. 0 means the latest delivery.
pub fn acker_for_delivery(acker: Acker, number: u64, ids: &[RecordId]) -> Acker {
    acker.for_delivery(number, ids)
}

/// Like [`Acker::nack`]. If this was the last attempt, the dead letters have `reason`.
///
/// # Errors
/// As for [`Acker::nack`].
pub fn nack_with_reason(
    acker: &Acker,
    ids: &[RecordId],
    delay: Option<Duration>,
    reason: &str,
) -> Result<()> {
    acker.nack_with_reason(ids, delay, reason)
}

/// Gives back records that a sink received but the application never saw. They do not count as a delivery attempt.
pub fn return_unseen(consumer: &Consumer, ids: &[RecordId]) {
    consumer.return_unseen(ids);
}

/// Delays the client's later writes until the barrier is dropped.
pub fn write_barrier(client: &Client) -> WriteBarrier {
    client.cluster.write_barriers().add()
}
