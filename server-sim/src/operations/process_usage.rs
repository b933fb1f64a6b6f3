//! Reads the memory and CPU time of this process.

use hstreamdb_proto::internal::ProcessUsage;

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
