//! Queries in SQL that run without end: which there are, which node runs them, and what becomes of them.
//!
//! How a query reads and writes each result once is the business of [`hstream_query`]. What any long-running task needs is in
//! [`task`](crate::task).
//!
//! | file | what |
//! | --- | --- |
//! | `manager` | the queries of the store: look-ups, what they leave, closing |
//! | `statement` | what a text says that makes a query |
//! | `creating`, `changing` | what users do with them |
//! | `views` | reads of views |
//! | `supervision` | which of them this node is to run |
//! | `rights` | the rights that all of this takes |
//! | `push` | push queries: hidden queries whose rows go to one client |
//! | `temporary` | push queries of published and earlier clients, which create a query, a stream and a subscription |
//! | `transient` | results for a caller that waits for them |
//! | `quiesce` | a moment in which no query writes, for a backup |
//! | `handle`, `run_loop` | one query on the node that owns it; one run after the other |
//! | `definition`, `report` | what is stored about one; what it tells about itself |
//! | `catalog`, `context` | all of them in memory; what they share |

mod catalog;
mod changing;
mod context;
mod creating;
mod definition;
mod handle;
mod manager;
mod push;
mod quiesce;
mod report;
mod rights;
mod run_loop;
mod statement;
mod supervision;
mod temporary;
mod transient;
mod views;

pub(crate) use catalog::QueryReaders;
pub(crate) use context::QueryContext;
pub(crate) use definition::Definition;
pub(crate) use manager::{Queries, QueryDetails};
pub(crate) use push::{PushId, PushResults};
pub(crate) use quiesce::{QuiesceRequest, journals};
pub(crate) use statement::{NewQuery, invalid_sql};
