//! The memory limit of the process, and its real usage. Decision 0006 has the design.
//!
//! The operating system limits processes, so all nodes of one process share these figures.

mod allocator;
mod cgroup;
mod lasting;
mod limit;
mod usage;

pub use allocator::{configure_allocator, release_free_memory};
pub use lasting::{LASTING, LastingMemory};
pub use limit::{LimitSource, MemoryLimit, limit, scaled, set_limit};
pub use usage::used_bytes;
