//! Measures the files that share the volume of the embedded store.

use super::Owner;
use crate::node_state::access::Access;
use crate::store::LogStats;
use crate::store::embedded::EmbeddedOptions;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

/// Time for listing the exports. The rest counts as other files.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// Other files are listed only if less than this is left for records.
const SHORT_BYTES: u64 = 1_000_000_000;
/// The metadata and the writes between two readings can explain a difference of this size.
const TOLERANCE_BYTES: u64 = 8 << 20;

/// Files outside the log.
#[derive(Debug)]
pub(crate) struct Files {
    pub owner: Owner,
    pub bytes: u64,
    pub are_exports: bool,
}

/// Files belong to no stream, so the caller must see all streams.
pub(crate) async fn measure_files(node: &Access) -> Vec<Files> {
    if node.config.store.is_some() || !node.sees_all_streams() {
        return Vec::new();
    }
    let data_dir = node.config.data_dir.clone();
    let exports = node.config.exports_beside_store();
    let log = node.as_server().log.figures();
    let measured = tokio::task::spawn_blocking(move || {
        let files =
            |kind, name, bytes, are_exports| Files { owner: Owner { kind, name }, bytes, are_exports };
        let foreign = foreign_bytes(&data_dir, &log).unwrap_or(0);
        let exports =
            exports.map(|path| files("directory", path.display().to_string(), size_below(&path), true));
        let rest = foreign.saturating_sub(exports.as_ref().map_or(0, |exports| exports.bytes));
        let rest = (rest > TOLERANCE_BYTES).then(|| files("volume", "(other files)".to_owned(), rest, false));
        Vec::from_iter(exports.filter(|exports| exports.bytes > 0).into_iter().chain(rest))
    });
    measured.await.unwrap_or_default()
}

/// Returns the space that the log does not use, if the volume is the cause of a shortage.
fn foreign_bytes(data_dir: &Path, log: &LogStats) -> Option<u64> {
    let free = log.free_bytes.filter(|free| *free < SHORT_BYTES)?;
    let volume = rustix::fs::statvfs(data_dir).ok()?;
    let [available, used] = [volume.f_bavail, volume.f_blocks.saturating_sub(volume.f_bfree)]
        .map(|blocks| blocks.saturating_mul(volume.f_frsize));
    (available <= free + EmbeddedOptions::default().reserve_bytes + TOLERANCE_BYTES)
        .then_some(used.saturating_sub(log.bytes))
}

/// Follows no links, and enters no other volumes.
fn size_below(root: &Path) -> u64 {
    let deadline = Instant::now() + LIST_TIMEOUT;
    let device = root.metadata().ok().map(|root| root.dev());
    let mut folders = vec![root.to_owned()];
    let mut bytes = 0;
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            match entry.metadata().ok().filter(|found| Some(found.dev()) == device) {
                _ if Instant::now() >= deadline => return bytes,
                Some(found) if found.is_dir() => folders.push(entry.path()),
                found => bytes += found.map_or(0, |file| file.len()),
            }
        }
    }
    bytes
}
