//! Deprecated aliases for renamed public items.

#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_MESSAGE_BYTES`")]
pub const MESSAGE_BYTES: usize = crate::MAX_MESSAGE_BYTES;

#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_ID_BYTES`")]
pub const ID_BYTES: usize = crate::MAX_ID_BYTES;

#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_CONTENT_BYTES`")]
pub const MAX_CONTENT: usize = crate::MAX_CONTENT_BYTES;

#[doc(hidden)]
#[deprecated(note = "renamed to `shard_batcher`")]
pub mod lanes {
    pub use crate::shard_batcher::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `ShardBatcher`")]
    pub type Lanes<S> = ShardBatcher<S>;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `ShardQueueId`")]
    pub type LaneId = ShardQueueId;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `ReadyBatch`")]
    pub type Parcel<S> = ReadyBatch<S>;
}

#[doc(hidden)]
#[deprecated(note = "renamed to `tailer`")]
pub mod followers {
    pub use crate::tailer::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `Tailer`")]
    pub type Followers = Tailer;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `TailEvent`")]
    pub type Found = TailEvent;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `BULK_READ_LIMITS`")]
    pub const IN_BULK: hstream_store::ReadLimits = BULK_READ_LIMITS;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `SAMPLE_READ_LIMITS`")]
    pub const IN_TURNS: hstream_store::ReadLimits = SAMPLE_READ_LIMITS;
}
