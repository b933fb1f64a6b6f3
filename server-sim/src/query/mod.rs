//! Queries in SQL that run without end: which there are, which node runs them, and what becomes of them.
//!
//! How a query reads and writes each result once is the business of [`hstream_query`]. What any long-running task needs is in
//! [`task`](crate::task).
//!
//! | file | what |
//! | --- | --- |
//! | `queries` | the queries of the store: look-ups, what they leave, closing |
//! | `statement` | what a text says that makes a query |
//! | `creating`, `changing` | what users do with them |
//! | `views` | reads of views |
//! | `supervision` | which of them this node is to run |
//! | `rights` | the rights that all of this takes |
//! | `push` | push queries: hidden queries whose rows go to one client |
//! | `temporary` | push queries of published and earlier clients, which create a query, a stream and a subscription |
//! | `watching` | results for a caller that waits for them |
//! | `standstill` | a moment in which no query writes, for a backup |
//! | `served`, `runs` | one query on the node that owns it; one run after the other |
//! | `definition`, `report` | what is stored about one; what it tells about itself |
//! | `catalogue`, `foundation` | all of them in memory; what they share |

mod catalogue;
mod changing;
mod creating;
mod definition;
mod foundation;
mod push;
mod queries;
mod report;
mod rights;
mod runs;
mod served;
mod standstill;
mod statement;
mod supervision;
mod temporary;
mod views;
mod watching;

pub(crate) use catalogue::QueryReaders;
pub(crate) use definition::Definition;
pub(crate) use foundation::QueriesStart;
pub(crate) use push::{PushId, PushResults};
pub(crate) use queries::{Queries, Shown};
pub(crate) use standstill::{Requested, journals};
pub(crate) use statement::{NewQuery, wrong_sql};
