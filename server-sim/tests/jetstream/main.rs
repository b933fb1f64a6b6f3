//! Black-box tests of nodes on JetStream, with real NATS servers and processes.

#[path = "../support/subscribing.rs"]
mod subscribing;
#[path = "../support/mod.rs"]
mod support;

mod backup;
mod concurrent_starts;
mod deploy;
mod distant_store;
mod idempotency;
mod lag;
mod loss;
mod moving;
mod named_producers;
mod quota;
mod replicas;
mod restoring;
mod space;
mod takeover;
