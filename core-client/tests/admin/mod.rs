//! Tests of the management calls for queries, views, schemas, connectors and statistics, against mock
//! upstream nodes and `hstream-server`.

mod published;

mod backlog;
mod connectors;
mod every_rpc;
mod job_histories;
mod jobs;
mod push_query;
mod queries;
mod queues;
mod scheduled_records;
mod schemas;
mod stats;
mod subscription_status;
mod unimplemented;
mod views;
