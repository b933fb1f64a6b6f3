//! The holds of a stream as users see them: in its status, and in the error of a trim.

use super::reader::ReaderId;
use crate::error::ServerError;
use hstream_store::now_ms;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::management::ScheduledHold;
use tonic::Code;

/// Maximum number of holders that an error names.
const MAX_NAMED_HOLDERS: usize = 8;

/// A reader that holds a stream, and the records that it has not processed yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    /// The identity of the reader.
    pub reader: ReaderId,
    /// The number of unprocessed records.
    pub records: u64,
    /// Size of these records, and of the processed ones after the oldest of them.
    pub bytes: u64,
    /// Append time of the oldest held record, in Unix milliseconds.
    pub oldest_ms: Option<u64>,
    /// The scheduled record that keeps the most processed ones.
    pub scheduled: Option<ScheduledHold>,
}

/// Describes a record that is not due yet, and keeps the processed records after it.
pub(crate) fn scheduled_hold(record: RecordId, due_ms: u64, processed_records: u64) -> ScheduledHold {
    let text = format!(
        "Record {record} is scheduled for {}, and until then keeps {processed_records} processed {} after it. \
         Keep long delays in a stream or queue of their own.",
        hstream_records::decoder::timestamp(due_ms),
        if processed_records == 1 { "record" } else { "records" }
    );
    ScheduledHold { record_id: Some(record), due_ms: due_ms.cast_signed(), processed_records, text }
}

/// The holds of a stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamHolds {
    /// The holders, ordered by type and name.
    pub holders: Vec<Holder>,
    /// Size of the batches that at least one reader holds.
    pub held_bytes: u64,
    /// The amount by which `held_bytes` exceeds the size limit.
    pub bytes_above_limit: u64,
    /// When the last of the held records that have a TTL expires, in Unix milliseconds.
    pub earlier_records_expire_ms: Option<u64>,
}

impl StreamHolds {
    /// Returns a warning if held records can still be removed.
    pub fn notice(&self) -> Option<String> {
        self.earlier_records_expire_ms.map(|ms| {
            format!(
                "Records from before the stream's first hold keep their lifetime on NATS, and the last of them expires in {} \
                 seconds. Process them before they expire, or copy them to another stream.",
                ms.saturating_sub(now_ms()) / 1000
            )
        })
    }
}

/// Returns the error of a trim that would remove records of these holders.
pub(in crate::stream) fn refusal(
    stream: &str,
    holders: &[Holder],
    is_seen: &dyn Fn(&ReaderId) -> bool,
) -> ServerError {
    let describe = |Holder { reader, records, .. }: &Holder| {
        let name = if is_seen(reader) { reader.to_string() } else { format!("a {}", reader.kind) };
        format!("{name} ({records} unprocessed)")
    };
    let mut names: Vec<String> = holders.iter().take(MAX_NAMED_HOLDERS).map(describe).collect();
    if holders.len() > names.len() {
        names.push(format!("{} more", holders.len() - names.len()));
    }
    let oldest_ms = holders.iter().filter_map(|holder| holder.oldest_ms).min();
    let earlier = oldest_ms.map_or_else(String::new, |ms| {
        format!(
            ", trim before the time {ms} ({}) to remove only processed records",
            hstream_records::decoder::timestamp(ms)
        )
    });
    let scheduled = holders.iter().find_map(|holder| holder.scheduled.as_ref());
    let (wait, cause) = match scheduled {
        Some(hold) => ("wait for the scheduled record or cancel it", format!(". {}", hold.text)),
        None => ("let the holders catch up", String::new()),
    };
    let text = format!(
        "records of stream {stream} are held by {}, and nothing was trimmed; {wait}{earlier}, or trim with \
         force, in which case the holders lose the records{cause}",
        names.join(", ")
    );
    ServerError::plain(Code::FailedPrecondition, text)
}
