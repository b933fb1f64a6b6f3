//! Items for the server's other crates. They are not part of the API, and can change in any release.

pub use crate::default_dialect::WithDefaultDialect;
pub use crate::engine::release::Release;
pub use crate::memory::{Holder, MemoryUsage, StateMemory, check_restored_bytes, is_shortage, step_limit};
pub use crate::run::flush_journal;
pub use hstream_records::internal::{Schema, SchemaColumn, SchemaKind};
pub use hstream_store::memory::scaled;
