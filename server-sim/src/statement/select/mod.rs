//! Reads the finite result of a `SELECT`, for the `Select` RPC, the unary RPCs and REST.
//!
//! | file | job |
//! | --- | --- |
//! | `statement` | resolves the sources, and chooses between a view read and a scan |
//! | `selection` | finds the view's owner, and waits for a failover |
//! | `pages` | the rest of an open result, on this node or on the owner |
//! | `snapshot`, `remote` | the pages of a view read |
//! | `views` | the rows of views for a scan, from a common snapshot |
//! | `call` | the `Select` RPC |
//! | `unary` | whole results for the RPCs of the upstream protocol |

mod call;
mod pages;
mod remote;
mod selection;
mod snapshot;
mod statement;
mod unary;
mod views;

pub(super) use call::select;
pub(crate) use pages::Pages;
pub(crate) use selection::{ReadOrigin, Selection};
pub(crate) use statement::Streams;
pub(super) use unary::whole_result;
