//! Regression tests for the defects of the upstream clients that `README.md` in this folder lists. A test is named
//! after its row (`p07_…`).

mod cluster;
mod consumer;
mod faults;
mod observing;
mod producer;
mod reader;
mod writers;
