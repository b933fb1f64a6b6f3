//! What a long-running task needs, whatever it does. One node at a time owns it and runs it, and another one goes on where that has
//! stopped.
//!
//! | file | what |
//! | --- | --- |
//! | `manager` | finds, claims, starts and stops the tasks of one kind |
//! | `intent` | what its user wants of it |
//! | `definition` | what every stored definition has: an identity, and a format that later releases may change |
//! | `pause` | how long it waits after a failure |
//! | `supervision` | taking over what no node serves |
//! | `runner` | its runs, as others see and end them |
//! | `served` | those that a node has had to do with |
//! | `saved` | what it keeps in the metadata store, written by the owner only; numbers of runs |
//! | `status`, `progress` | what it does, as its owner stores it; the same right now, as its runs tell |
#![warn(missing_docs)]

mod definition;
mod intent;
mod manager;
mod pause;
mod progress;
mod runner;
pub mod saved;
mod served;
mod status;
mod supervision;

pub use intent::{Intent, Wanted};
pub use status::{Activity, Position, Positions, Status, Waiting};

pub use definition::{TaskCatalog, TaskDefinition, decode_definition, new_task, producer};
pub use manager::{KeyVersions, ManagedTask, Manager};
pub use pause::growing_pause;
pub use progress::Progress;
pub use runner::{Halt, Runner};
pub use saved::Saved;
pub use served::{Served, ServedTask};
pub use supervision::{Tasks, supervise};
