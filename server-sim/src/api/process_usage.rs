//! The memory and CPU time of a node's process, which nodes report to each other's consoles.
//!
//! It travels as metadata of the `GetFigures` response, because that message is released and cannot gain fields.

use serde::{Deserialize, Serialize};
use tonic::metadata::MetadataMap;

const METADATA_KEY: &str = "x-hstream-usage";

/// The resource usage of a process.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct ProcessUsage {
    pub(crate) resident_bytes: u64,
    /// CPU time since the process started.
    pub(crate) cpu_seconds: f64,
}

impl ProcessUsage {
    /// Reads the usage of this process. Only Linux reports it.
    #[cfg(target_os = "linux")]
    pub(crate) fn read() -> Option<ProcessUsage> {
        let stat = procfs::process::Process::myself().ok()?.stat().ok()?;
        let cpu_seconds = (stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64;
        Some(ProcessUsage { resident_bytes: stat.rss * procfs::page_size(), cpu_seconds })
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn read() -> Option<ProcessUsage> {
        None
    }

    /// Adds the usage of this process to a response.
    pub(super) fn attach(metadata: &mut MetadataMap) {
        let json = ProcessUsage::read().and_then(|usage| serde_json::to_string(&usage).ok());
        if let Some(value) = json.and_then(|json| json.parse().ok()) {
            metadata.insert(METADATA_KEY, value);
        }
    }

    /// Reads the usage from a response. Earlier releases send none.
    pub(crate) fn of(metadata: &MetadataMap) -> Option<ProcessUsage> {
        serde_json::from_slice(metadata.get(METADATA_KEY)?.as_bytes()).ok()
    }
}
