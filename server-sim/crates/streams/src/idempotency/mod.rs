//! Idempotency keys: a shard stores each key once within its stream's window.
//!
//! The digests of the keys are part of the stored batches. A node indexes those of the shards that it appends to, and
//! the store checks the batches that the index does not have yet. Decision 0082 in `docs/decisions/` gives the reasons.

mod append;
mod built;
mod index;
mod key_log;
mod keyed_batch;
mod maintenance;
mod memory;
mod registry;
mod scan;

pub use append::AnnotatedAppend;
pub use built::Placed;
pub use memory::KeyUsage;
pub(crate) use registry::KeyRegistry;

#[cfg(test)]
mod tests;
