//! Tests of the delivery state machine, with an in-memory log and a manual clock.

mod claims;
mod consumers;
mod early_acks;
mod fairness;
mod fetches;
mod flow_control;
mod large_windows;
mod last_errors;
mod leases;
mod outlook;
mod reading;
mod reports;
mod restarts;
mod rules;
mod schedules;
mod shared;
mod sim;
mod sim_consumers;
mod stops;
mod strict_order;
mod timeouts;
mod trims;
mod turns;
mod work_queues;

use super::*;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::directives::Directive;
use hstreamdb_proto::leases::LeaseDirective;
use sim::{Sim, WatchEvent, batch};
use sim_consumers::{naming, settings};
use std::task::{Context, Poll, Waker};

const MS: Duration = Duration::from_millis(1);
const HOUR: Duration = Duration::from_secs(3600);
const TIMEOUT: Duration = Duration::from_secs(10);
const LEASE: Duration = Duration::from_secs(3);
const NACK_FOR_AN_HOUR: Directive = Directive::Nack(Some(3_600_000));
const PLAIN: QueueSettings = QueueSettings {
    backoff_base_ms: 0,
    backoff_max_ms: 0,
    strict_order: false,
    unordered: false,
    shared: false,
    job_queue: false,
    backoff_on_lost_worker: false,
    max_unacked_before_pause: None,
};
const STRICT: QueueSettings = QueueSettings { strict_order: true, ..PLAIN };
const SHARED: QueueSettings = QueueSettings { shared: true, ..PLAIN };
const BACKOFF: QueueSettings = QueueSettings { backoff_base_ms: 100, backoff_max_ms: 300, ..PLAIN };
