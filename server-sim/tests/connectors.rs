//! End-to-end tests of connectors, with a node and the source and destination in `connectors/fixtures/`.
//!
//! `dev/connectors.sh` runs the tests in `published`, which use third-party connectors.
#![cfg(target_os = "linux")]

mod support;

mod connectors {
    mod bad_destinations;
    mod bad_sources;
    mod cluster;
    mod column_types;
    mod declared_sinks;
    mod destinations;
    mod inspection;
    mod io_node;
    mod kills;
    mod lag;
    mod lifecycle;
    mod memory;
    mod moving;
    mod notes;
    mod published;
    mod reruns;
    mod restoring;
    mod secrets;
    mod sources;
    mod view_sinks;
}
