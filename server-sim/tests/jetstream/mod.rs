//! Black-box tests of nodes on JetStream, with real NATS servers and processes.

mod backup;
mod concurrent_starts;
mod damage;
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
