//! Turns a TRUNCATE message into the records that empty the tables of a stream.

use super::context::SourceContext;
use super::output::Output;
use super::target::Target;
use crate::airbyte::extension::Truncate;
use crate::run::{Failure, Run};
use crate::task_log::Level;
use hstream_store::{FIRST_LSN, ShardId};
use hstreamdb_proto::change::field::TRUNCATE_RECORD;

/// The rows that the copies of a stream have before a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EarlierRows {
    /// The stream has never had a record, as far as the server knows.
    None,
    /// The snapshot replaces them.
    Own,
    /// They must stay, because another source writes the stream too.
    Shared,
}

/// Handles the message of a source without transactions.
pub(super) async fn truncate(
    run: &Run,
    context: &SourceContext,
    message: &Truncate,
    output: &mut Output<'_>,
) -> Result<(), Failure> {
    let (Some(target), _) = output.targets.find(message.stream.borrowed()) else { return Ok(()) };
    if message.snapshot && earlier_rows(run, context, target).await? != EarlierRows::Own {
        return Ok(());
    }
    output.appender.barrier(&target.stream).await?;
    target
        .push_everywhere(&mut output.appender.batcher, TRUNCATE_RECORD.as_bytes())
        .map_err(|_| too_large())?;
    output.appender.barrier(&target.stream).await
}

pub(super) fn too_large() -> Failure {
    Failure::lasting("max-record-size is too small for the truncate record")
}

/// Finds out what precedes a snapshot, and warns if it cannot remove those rows.
pub(super) async fn earlier_rows(
    run: &Run,
    context: &SourceContext,
    target: &Target,
) -> Result<EarlierRows, Failure> {
    let stream = &target.stream;
    let is_shared = context.has_other_writer(&run.name, &stream.name).await?;
    if !target.has_records {
        let shards: Vec<_> = stream.shards.iter().map(|shard| shard.id).collect();
        run.records.catch_up(&shards).await?;
        // A stream whose records have expired does not count as empty, because its tables still have the rows. The
        // same holds for the records that a restore has lost.
        let is_unused = |&shard: &ShardId| {
            run.records.tail(shard).is_ok_and(|tail| tail < FIRST_LSN)
                && run.records.first_lsn_since_restore(shard).is_none()
        };
        if shards.iter().all(is_unused) {
            return Ok(if is_shared { EarlierRows::Shared } else { EarlierRows::None });
        }
    }
    if !is_shared {
        return Ok(EarlierRows::Own);
    }
    let text = format!(
        "another connector also writes stream {}, so the snapshot of {} did not remove earlier rows; rows that were \
         deleted before the snapshot may remain in its tables",
        stream.name, target.name
    );
    run.log.line(Level::WARN, &text);
    run.progress.note(text);
    Ok(EarlierRows::Shared)
}
