//! Black-box tests of a cluster, with real nodes, sockets and the real client.

mod catalog;
mod defaults;
mod dialects;
mod faults;
mod forwarding;
mod joins;
mod lookups;
mod mixed_config;
mod node_status;
mod proxy;
mod queries;
mod releases;
mod serving;
mod store;
mod subscriptions;
mod support;
mod tables;
mod work_queues;
