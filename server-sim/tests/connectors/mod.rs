//! End-to-end tests of connectors, with a node and the source and destination in `connectors/fixtures/`.
//!
//! Tests of the included connectors need `hstream-source` and `hstream-destination` beside the server.
//! `make test-connectors` runs the tests of third-party connectors.
#![cfg(target_os = "linux")]

mod bad_destinations;
mod bad_sources;
mod capture;
mod cluster;
mod column_types;
mod declared_sinks;
mod destinations;
mod extension;
mod file_sinks;
mod included;
mod included_cluster;
mod inspection;
mod io_node;
mod kills;
mod lag;
mod lifecycle;
pub(crate) mod manifests;
mod memory;
mod migrations;
mod mirrors;
mod missing_rows;
mod moving;
mod notes;
mod published;
mod reruns;
mod restoring;
mod secrets;
mod silent_node;
mod sink_defaults;
mod sink_holds;
mod sink_resets;
mod sources;
mod table_sinks;
mod view_sinks;
mod webhooks;
