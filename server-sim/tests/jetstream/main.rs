//! Nodes on JetStream, seen from outside: real NATS servers, real processes.

#[path = "../support/subscribing.rs"]
mod subscribing;
#[path = "../support/mod.rs"]
mod support;

mod backup;
mod concurrent_starts;
mod deploy;
mod loss;
mod quota;
mod replicas;
mod takeover;
