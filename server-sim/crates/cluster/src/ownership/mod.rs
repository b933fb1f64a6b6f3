//! Resource ownership: at most one node serves a resource, under any network fault.
//!
//! A node serves only while its *session* is valid. A session is a lease in the metadata store that the node renews.
//! The node stops by its own clock before any other node may consider the lease expired. *Owner records* assign
//! resources to nodes. They change only by compare-and-set, and their versions guard every write of the owner.
//! Membership decides placement, never write access. See docs/decisions/0019.
//!
//! | file | job |
//! | --- | --- |
//! | `session` | acquires, renews and releases this node's lease |
//! | `term` | the period in which this node may serve |
//! | `lease` | lease records and their observed expiry |
//! | `survey` | finds the running nodes before this one has a lease |
//! | `timing` | the renewal interval and the allowance for clock drift |
//! | `isolation` | early takeover from a dead node |
//! | `call_key` | authenticates calls between nodes |
//! | `process` | detects that a local lease holder has exited |
//! | `resource`, `record` | resources and their owner records |
//! | `placement` | chooses the node for an unowned resource |
//! | `room` | restricts that choice to nodes with enough memory |
//! | `decision` | pure ownership decisions |
//! | `claim` | the right to serve one resource |
//! | `resource_handler` | callbacks for each kind of resource |
//! | `owners` | look-ups and shared state |
//! | `writes` | fenced writes of the owner |
//! | `acquire`, `watch` | acquire claims and detect their loss |
//! | `rebalance` | hands resources over before a stop and after a join |
//! | `table` | the in-memory mirror of the owner records |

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
mod room;
mod session;
mod survey;
mod table;
mod term;
mod timing;
mod watch;
mod writes;

pub use call_key::{CallKey, SIGNATURE};
pub use claim::{Claim, ClaimError};
pub(crate) use lease::lease_versions;
pub use lease::{end_sessions, lease_holders};
pub use owners::Ownership;
pub use resource::{Kind, Resource};
pub use resource_handler::{Candidate, Fitness, ResourceHandler};
pub use session::{BeginError, Session, SessionStart};
pub use survey::{renewed_by_others, running_older_node};
pub use term::Term;

#[cfg(test)]
mod tests;
