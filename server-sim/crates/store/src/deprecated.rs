//! Deprecated aliases for renamed public items.

#[doc(hidden)]
#[deprecated(note = "renamed to `LogThrottle`")]
pub type Notice = crate::LogThrottle;

#[doc(hidden)]
#[deprecated(note = "renamed to `Occurrences`")]
pub type Times = crate::Occurrences;

#[doc(hidden)]
#[deprecated(note = "renamed to `Retry`")]
pub type Tries = crate::Retry;

#[doc(hidden)]
#[deprecated(note = "renamed to `LogStats`")]
pub type LogFigures = crate::LogStats;

#[doc(hidden)]
#[deprecated(note = "renamed to `FaultLink`")]
pub type StoreLink = crate::FaultLink;

#[doc(hidden)]
#[deprecated(note = "renamed to `MissingReplicas`")]
pub type MissingCopies = crate::MissingReplicas;

#[doc(hidden)]
#[deprecated(note = "renamed to `WatchEvent`")]
pub type Seen = crate::WatchEvent;

#[doc(hidden)]
#[deprecated(note = "renamed to `MetaMirror`")]
pub type Follower<M> = crate::MetaMirror<M>;

#[doc(hidden)]
#[deprecated(note = "renamed to `MirrorGuard`")]
pub type View<'a, M> = crate::MirrorGuard<'a, M>;

#[doc(hidden)]
#[deprecated(note = "renamed to `MirrorState`")]
pub use crate::MirrorState as Mirror;

#[doc(hidden)]
#[deprecated(note = "renamed to `RECLAIM_TIMEOUT`")]
pub const SPACE_WITHIN: std::time::Duration = crate::RECLAIM_TIMEOUT;

#[doc(hidden)]
#[deprecated(note = "renamed to `disk_full_log`")]
pub mod room_notice {
    pub use crate::disk_full_log::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `DiskFullLog`")]
    pub type RoomNotice = DiskFullLog;
}

#[doc(hidden)]
#[deprecated(note = "renamed to `failpoints`")]
pub mod staged {
    pub use crate::failpoints::*;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `FailpointStore`")]
    pub type Staged = FailpointStore;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `Failpoint`")]
    pub type Stopped = Failpoint;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `DelayedWrite`")]
    pub type Late = DelayedWrite;
}
