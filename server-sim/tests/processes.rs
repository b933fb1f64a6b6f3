//! Tests that start other processes: the server's program, NATS, databases and connectors.
//!
//! Run them with `dev/rust-tests.sh`, which gives each its own process. Some measure that process, or set its logger.

mod support;

mod cluster;
mod cluster_end;
mod connectors;
mod gossip;
mod hostile;
mod jetstream;
mod meta_store;
mod program;
mod shared_store;
mod sql;
mod upgrade;
