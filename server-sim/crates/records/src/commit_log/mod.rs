//! The commit log of a capture source, which tells readers where its transactions end (decision 0092).
//!
//! | module | purpose |
//! | --- | --- |
//! | `commit` | an entry and its stored form |
//! | `reader` | reads and follows a log |
//! | `link` | the metadata that leads from a stream or a connector to the log and to the table's schemas |
//! | `declaration` | the migrations and the gaps that a schema describes |

mod commit;
mod declaration;
mod link;
mod reader;

pub use commit::{Commit, TableCommit};
pub use declaration::ColumnHistory;
pub use link::{Link, SourceLog, TableSchema, Uncaptured};
pub use reader::{CommitReader, batch_position, last_commit, readable_end};

/// A transaction or snapshot with more bytes of records is committed in parts.
pub const MAX_COMMIT_BYTES: usize = 64 << 20;
