//! Items for the server's other crates. They are not part of the API, and can change in any release.

pub use crate::capacity::TableLimit;
pub use crate::capture::{AwaitedInput, Captured, SourceLookup, Uncommitted};
pub use crate::change_log::{ChangeBuffer, Commit, Header, InputPosition, Joiner, RowChange};
pub use crate::change_log::{encode_batches, last_commit};
pub use crate::default_dialect::WithDefaultDialect;
pub use crate::engine::cause::Cause;
pub use crate::engine::change_class::{ChangeClass, Classifier, ColumnSet};
pub use crate::engine::conformer::Conformer;
pub use crate::engine::description::{Attachment, Description, ResultColumn, ViewQueries};
pub use crate::engine::feature::{self, Feature, FeatureNames};
pub use crate::engine::index::{
    CreateIndex, DropIndex, IndexColumn, IndexDefinition, IndexKey, IndexedSource,
};
pub use crate::engine::internals::{Binding, Internals, Planner};
pub use crate::engine::lineage::Lineage;
pub use crate::engine::outline::Outline;
pub use crate::engine::pg_catalog::{
    Relation, RelationColumn, RelationKind, Session, SessionFacts, SessionUse, VisibleRelation,
};
pub use crate::engine::release::Release;
pub use crate::engine::replacement::{Replacement, Withdrawal};
pub use crate::engine::row_snapshot::{KeyedRow, RowSnapshot, ViewInput};
pub use crate::engine::rules::{Rules, StateFormat};
pub use crate::engine::server_options::{ServerOptions, StatePolicy};
pub use crate::engine::session_rules::SessionRules;
pub use crate::engine::session_settings::{SessionSettings, SettingRow};
pub use crate::engine::statement::CatalogCommand;
pub use crate::engine::store_room::{MAKE_SPACE, StoreRoom, check as check_space};
pub use crate::engine::table::{CapturedInput, Partitioner, SourceTables, TableInfo, ViewFetch};
pub use crate::engine::table_operator::{ChangeError, Effects, Execution, TableOperator};
pub use crate::engine::table_statement::{Applied, StatementRead, TableStatement, Verb};
pub use crate::engine::tagged_name::{state_of, tagged};
pub use crate::engine::typed_parameters::{ParameterSet, Repetition, TypedParameters};
pub use crate::engine::view_traits::ViewTraits;
pub use crate::engine::warning::{Effect, Warning};
pub use crate::engine::watcher::{Coverage, Holdup, Watcher};
pub use crate::engine::words::Words;
pub use crate::engine::zone_use::{ZoneUse, ZoneUses};
pub use crate::eviction::Evictable;
pub use crate::expired_batches::ExpiredBatches;
pub use crate::follow::{FollowedTable, OpenSnapshot, SnapshotPages};
pub use crate::frozen_texts::STOPPED;
pub use crate::handover::OldResults;
pub use crate::hold::{HoldGuard, InputHold};
pub use crate::index_link::IndexLink;
pub use crate::journal_positions::JournalPositions;
pub use crate::last_state::LastState;
pub use crate::memory::{Holder, MemoryUsage, StateMemory, check_restored_bytes, snapshot_limit, step_limit};
pub use crate::notice::Notice;
pub use crate::run::kept_table::KeptTable;
pub use crate::run::{RunHooks, SourceLog, flush_journal};
pub use crate::scan::paging::advance_read;
pub use crate::scan::threads::in_parallel;
pub use crate::serve::serve_with_hold;
pub use crate::state_limit::StateLimit;
pub use crate::status::Fullness;
pub use crate::table::{Published, Rejection, StatementRequest, TableHooks, TableLink};
pub use hstream_records::commit_log::TableSchema;
pub use hstream_records::internal::{ColumnChange, ColumnEdit, changed_schema, quoted_name};
pub use hstream_records::internal::{Schema, SchemaColumn, SchemaKind};
pub use hstream_store::memory::scaled;
pub use hstream_zone::Zone;
