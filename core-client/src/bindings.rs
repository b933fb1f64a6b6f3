//! What the packages of other languages need and programs in Rust do not: the tables of calls and options, threads of their own, records
//! as they lie in memory, and batches whose caller may have left.

#[doc(hidden)]
pub use crate::deprecated::*;
pub use crate::{
    admin::plain_row,
    calls::{ArgumentKind, ArgumentSpec, CallGroup, CallSpec, call_table},
    cancel_safe::{CancelSafe, PendingDelivery},
    consumer::ConsumerSink,
    field_path::FieldPath,
    options::{OptionKind, OptionScope, OptionSpec, option_table},
    producer::AppendOptions,
    push_query::{PushQuery, rows_of},
    record::{BatchContent, RecordLocation, RecordView},
    runtime::{CancelToken, LogLevel, LogLine, LogQueue, Runtime, RuntimeOptions},
    spelling::{Spelling, spell_options},
    value::{FieldSpec, Shape, StructSpec, Value},
};
pub use hstreamdb_proto::parse::number::key as number_key;

use crate::{
    client::Client,
    consumer::{Consumer, HandlerContext},
    error::{Error, Result},
    producer::{AppendOutcome, Completion, Posted, Producer},
    record::{RecordBatch, RecordId},
};

/// [`Producer::post`] for records in memory of the application, such as buffers of another language: they are written from there into the
/// batches that are sent, and copied once more only where they wait for room. They have no [`tag`](RecordBatch::with_tag).
pub fn post_views(producer: &Producer, records: &[RecordView<'_>], done: Completion) -> Posted {
    producer.post_in_place(records, done)
}

/// Appends records if there is room now, whatever the producer's `when_full` says.
///
/// # Errors
/// Those of [`Producer::append_many`]; `Overloaded` when there is no room, or earlier appends wait for some. `done` was not and will not be
/// called then.
pub fn append_now(
    producer: &Producer,
    batch: &RecordBatch,
    done: Completion,
) -> Result<(), (Error, Completion)> {
    producer.append_now(batch, done)
}

/// Resolves when nothing that was [posted](Producer::post) before waits for room any more.
pub async fn drain(producer: &Producer) {
    producer.posts_passed().await;
}

/// [`Client::append_batch`] with compression and a number of tries.
///
/// # Errors
/// When no record was appended, for options that do not fit as `InvalidArgument`.
pub async fn append_batch(
    client: &Client,
    stream: &str,
    batch: RecordBatch,
    options: AppendOptions,
) -> Result<AppendOutcome> {
    client.append_packed(stream, batch, options).await
}

/// Whether a call that waited for a thread or event loop of another language may still go to the application's handler. If not, the
/// consumer was stopped meanwhile: the binding ends the call with any result, and the records go back to the server as unseen.
pub fn admit_handler(context: &HandlerContext) -> bool {
    context.admit()
}

/// Returns the records of a batch that a sink has got and the application has not looked at. They count as no attempt.
pub fn return_unseen(consumer: &Consumer, ids: &[RecordId]) {
    consumer.return_unseen(ids);
}
