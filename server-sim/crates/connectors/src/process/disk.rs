//! Enforces the size limit of a program's run directory.
//!
//! The size is polled. `RLIMIT_FSIZE` applies per file, and also to a destination's output
//! elsewhere. Disk quotas need privileges.

use super::group::{Group, Limit};
use super::system::ProcessInfo;
use crate::task_log::Level;
use std::collections::HashSet;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

/// Minimum interval between scans.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The delay after a scan is this multiple of its duration, so scans use at most 5% of a core.
const IDLE_FACTOR: u32 = 20;
/// Minimum size counted per file, because a disk can also run out of inodes.
const MIN_FILE_BYTES: u64 = 4096;

const MIB: u64 = 1 << 20;

/// Kills the program if its files exceed `limit` bytes. Polls until the result is dropped, on a
/// separate thread that a hung disk may block.
pub(super) fn watch(group: &Group, folder: &Path, limit: u64) -> mpsc::Sender<()> {
    let (end, ended) = mpsc::channel();
    let group = group.clone();
    let folder = folder.to_owned();
    let log = group.state.log.clone();
    let look = move || {
        let mut pause = MIN_CHECK_INTERVAL;
        while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            let begin = Instant::now();
            let used = used(&folder, group.id(), limit);
            if used > limit {
                let text = format!(
                    "its working files take {} MiB, and the limit is {} MiB",
                    used / MIB,
                    limit / MIB
                );
                return group.kill_for(Limit::Disk, &text);
            }
            pause = MIN_CHECK_INTERVAL.max(begin.elapsed() * IDLE_FACTOR);
        }
    };
    if let Err(error) = thread::Builder::new().name("io-disk".to_owned()).spawn(look) {
        log.line(Level::WARN, &format!("the size of the program's working files is not watched: {error}"));
    }
    end
}

/// Returns the disk usage of `folder`, including deleted files that processes of `session` hold
/// open. Stops counting once it exceeds `limit`.
fn used(folder: &Path, session: i32, limit: u64) -> u64 {
    let mut sum = Sum::default();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        // Ignore errors, because files may disappear during the scan.
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let Ok(data) = entry.metadata() else { continue };
            sum.add(&data);
            if data.is_dir() {
                folders.push(entry.path());
            }
            if sum.bytes > limit {
                return sum.bytes;
            }
        }
    }
    let processes = ProcessInfo::all().unwrap_or_default();
    for process in processes.iter().filter(|process| process.session == session) {
        // `procfs` gives neither the metadata of a deleted file nor paths that are not UTF-8.
        let open = fs::read_dir(format!("/proc/{}/fd", process.pid));
        for file in open.into_iter().flatten().flatten().map(|entry| entry.path()) {
            let is_ours = || fs::read_link(&file).is_ok_and(|path| path.starts_with(folder));
            if let Some(data) = is_ours().then(|| fs::metadata(&file).ok()).flatten()
                && data.nlink() == 0
            {
                sum.add(&data);
            }
        }
    }
    sum.bytes
}

#[derive(Default)]
struct Sum {
    bytes: u64,
    /// Inodes that may be seen twice: hard links, and deleted files that are open more than once.
    seen_inodes: HashSet<u64>,
}

impl Sum {
    fn add(&mut self, data: &Metadata) {
        if data.is_dir() || data.nlink() == 1 || self.seen_inodes.insert(data.ino()) {
            self.bytes += (data.blocks() * 512).max(MIN_FILE_BYTES);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;

    #[test]
    fn disk_usage_counts_allocated_space_and_hard_links_once() {
        let dir = tempfile::tempdir().unwrap();
        let size = || used(dir.path(), 0, u64::MAX);
        let deep = dir.path().join("a/b");
        fs::create_dir_all(&deep).unwrap();
        let empty = size();
        fs::write(deep.join("data"), vec![1; 1 << 20]).unwrap();
        let one = size();
        assert!((1 << 20..2 << 20).contains(&(one - empty)), "{one}");
        fs::hard_link(deep.join("data"), dir.path().join("again")).unwrap();
        std::os::unix::fs::symlink("/", dir.path().join("all")).unwrap();
        File::create(dir.path().join("sparse")).unwrap().set_len(1 << 40).unwrap();
        let all = size();
        assert!(all - one < 1 << 20, "{all}");
        for number in 0..300 {
            File::create(dir.path().join(number.to_string())).unwrap();
        }
        assert!(size() - all >= 300 * MIN_FILE_BYTES);
        assert!(used(dir.path(), 0, 1000) <= one, "it looks no further");
    }
}
