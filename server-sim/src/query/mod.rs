//! Continuous SQL queries: their catalog, placement and lifecycle.
//!
//! [`hstream_query`] implements reading and exactly-once writing. The `hstream-task` crate has the parts
//! common to all long-running tasks.
//!
//! Each group uses only the groups before it in this table. The later groups add methods to [`Queries`].
//!
//! | Group | Contents |
//! | --- | --- |
//! | `definitions` | The stored form of queries, their status reports and rights, and the catalog. |
//! | `running` | The manager, and the runs of the queries that this node owns. |
//! | `planning` | From the text of a statement to a checked plan: versions, names and columns. |
//! | `reads` | Reads of views, scans and transient queries, with their warnings. |
//! | `lifecycle` | Creates, replaces, pauses, supervises and deletes queries, views, tables and push queries. |

mod definitions;
mod lifecycle;
mod planning;
mod reads;
mod running;

pub(crate) use definitions::capability::sql_features;
pub(crate) use definitions::cascade::{CASCADES, Cascade};
pub(crate) use definitions::catalog::QueryReaders;
pub(crate) use definitions::definition::Definition;
pub(crate) use definitions::recomputed::Recomputed;
pub(crate) use definitions::report::Report;
pub(crate) use definitions::statement::{NewQuery, NewStatement, invalid_sql, invalid_value};
pub(crate) use definitions::table_statement::TableStatement;
pub(crate) use hstream_query::engine::{Action, QueryCreation, QueryTarget, StreamCreation, TableChange};
pub(crate) use lifecycle::dependents::Dependency;
pub(crate) use lifecycle::dry_run::DryRun;
pub(crate) use lifecycle::push::{PushId, PushResults};
pub(crate) use lifecycle::stream_readers::AffectedReader;
pub(crate) use planning::parsed::{Parsed, SqlText};
pub(crate) use planning::rendering::{Defaults, refresh_statement};
pub(crate) use planning::settings::Settings;
pub(crate) use planning::stalling::{in_place, without_stalling};
pub(crate) use reads::held_views::{HeldViews, Tails};
pub(crate) use reads::page::ResultPage;
pub(crate) use reads::pins::Pins;
pub(crate) use reads::scan::{RunningScan, ScanSource, Scans};
pub(crate) use reads::scan_views::{ScanView, ViewPages};
pub(crate) use reads::shared_sources::SharedSource;
pub(crate) use reads::tables::PinnedRows;
pub(crate) use reads::transient::Transient;
pub(crate) use reads::views::view_not_ready;
pub(crate) use reads::warnings;
pub(crate) use running::context::QueryContext;
pub(crate) use running::indexes::missing_column;
pub(crate) use running::manager::{Queries, QueryDetails};
pub(crate) use running::paused_start::pause_at_start;
pub(crate) use running::quiesce::{QuiesceRequest, journals};
pub(crate) use running::table_owners::TableOwners;
