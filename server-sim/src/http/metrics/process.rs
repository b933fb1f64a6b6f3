//! The standard metrics of a process. Like other Prometheus libraries, the server has them only on Linux.

use super::page::Page;
use procfs::process::{LimitValue, Process};
use procfs::{ProcResult, boot_time_secs, page_size, ticks_per_second};
use std::fmt;

pub(super) fn write(page: &mut Page<'_>) -> fmt::Result {
    match ProcessStats::read() {
        Ok(process) => process.write(page),
        // Without /proc there are no process metrics.
        Err(error) => {
            tracing::debug!(%error, "cannot read the process statistics");
            Ok(())
        }
    }
}

/// Process statistics from the operating system.
struct ProcessStats {
    cpu_seconds: f64,
    resident: u64,
    virtual_memory: u64,
    threads: i64,
    open_files: u64,
    max_files: f64,
    started: f64,
}

impl ProcessStats {
    fn read() -> ProcResult<ProcessStats> {
        let process = Process::myself()?;
        let stat = process.stat()?;
        let ticks = ticks_per_second() as f64;
        let max_files = match process.limits()?.max_open_files.soft_limit {
            LimitValue::Value(most) => most as f64,
            LimitValue::Unlimited => f64::INFINITY,
        };
        Ok(ProcessStats {
            cpu_seconds: (stat.utime + stat.stime) as f64 / ticks,
            resident: stat.rss * page_size(),
            virtual_memory: stat.vsize,
            threads: stat.num_threads,
            open_files: process.fd_count()? as u64,
            max_files,
            started: boot_time_secs()? as f64 + stat.starttime as f64 / ticks,
        })
    }

    /// Writes the statistics under the standard Prometheus names.
    fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        page.counter(
            "process_cpu_seconds_total",
            "Processor time that the process has used, in seconds.",
            self.cpu_seconds,
        )?;
        page.gauge("process_resident_memory_bytes", "Resident memory of the process.", self.resident)?;
        page.gauge(
            "process_virtual_memory_bytes",
            "Address space that the process has reserved.",
            self.virtual_memory,
        )?;
        page.gauge("process_threads", "Threads of the process.", self.threads)?;
        page.gauge("process_open_fds", "Files and connections that the process has open.", self.open_files)?;
        page.gauge(
            "process_max_fds",
            "Files and connections that the process may have open.",
            self.max_files,
        )?;
        page.gauge(
            "process_start_time_seconds",
            "When the process started, in seconds since 1970.",
            self.started,
        )
    }
}
