//! The limit of the working files of a program: those in the folder of its run.
//!
//! It is measured, because `RLIMIT_FSIZE` holds for each file alone and for those that a destination writes elsewhere on purpose,
//! and quotas of the disk need privileges.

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

/// Least time between two looks.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A look at many files takes long. The pause behind it is so many times as long, so that looking costs a twentieth of a
/// processor at most.
const IDLE_FACTOR: u32 = 20;
/// Bytes that a file counts for at least: a disk can run out of files, too.
const MIN_FILE_BYTES: u64 = 4096;

const MIB: u64 = 1 << 20;

/// Ends the program when its files are larger than `limit` bytes. Looks until the result is dropped; a disk that does not answer
/// holds up this thread and no other.
pub(super) fn watch(group: &Group, folder: &Path, limit: u64) -> mpsc::Sender<()> {
    let (end, ended) = mpsc::channel();
    let (group, folder) = (group.clone(), folder.to_owned());
    let log = group.state.log.clone();
    let look = move || {
        let mut pause = MIN_CHECK_INTERVAL;
        while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            let begin = Instant::now();
            let used = used(&folder, group.id(), limit);
            if used > limit {
                let text =
                    format!("its working files take {} MiB and may take {} MiB", used / MIB, limit / MIB);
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

/// Bytes that the files in a folder take on the disk, and those that programs of this session have removed and hold open. Counts no
/// further than just above `limit`.
fn used(folder: &Path, session: i32, limit: u64) -> u64 {
    let mut sum = Sum::default();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        // Files come and go meanwhile.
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
    /// Files that may be met again: with several names, or open several times.
    met: HashSet<u64>,
}

impl Sum {
    fn add(&mut self, data: &Metadata) {
        if data.is_dir() || data.nlink() == 1 || self.met.insert(data.ino()) {
            self.bytes += (data.blocks() * 512).max(MIN_FILE_BYTES);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;

    #[test]
    fn files_count_once_and_with_what_they_take() {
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
