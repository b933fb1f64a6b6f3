//! Continuous SQL queries: their catalog, placement and lifecycle.
//!
//! [`hstream_query`] implements reading and exactly-once writing. The `hstream-task` crate has the parts
//! common to all long-running tasks.
//!
//! | file | job |
//! | --- | --- |
//! | `manager` | lookups, cleanup and shutdown |
//! | `dialects` | the dialect in which a statement is parsed |
//! | `schemas` | the columns of the names in a statement |
//! | `plans` | the choice between the first and the second plan |
//! | `nodes`, `release` | the dialects and releases of the present nodes, and the queries that they can run |
//! | `statement`, `validation` | statements that create a query, and their checks |
//! | `resolving`, `inputs` | the streams and views that a statement names; their stored form |
//! | `view_copies` | copies views into the queries that read them |
//! | `view_feed` | the queries from which sinks read the changes of views |
//! | `seeding` | fills a new journal before its query runs |
//! | `dependents` | the queries that `DROP … CASCADE` removes |
//! | `sources` | the deletion of source streams |
//! | `creating`, `replacing`, `changing` | create, replace, pause, resume, terminate and delete |
//! | `continuation`, `advice` | the state of a replaced query; the warnings of `CREATE` |
//! | `tables`, `table_readers` | create, alter and drop tables; protects the copies with earlier columns |
//! | `held_streams`, `hold_option`, `pending_holds` | the streams that a query holds; `HOLD_RECORDS`; the hold during `CREATE` |
//! | `readers`, `positions` | the queries as readers of streams, and their durable positions |
//! | `held_views` | stops several views at the same records, for one `SELECT` |
//! | `views`, `stopped_views` | reads of views; the cached state of views that do not run |
//! | `scan`, `scan_memory` | `SELECT` over stored records; the memory budget for it |
//! | `supervision`, `paused_start` | starts the queries that this node owns, or pauses them |
//! | `rights` | authorisation |
//! | `push` | push queries: hidden queries whose rows go to one client |
//! | `transient` | push queries over HTTP, which store nothing |
//! | `temporary` | push queries of upstream and earlier clients, which create a query, a stream and a subscription |
//! | `warnings`, `sampled_warnings` | the warnings that accompany a result; those about the fields of a new query |
//! | `quiesce` | suspends all queries for a backup |
//! | `handle`, `run_loop` | one query on its owner; restarts it after failures |
//! | `definition`, `report` | the stored definition and status of a query |
//! | `catalog`, `context` | all queries in memory; the services that they share |

mod advice;
mod catalog;
mod changing;
mod context;
mod continuation;
mod creating;
mod definition;
mod dependents;
mod dialects;
mod handle;
mod held_streams;
mod held_views;
mod hold_option;
mod inputs;
mod manager;
mod nodes;
mod paused_start;
mod pending_holds;
mod plans;
mod positions;
mod push;
mod quiesce;
mod readers;
mod release;
mod replacing;
mod report;
mod resolving;
mod rights;
mod run_loop;
mod sampled_warnings;
mod scan;
mod scan_memory;
mod schemas;
mod seeding;
mod sources;
mod statement;
mod stopped_views;
mod supervision;
mod table_readers;
mod tables;
mod temporary;
mod transient;
mod validation;
mod view_copies;
mod view_feed;
mod views;
pub(crate) mod warnings;

pub(crate) use catalog::QueryReaders;
pub(crate) use context::QueryContext;
pub(crate) use definition::Definition;
pub(crate) use dependents::Dependency;
pub(crate) use dialects::SqlText;
pub(crate) use held_views::{HeldViews, Tails};
pub(crate) use manager::{Queries, QueryDetails};
pub(crate) use paused_start::pause_at_start;
pub(crate) use push::{PushId, PushResults};
pub(crate) use quiesce::{QuiesceRequest, journals};
pub(crate) use report::Report;
pub(crate) use scan::{RunningScan, ScanSource, Scans, ViewPages};
pub(crate) use statement::{NewQuery, invalid_sql};
pub(crate) use tables::TableChange;
pub(crate) use transient::Transient;
