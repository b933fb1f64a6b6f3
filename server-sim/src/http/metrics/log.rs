//! Metrics for the record log and the disk.

use super::page::{Distribution, NO_LABELS, Page};
use super::snapshot::Snapshot;
use crate::stats::Histogram;
use std::fmt;

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let node = &snapshot.node;
    let statistics = node.as_server().log.figures();
    page.gauge(
        "hstream_log_writable",
        "1 while the log accepts appends. After a failed write it is read-only until the node restarts.",
        i64::from(statistics.is_writable),
    )?;
    page.gauge(
        "hstream_log_bytes",
        "Size of the log in bytes; with NATS, of the whole account including all replicas.",
        statistics.bytes,
    )?;
    page.gauge(
        "hstream_log_live_bytes",
        "Bytes of batches that can still be read; 0 over NATS.",
        statistics.live_bytes,
    )?;
    page.gauge("hstream_log_segments", "Segment files of the log; 0 over NATS.", statistics.segments)?;
    page.gauge(
        "hstream_log_damaged_segments",
        "Segment files that are partly unreadable.",
        statistics.damaged_segments,
    )?;
    page.gauge(
        "hstream_log_free_bytes",
        "Bytes that can still be appended: free space on the disk or in the NATS account, minus the reserve; +Inf \
         without a limit.",
        statistics.free_bytes.map_or(f64::INFINITY, |free| free as f64),
    )?;
    page.gauge("hstream_log_queued_bytes", "Bytes in the write queue.", statistics.queued_bytes)?;
    page.gauge(
        "hstream_log_queue_max_bytes",
        "Capacity of the write queue in bytes.",
        statistics.queue_bytes,
    )?;
    let syncs = statistics.syncs.unwrap_or_else(crate::store::sync_times);
    page.histogram(
        "hstream_log_sync_seconds",
        "Duration of log syncs to disk; not recorded with NATS.",
        &NO_LABELS,
        &syncs,
    )?;
    disk(snapshot, page)?;
    for (name, help, durations) in [
        (
            "hstream_append_seconds",
            "Time from the arrival of an append to its response.",
            node.stats.append_request_latency(),
        ),
        ("hstream_log_append_seconds", "Time until the log has stored a batch.", node.stats.append_latency()),
        ("hstream_log_read_seconds", "Duration of log reads.", node.stats.read_latency()),
    ] {
        page.spread(name, help, &NO_LABELS, &spread(durations))?;
    }
    Ok(())
}

fn disk(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let disk = rustix::fs::statvfs(&snapshot.node.config.data_dir);
    let bytes = |blocks: u64, disk: &rustix::fs::StatVfs| blocks.saturating_mul(disk.f_frsize);
    // A node over NATS may have no data directory.
    let (size, free) = disk.map_or((0, 0), |disk| (bytes(disk.f_blocks, &disk), bytes(disk.f_bavail, &disk)));
    page.gauge("hstream_disk_size_bytes", "Size of the disk with the data directory.", size)?;
    page.gauge("hstream_disk_free_bytes", "Free space on the disk with the data directory.", free)
}

fn spread(durations: &Histogram) -> Distribution {
    let (sum, counts) = durations.spread();
    let seconds = |below_us: Option<u64>| below_us.map_or(f64::INFINITY, |us| us as f64 / 1e6);
    Distribution {
        sum: sum.as_secs_f64(),
        counts: counts.into_iter().map(|(below_us, count)| (seconds(below_us), count)).collect(),
    }
}
