//! The readers of streams: the records that they hold, and those that they lose.
//!
//! A hold is not stored separately. It consists of a reader's definition and its durable position, which a node looks
//! up before it removes records. See decision 0078.

pub(super) mod read_counter;
pub(super) mod reader;
pub(crate) mod removals;
pub(super) mod status;
pub(super) mod tally;

pub use reader::{Positions, Reader, ReaderCatalog, ReaderId, ReaderKind, Unprocessed};
pub use removals::{ReadCursor, RemovedUnread};
pub(crate) use status::scheduled_hold;
pub use status::{Holder, StreamHolds};
