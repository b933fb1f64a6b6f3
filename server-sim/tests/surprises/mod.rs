//! Tests of forty surprising behaviours of the upstream server, each test named after one. This server copies
//! most of them, because clients depend on them; the test names say where it differs.
//!
//! Number 23 needs the real binary and is in `process.rs`. A test that spawns processes must not share a
//! program with tests that reopen a data directory, because a child briefly holds its parent's file locks.
//!
//! The SQL tests cover 31 (sources and results of queries), 32 (integers in SQL results) and 33 (NULL, MIN,
//! MAX, AVG, outer joins). Numbers 23 to 25 concern clusters, and are covered as far as one node shows them.

mod appends;
mod cluster;
mod errors;
mod offsets;
mod readers;
mod reads;
mod streams;
mod subscriptions;
mod trims;
