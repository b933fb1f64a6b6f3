//! The log and the disk.

use super::page::{Distribution, NO_LABELS, Page};
use super::snapshot::Snapshot;
use crate::stats::Histogram;
use std::fmt;

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let node = &snapshot.node;
    let figures = node.as_server().log.figures();
    page.gauge(
        "hstream_log_writable",
        "1 while the log takes appends. After a failed write it takes none until the node is started again.",
        i64::from(figures.is_writable),
    )?;
    page.gauge(
        "hstream_log_bytes",
        "Bytes that the log takes; over NATS those of the whole account, with all copies.",
        figures.bytes,
    )?;
    page.gauge(
        "hstream_log_live_bytes",
        "Bytes of batches that can still be read; 0 over NATS.",
        figures.live_bytes,
    )?;
    page.gauge("hstream_log_segments", "Files of the log; 0 over NATS.", figures.segments)?;
    page.gauge(
        "hstream_log_damaged_segments",
        "Files of the log of which a part cannot be read.",
        figures.damaged_segments,
    )?;
    page.gauge(
        "hstream_log_free_bytes",
        "Bytes that can still be appended: what is free on the disk, or in the NATS account, without the reserve; +Inf \
         without a limit.",
        figures.free_bytes.map_or(f64::INFINITY, |free| free as f64),
    )?;
    page.gauge("hstream_log_queued_bytes", "Bytes that wait to be stored.", figures.queued_bytes)?;
    page.gauge("hstream_log_queue_max_bytes", "Bytes that may wait to be stored.", figures.queue_bytes)?;
    let syncs = figures.syncs.unwrap_or_else(crate::store::sync_times);
    page.histogram(
        "hstream_log_sync_seconds",
        "Time that a sync of the log to the disk takes; nothing is counted over NATS.",
        &NO_LABELS,
        &syncs,
    )?;
    disk(snapshot, page)?;
    for (name, help, durations) in [
        (
            "hstream_append_seconds",
            "Time from the arrival of an append to its answer.",
            node.stats.append_request_latency(),
        ),
        ("hstream_log_append_seconds", "Time until the log has stored a batch.", node.stats.append_latency()),
        ("hstream_log_read_seconds", "Time that a read of the log takes.", node.stats.read_latency()),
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
    page.gauge("hstream_disk_free_bytes", "What is free on that disk.", free)
}

fn spread(durations: &Histogram) -> Distribution {
    let (sum, counts) = durations.spread();
    let seconds = |below_us: Option<u64>| below_us.map_or(f64::INFINITY, |us| us as f64 / 1e6);
    Distribution {
        sum: sum.as_secs_f64(),
        counts: counts.into_iter().map(|(below_us, count)| (seconds(below_us), count)).collect(),
    }
}
