//! Start-up log lines that operators and test harnesses wait for. The upstream server's lines must match exactly.

use crate::NodeId;
use std::time::Duration;

/// Logs that the main listener is open.
pub fn started(node: NodeId, port: u16) {
    tracing::info!(%node, "Server is started on port {port}, waiting for cluster to get ready");
}

/// Logs that an extra listener is open.
pub fn extra_listener(node: NodeId, key: &str, port: u16) {
    tracing::info!(%node, key, "Extra listener is started on port {port}");
}

/// Logs that the HTTP port is open.
pub fn http(node: NodeId, url: &str) {
    tracing::info!(%node, "Console, metrics and REST calls are at {url}");
}

pub(super) fn alone(node: NodeId) {
    tracing::info!(%node, "Only one node in the cluster, no bootstrapping needed");
}

pub(super) fn founded(node: NodeId) {
    tracing::info!(%node, "All servers have been initialized");
}

pub(super) fn delaying(node: NodeId, delay: Duration) {
    let ms = delay.as_millis();
    tracing::info!(%node, "Delaying for {ms}ms before I can make resource allocation decisions...");
}

pub(super) fn ready(node: NodeId) {
    tracing::info!(%node, "Cluster is ready!");
    // Scripts for upstream servers may wait for "recovered tasks". Each task is recovered by its owner, independently.
    tracing::info!(%node, "recovered tasks are not listed here: queries and connectors resume in the background");
}
