//! Reads the finite result of a `SELECT`, for the `Select` RPC, the unary RPCs and REST.
//!
//! | file | job |
//! | --- | --- |
//! | `selection` | finds the view's owner, and waits for a failover |
//! | `pages` | the rest of an open result, on this node or on the owner |
//! | `snapshot`, `remote` | the two sources of pages |
//! | `call` | the `Select` RPC |
//! | `unary` | whole results for the RPCs of the upstream protocol |

mod call;
mod pages;
mod remote;
mod selection;
mod snapshot;
mod unary;

pub(super) use call::select;
pub(crate) use pages::Pages;
pub(crate) use selection::{ReadOrigin, Selection};
pub(super) use unary::whole_result;
