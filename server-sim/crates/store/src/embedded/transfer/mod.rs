//! Copies the content of an embedded store, for backups. Decision 0059 in `docs/decisions/` gives the reasons.
//!
//! | module | purpose |
//! | --- | --- |
//! | `item` | the content of a store as a sequence of items, and their encoding |
//! | `export` | takes a consistent snapshot of a running store |
//! | `socket` | sends that snapshot to another process |
//! | `import` | writes items into an empty directory |

mod export;
mod import;
mod item;
mod socket;

pub use super::snapshot::ShardSnapshot;
pub use export::Export;
pub use import::Import;
pub use item::{Item, StoreState};
pub(super) use socket::ExportSocket;
pub use socket::RemoteExport;
