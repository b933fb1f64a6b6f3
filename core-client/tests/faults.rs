//! Checks the client's guarantees under faults: on real clusters, and in recorded histories.

mod simulation;

mod cluster;
mod consumer_histories;
mod histories;
