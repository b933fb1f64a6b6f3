//! Items for the server's other crates. They are not part of the API, and can change in any release.

pub use crate::default_dialect::WithDefaultDialect;
pub use crate::engine::cause::Cause;
pub use crate::engine::conformer::Conformer;
pub use crate::engine::feature::{self, Feature, FeatureNames};
pub use crate::engine::release::Release;
pub use crate::engine::replacement::Replacement;
pub use crate::engine::rules::{Rules, StateFormat};
pub use crate::engine::statement::CatalogCommand;
pub use crate::engine::table::{Partitioner, TableInfo, ViewFetch};
pub use crate::engine::watcher::{Coverage, Holdup, Warning, Watcher};
pub use crate::engine::words::Words;
pub use crate::hold::{HoldGuard, InputHold};
pub use crate::journal_positions::JournalPositions;
pub use crate::memory::{Holder, MemoryUsage, StateMemory, check_restored_bytes, step_limit};
pub use crate::run::{RunHooks, SourceLog, flush_journal};
pub use crate::scan::threads::in_parallel;
pub use crate::serve::serve_with_hold;
pub use hstream_records::internal::{ColumnChange, ColumnEdit, changed_schema, quoted_name};
pub use hstream_records::internal::{Schema, SchemaColumn, SchemaKind};
pub use hstream_store::memory::scaled;
