//! What a long-running task needs, whatever it does. One node at a time owns it and runs it, and another one goes on where that has
//! stopped.
//!
//! | file | what |
//! | --- | --- |
//! | `manager` | finds, claims, starts and stops the tasks of one kind |
//! | `desired_state` | what its user wants of it |
//! | `definition` | what every stored definition has: an identity, and a format that later releases may change |
//! | `backoff` | how long it waits after a failure |
//! | `supervision` | taking over what no node serves |
//! | `runner` | its runs, as others see and end them |
//! | `registry` | those that a node has had to do with |
//! | `checkpoint` | what it keeps in the metadata store, written by the owner only; numbers of runs |
//! | `status`, `progress` | what it does, as its owner stores it; the same right now, as its runs tell |
#![warn(missing_docs)]

mod backoff;
pub mod checkpoint;
mod definition;
mod deprecated;
mod desired_state;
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
pub use manager::{KeyVersions, ManagedTask, Manager};
pub use progress::Progress;
pub use registry::{TaskHandle, TaskRegistry};
pub use runner::{Runner, StopSignal};
pub use supervision::{Tasks, supervise};

#[doc(hidden)]
#[allow(deprecated)]
pub use deprecated::*;
