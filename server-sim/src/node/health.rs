//! The `grpc.health.v1` service, for orchestrators and load balancers.

use crate::api::SERVICES;
use crate::cluster::Phase;
use crate::limits::{CallLimits, Limited, Limits};
use std::sync::Arc;
use tokio::sync::watch;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::HealthServer;
use tonic_health::server::{HealthReporter, HealthService};
use tower::Layer as _;

/// The service names that can be checked: the whole server, and its APIs.
const NAMES: [&str; 3] = ["", SERVICES[0], SERVICES[1]];
/// Maximum concurrent checks, and maximum concurrent watches.
const MAX_PROBES: u32 = 1024;
/// Maximum request size. A request holds one name.
const MAX_REQUEST_BYTES: usize = 4096;

/// The health status of a node.
#[derive(Debug, Clone)]
pub(super) struct Health {
    reporter: HealthReporter,
    phase: Arc<watch::Sender<Phase>>,
}

impl Health {
    /// Creates the status of a node that is starting.
    pub(super) async fn new() -> Self {
        let health =
            Health { reporter: HealthReporter::new(), phase: Arc::new(watch::Sender::new(Phase::Starting)) };
        health.set_phase(Phase::Starting).await;
        health
    }

    /// Subscribes to the phase that probes see.
    pub(super) fn phase(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }

    /// Sets the phase that probes see.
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

    /// Tells watchers that the node is stopping, and ends their calls.
    pub(super) async fn end(mut self) {
        self.set_phase(Phase::Draining).await;
        for name in NAMES {
            self.reporter.clear_service_status(name).await;
        }
    }

    /// Returns the gRPC service. It needs no token and has its own call limits, so that a busy node does not
    /// look dead.
    pub(super) fn service(&self, limits: &Limits) -> Limited<HealthServer<HealthService>> {
        let limits = Limits { max_short_calls: MAX_PROBES, max_long_calls: MAX_PROBES, ..limits.clone() };
        let service = HealthServer::new(HealthService::from_health_reporter(self.reporter.clone()));
        CallLimits::new(&limits, MAX_REQUEST_BYTES).layer(service)
    }
}
