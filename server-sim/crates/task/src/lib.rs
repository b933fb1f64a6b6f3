//! Shared infrastructure for long-running tasks, such as connectors and queries.
//!
//! One node at a time owns and runs a task. After a failover, the new owner resumes from the task's
//! checkpoints.
//!
//! | module | job |
//! | --- | --- |
//! | `manager` | finds, claims, starts and stops the tasks of one kind |
//! | `desired_state` | the state that the user has requested |
//! | `definition` | task ids and versioned definitions |
//! | `entries` | the definitions and statuses in a catalog |
//! | `backoff` | the delay after a failure |
//! | `supervision` | takes over tasks that no node runs |
//! | `runner` | the handle that observes and stops a run loop |
//! | `registry` | the local state of each task on this node |
//! | `checkpoint` | checkpoints and run numbers, written only by the owner |
//! | `status`, `progress` | the stored status and the live status |
//! | `health` | the states of tables, warnings and retries |
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod backoff;
pub mod checkpoint;
mod definition;
mod desired_state;
mod entries;
mod health;
mod manager;
mod progress;
mod registry;
mod runner;
mod status;
mod supervision;

pub use desired_state::{DesiredState, Intent};
pub use status::{Activity, Position, Positions, Status, Waiting};

pub use backoff::backoff_delay;
pub use checkpoint::CheckpointStore;
pub use definition::{TaskCatalog, TaskDefinition, decode_definition, new_task, producer};
pub use entries::TaskEntries;
pub use health::{Health, Retry, TableHealth, TableState};
pub use manager::{KeyVersions, ManagedTask, Manager};
pub use progress::Progress;
pub use registry::{TaskHandle, TaskRegistry};
pub use runner::{Runner, StopSignal};
pub use supervision::{Tasks, supervise};
