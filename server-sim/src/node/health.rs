//! `grpc.health.v1`: whether this node serves, as orchestrators and load balancers ask for it.

use crate::cluster::Phase;
use crate::limits::{CallLimits, Limited, Limits};
use hstreamdb_proto::api::h_stream_api_server;
use std::sync::Arc;
use tokio::sync::watch;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};
use tower::Layer as _;

/// What can be asked for: the server as a whole, and its service.
const NAMES: [&str; 2] = ["", h_stream_api_server::SERVICE_NAME];
/// Probes at a time, and those that wait for changes.
const MAX_PROBES: u32 = 1024;
/// Largest request of a probe: it holds one name.
const MAX_REQUEST_BYTES: usize = 4096;

/// What probes are told.
#[derive(Debug, Clone)]
pub(super) struct Health {
    reporter: HealthReporter,
    phase: Arc<watch::Sender<Phase>>,
}

impl Health {
    /// Of a node that does not serve yet.
    pub(super) async fn new() -> Self {
        let health =
            Health { reporter: HealthReporter::new(), phase: Arc::new(watch::Sender::new(Phase::Starting)) };
        health.set_phase(Phase::Starting).await;
        health
    }

    /// What probes are told.
    pub(super) fn phase(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }

    /// Tells probes how far the node is.
    pub(super) async fn set_phase(&self, phase: Phase) {
        self.phase.send_replace(phase);
        let status = match phase {
            Phase::Running => ServingStatus::Serving,
            Phase::Starting | Phase::Draining | Phase::NoLease => ServingStatus::NotServing,
        };
        for name in NAMES {
            self.reporter.set_service_status(name, status).await;
        }
    }

    /// Tells those who wait for changes that the node stops, and ends their calls.
    pub(super) async fn end(mut self) {
        self.set_phase(Phase::Draining).await;
        for name in NAMES {
            self.reporter.clear_service_status(name).await;
        }
    }

    /// Answers without a token, and has places of its own: a node that is busy is not taken for a dead one.
    pub(super) fn service(&self, limits: &Limits) -> Limited<HealthServer<HealthService>> {
        let limits = Limits { max_short_calls: MAX_PROBES, max_long_calls: MAX_PROBES, ..limits.clone() };
        let service = HealthServer::new(HealthService::from_health_reporter(self.reporter.clone()));
        CallLimits::new(&limits, MAX_REQUEST_BYTES).layer(service)
    }
}
