//! Subscriptions: delivery of records to consumers, acknowledgements and checkpoints.
//!
//! | module | purpose |
//! | --- | --- |
//! | `registry` | the set of subscriptions, and starting them on this node |
//! | `create`, `reconfigure`, `remove` | creation, change and deletion |
//! | `draining` | removal of subscriptions that have drained a deleted stream |
//! | `serving` | attaching a consumer |
//! | `entries` | the local mirror of all definitions |
//! | `definition` | the stored definition and its keys |
//! | `live` | a running subscription |
//! | `saving` | the task that stores its checkpoints, snapshots and leases |
//! | `lag`, `seek` | measuring and changing the position |
//! | `status` | the reasons why a subscription is stuck |
//! | `notices` | what consumers are told about removed and skipped records |
//! | `holding` | its hold on the stream, and its positions for counting removed records |
//! | `policy` | redelivery and dead-letter settings |
//! | `queue_settings` | back-off and ordering settings |
//! | `settings_keys` | the keys of settings that are stored beside a definition |
//! | `state` | the delivery state machine, without I/O |
//! | `shard` | read, delivery and acknowledgement positions of one shard |
//! | `record_state` | the state of a record, and its transitions |
//! | `ack_window`, `part` | the unsettled records of one shard |
//! | `schedule` | the records of one shard that wait for their due time |
//! | `window_memory` | the memory limits of ack windows |
//! | `leases` | the leases of consumers |
//! | `key_order` | the order of each key's unacknowledged records |
//! | `snapshot` | the stored ack window of a shard |
//! | `early_acks` | acknowledgements that arrive before delivery |
//! | `assignment` | assignment of shards to consumers |
//! | `fair_share` | each consumer's share of the ack window |
//! | `lane_limit` | the limit on a hot shard or its keys |
//! | `ready_shards` | scheduling of shards with pending work |
//! | `outbox` | the message queue of one consumer |
//! | `dispatch` | the delivery task |
//! | `delivery` | conversion of batches to messages |
//! | `batch_cache` | the cache of decompressed batches |
//! | `waiting_batches` | the batches that are read ahead for redeliveries |
//! | `dead_letter`, `dead_letter_writer` | batches for the dead-letter stream, and their appends |
//! | `dead_letter_target` | whether that stream exists and may be written |
//! | `redrive` | the return of dead letters to their subscription |
//! | `open_jobs`, `job_page` | lists of single records |
//! | `job_search`, `single_jobs` | finding a record by its id, and cancelling or retrying it |
//! | `cancellations` | the cancelled records of one shard |
//! | `fetch` | one consumer's call |

mod ack_window;
mod assignment;
mod batch_cache;
mod cancellations;
mod create;
mod dead_letter;
mod dead_letter_target;
mod dead_letter_writer;
mod definition;
mod delivery;
mod dispatch;
mod draining;
mod early_acks;
mod entries;
mod fair_share;
mod fetch;
mod holding;
mod job_page;
mod job_search;
mod key_order;
mod lag;
mod lane_limit;
mod leases;
mod live;
mod notices;
mod open_jobs;
mod outbox;
mod part;
mod policy;
mod queue_settings;
mod ready_shards;
mod reconfigure;
mod record_state;
mod redrive;
mod registry;
mod remove;
mod saving;
mod schedule;
mod seek;
mod serving;
mod settings_keys;
mod shard;
mod single_jobs;
mod snapshot;
mod state;
mod status;
mod waiting_batches;
mod wall_clock;
mod window_memory;

pub use create::NewSubscription;
pub use definition::Definition;
pub use fetch::{Caller, Fetch, GrantedLease};
pub use lag::{MeasuredLag, ShardLag, SubscriptionLag};
pub use policy::{DeadLetter, Policy, PolicyChange};
pub use queue_settings::{AllQueueSettings, QueueSettings};
pub use reconfigure::SettingsChange;
pub use redrive::Redriven;
pub use registry::Subscriptions;
pub use seek::Position;
pub use serving::{Claiming, NotServed, Serving};
pub use status::{StatusRequest, WindowCounts};

/// Identifies one attachment of a consumer. Ids increase in arrival order and are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ConsumerId(u64);

impl ConsumerId {
    /// The holder of records that the server keeps back. No consumer has this id.
    const NONE: ConsumerId = ConsumerId(u64::MAX);
}
