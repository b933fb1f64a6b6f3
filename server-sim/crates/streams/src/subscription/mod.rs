//! Subscriptions: who reads which stream from where, what is delivered to whom, what is acknowledged.
//!
//! | file | what |
//! | --- | --- |
//! | `registry` | which subscriptions exist, and which run here |
//! | `create`, `remove` | how they come and go |
//! | `draining` | those of a deleted stream, which end once they have delivered it |
//! | `serving` | one that this node serves: attach a consumer |
//! | `entries` | all of them as this node knows them, following the store |
//! | `definition` | what is stored about one |
//! | `live` | one that has had consumers since this process started: its tasks and checkpoints |
//! | `lag`, `seek` | how far one is, and how to move it |
//! | `policy` | what one may ask for beyond the published protocol |
//! | `state` | every decision about delivery, without I/O |
//! | `shard` | how far one shard was read, delivered, acknowledged |
//! | `ack_window`, `unacked` | what one shard has in flight |
//! | `attempt` | the stage of delivered records, and the number of their attempts |
//! | `early_acks` | what was acknowledged before it was delivered |
//! | `assignment` | which consumer owns which shard |
//! | `fair_share` | how much of the window each consumer can count on |
//! | `ready_shards` | which shards have something to do |
//! | `outbox` | messages on their way to one consumer |
//! | `dispatch` | the task that delivers |
//! | `delivery` | a stored batch, or a part of it, as a message |
//! | `batch_cache` | batches taken apart, kept while their parts go out |
//! | `dead_letter` | records delivered too often, as batches of another stream |
//! | `fetch` | one consumer's call |

mod ack_window;
mod assignment;
mod attempt;
mod batch_cache;
mod create;
mod dead_letter;
mod definition;
mod delivery;
mod dispatch;
mod draining;
mod early_acks;
mod entries;
mod fair_share;
mod fetch;
mod lag;
mod live;
mod outbox;
mod policy;
mod ready_shards;
mod registry;
mod remove;
mod seek;
mod serving;
mod shard;
mod state;
mod unacked;

pub use create::NewSubscription;
pub use definition::Definition;
pub use fetch::{Caller, Fetch};
pub use lag::{ShardLag, SubscriptionLag};
pub use policy::{DeadLetter, Policy, PolicyChange};
pub use registry::Subscriptions;
pub use seek::Position;
pub use serving::{Claiming, NotServed, Serving};

/// One attachment of a consumer to a subscription; grows with arrival, never used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ConsumerId(u64);
