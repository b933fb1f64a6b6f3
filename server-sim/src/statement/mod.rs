//! Runs SQL statements for every protocol.
//!
//! [`Prepared`] is the entry point. It takes the caller, the text, the parameters and the settings, and gives an
//! [`Outcome`] or a server error. The rights, the audit log and the routing to the owner are behind it.
//!
//! | file | job |
//! | --- | --- |
//! | `prepared`, `outcome` | the entry point and its results |
//! | `described` | the types of a statement, for the PostgreSQL port |
//! | `definitions` | the defaults and checks of `CREATE`, `ALTER` and `DROP` that the settings can ask for |
//! | `audit` | classifies a statement for the audit log |
//! | `owner` | runs a statement on the owner of its target |
//! | `dispatch` | maps each statement to its implementation on this node |
//! | `select`, `changes` | `SELECT` without and with `EMIT CHANGES` |
//! | `insert`, `row_batches` | `INSERT`, `UPDATE` and `DELETE` that return once they are stored |
//! | `table_change` | changes of a table that wait for their outcome |
//! | `create_stream`, `create_query` | `CREATE` |
//! | `creation` | `IF_NOT_EXISTS` and the defaults of a sink, before a statement goes to its owner |
//! | `source_tables` | tables that take their columns from a capture source |
//! | `columns`, `hold` | `ALTER` |
//! | `indexes` | `CREATE INDEX` and `DROP INDEX` |
//! | `cascade` | `DROP … CASCADE` |
//! | `refresh`, `view_sinks` | `REFRESH`, and the options `CASCADE` and `ONLINE` |
//! | `catalog`, `show_create` | `SHOW` and `DESCRIBE` |
//! | `pg_catalog` | the relations that PostgreSQL's catalog shows to a caller |
//! | `fields`, `proposal` | the fields in a sample of a stream, and a declaration for them |
//! | `view_feeds` | the queries that connectors create in order to read views |

mod audit;
mod cascade;
mod catalog;
mod change_reads;
mod changes;
mod columns;
mod create_query;
mod create_stream;
mod creation;
mod definitions;
mod described;
mod dispatch;
mod fields;
mod hold;
mod indexes;
mod insert;
mod outcome;
mod owner;
mod pg_catalog;
mod prepared;
mod proposal;
mod refresh;
mod row_batches;
mod select;
mod show_create;
mod source_tables;
mod table_change;
mod transfer;
mod view_feeds;
mod view_sinks;

pub(crate) use changes::{Changes, failure_to_error, follows_streams};
pub(crate) use definitions::missing_keys;
pub(crate) use described::Described;
pub(crate) use indexes::is_skipped_index;
pub(crate) use insert::InsertTarget;
pub(crate) use outcome::{Outcome, OutcomeKind, Reply};
pub(crate) use pg_catalog::{session, supported_form};
pub(crate) use prepared::{Options, Prepared, follow_sources};
pub(crate) use row_batches::RowBatches;
pub(crate) use select::{MAX_STALL, Opened, Pages, Streams, stalled_client};
pub(crate) use view_feeds::ClusterFeeds;
