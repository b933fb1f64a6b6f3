//! The management operations, each with one typed handler. gRPC and the admin commands call it, and REST calls gRPC.

pub(super) mod producer_names;
pub(super) mod queues;
pub(super) mod storage;
pub(super) mod streams;
pub(super) mod subscriptions;
