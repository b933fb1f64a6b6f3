//! Starts the real program with each flag and each documented configuration, appends and reads a record, and stops it
//! with SIGTERM. `deploy/helm/tests/test_configurations.py` does the same for the Helm chart.

mod configuration;
pub mod credentials;
mod deployment;
mod documented;
mod flags;
mod reference;
mod sandbox;
