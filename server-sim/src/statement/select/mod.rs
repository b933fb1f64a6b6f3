//! Reads the finite result of a `SELECT`.
//!
//! | file | job |
//! | --- | --- |
//! | `sources` | resolves the sources, and chooses between a view read and a scan |
//! | `selection` | finds the view's owner, and waits for a failover |
//! | `pages` | the rest of an open result, on this node or on the owner |
//! | `redaction` | hides the values of a view's sources in errors and warnings |
//! | `snapshot` | the pages of a view read on this node |
//! | `views` | the rows of views for a scan, from a common snapshot |

mod pages;
mod redaction;
mod selection;
mod snapshot;
mod sources;
mod views;

pub(crate) use pages::{MAX_STALL, Pages, stalled_client};
pub(crate) use selection::Opened;
pub(super) use selection::{ReadOrigin, Selection};
pub(crate) use sources::Streams;
