//! Who serves what: one node at a time, whatever the network does.
//!
//! A node serves while its *session* is valid: a lease in the metadata store that it renews, and that is over, by its own
//! clock, before anybody else may think so. What it serves is written in *owner records*, which change by compare-and-set
//! only and whose versions guard every write of the owner. Membership decides where things go, never who may write:
//! docs/decisions/0019.
//!
//! | file | what |
//! | --- | --- |
//! | `session` | this node's own lease: begin, renewal, end |
//! | `term` | the time in which it may serve |
//! | `lease` | the leases of others, as seen from here |
//! | `timing` | the renewal interval and the allowance for clock drift |
//! | `isolation` | taking over from a dead node before its lease is over |
//! | `call_key` | by which a node knows calls of other nodes |
//! | `process` | whether a process of this machine is gone, so that nobody waits for its lease |
//! | `resource`, `record` | what is owned; what is stored about who owns it |
//! | `placement` | where something goes that nobody owns |
//! | `decision` | what a node may do about a resource, without waiting or I/O |
//! | `claim` | the right to serve one resource, and how it ends |
//! | `resource_handler` | what serves the resources of a kind: which nodes can, what a move does to them |
//! | `owners` | look-ups, and what everything here shares |
//! | `writes` | what only the owner may write |
//! | `acquire`, `watch` | how a claim comes about; how it is lost to another node |
//! | `rebalance` | giving things to other nodes, before a stop and when some join |
//! | `table` | the owner records in memory, following the store |

mod acquire;
mod call_key;
mod claim;
mod decision;
mod isolation;
mod lease;
mod owners;
pub mod placement;
mod process;
mod rebalance;
mod record;
mod resource;
mod resource_handler;
mod session;
mod table;
mod term;
mod timing;
mod watch;
mod writes;

pub use call_key::{CallKey, SIGNATURE};
pub use claim::{Claim, ClaimError};
pub use lease::{end_sessions, lease_holders, renewed_by_others};
pub use owners::Ownership;
pub use resource::{Kind, Resource};
pub use resource_handler::{Candidate, Fitness, ResourceHandler};
pub use session::{BeginError, Session, SessionStart};
pub use term::Term;

#[cfg(test)]
mod tests;

#[doc(hidden)]
#[deprecated(note = "renamed to `ResourceHandler`")]
pub use ResourceHandler as Keeper;
