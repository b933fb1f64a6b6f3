//! Reads without a subscription: streaming reads, polled readers and reads by key.

pub mod by_key;
mod feed;
mod polled;
mod position;
mod range;

pub use feed::{MAX_BATCHES_PER_MESSAGE, ReadPlan, Responses, run};
pub use polled::{NewReader, PolledReaders};
pub use range::{Offset, ShardRange};

#[doc(hidden)]
#[allow(deprecated)]
#[deprecated(note = "moved to `hstream_records`")]
pub use hstream_records::{
    ID_BYTES, MESSAGE_BYTES,
    received::{received_bytes, with_each_id},
};

#[doc(hidden)]
#[deprecated(note = "use `hstream_records::received::received`")]
pub fn received(
    shard: hstream_store::ShardId,
    batch: hstream_store::StoredBatch,
) -> Option<hstreamdb_proto::api::ReceivedRecord> {
    hstream_records::received::received(shard, &batch)
}
