//! Facts about tables and view reads that the server takes from the engine.

use super::lineage::Lineage;
use super::step::Output;
use hstream_records::Schema;
use hstream_store::ShardId;
use hstreamdb_proto::change::Position;
use std::sync::Arc;

/// Gives change records the partition keys of their rows in a table. Returns the indexes of those that change all rows,
/// in order.
pub type Partitioner = Arc<dyn Fn(&mut [Output]) -> Vec<usize> + Send + Sync>;

/// The definition of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableInfo {
    /// The columns and the primary key.
    pub schema: Schema,
    /// The stream after `FROM`. `None` if the table has a stream of its own name.
    pub follows: Option<String>,
    /// The names of the columns that have a default.
    pub default_columns: Vec<String>,
    /// The option `CHANGE_COLUMN`.
    pub change_column: Option<String>,
    /// The option `FOLLOW_SOURCE`.
    pub follows_source: bool,
    /// The option `LINEAGE`.
    pub lineage: Arc<Lineage>,
}

/// The server's knowledge about the captured stream that a table reads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CapturedInput {
    /// The source had all columns of the table right after this position. Earlier records may lack some.
    pub verified: Position,
    /// The shards that had lost records when the table was created.
    pub trimmed_shards: Vec<ShardId>,
}

/// The tables of a statement that takes its columns from a capture source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SourceTables {
    /// `CREATE TABLE [IF NOT EXISTS] name FROM stream`.
    One {
        /// Name of the table.
        name: String,
        /// The captured stream.
        stream: String,
        /// Whether to leave an existing table unchanged instead of failing.
        if_not_exists: bool,
    },
    /// `CREATE TABLES FROM CONNECTOR connector`.
    All {
        /// Name of the source connector.
        connector: String,
        /// The option `PREFIX`.
        prefix: String,
    },
}

/// The part of a view that a stored `SELECT` needs, as the clauses of `SELECT {items} FROM view{filter}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ViewFetch {
    /// The select list.
    pub items: String,
    /// Empty, or a `WHERE` clause with a leading space.
    pub filter: String,
    /// The parameters of the filter.
    pub parameters: String,
}

impl Default for ViewFetch {
    fn default() -> ViewFetch {
        ViewFetch { items: "*".to_owned(), filter: String::new(), parameters: String::new() }
    }
}
