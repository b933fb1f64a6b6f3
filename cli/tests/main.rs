//! Runs `hstream` as a process, against real servers.

mod bench;
mod cluster;
mod commands;
mod connectors;
mod defaults;
mod doctor;
mod inputs;
mod managing;
mod manual;
mod records;
mod scrub;
mod sql;
mod subscribe_and_copy;
mod types;
mod upstream;
