//! Enforces the memory limit of a program and its children.
//!
//! Usage is polled, because the unprivileged alternatives do not fit:
//!
//! - `RLIMIT_AS` and `RLIMIT_DATA` apply per process and count reserved memory. A JVM reserves many
//!   times its usage and fails to start, and each Python thread reserves 8 MiB.
//! - A cgroup needs a subtree that is delegated to the server's user, which is rare.
//!
//! A program that grows faster than the polling is left to the OOM killer, which chooses connectors
//! before the server.

use super::group::{Group, Limit};
use super::system::ProcessInfo;
use std::fs;
use std::time::Duration;

/// Interval between checks. A check takes about 6 µs per process on the machine.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(500);

const MIB: u64 = 1 << 20;

/// A program with a limit.
pub(super) struct LimitedGroup {
    pub group: Group,
    /// Bytes.
    pub limit: u64,
}

/// Kills the programs that exceed their limit, and removes exited ones from `watched`.
pub(super) fn check(watched: &mut Vec<LimitedGroup>) {
    watched.retain(|watched| !watched.group.is_gone());
    if watched.is_empty() {
        return;
    }
    let Ok(all) = ProcessInfo::all() else { return };
    for LimitedGroup { group, limit } in &*watched {
        let of_group = || all.iter().filter(|process| process.session == group.id());
        // RSS counts shared pages once per process. PSS is exact but expensive, so read it only if
        // RSS exceeds the limit.
        if of_group().map(resident).sum::<u64>() <= *limit {
            continue;
        }
        let used: u64 = of_group().map(|process| share(process).unwrap_or_else(|| resident(process))).sum();
        if used > *limit {
            let text = format!("it uses {} MiB of memory, and the limit is {} MiB", used / MIB, limit / MIB);
            group.kill_for(Limit::Memory, &text);
        }
    }
}

/// Returns the anonymous, shared and swapped bytes of a process. File-backed pages can be evicted,
/// so they do not count.
fn resident(process: &ProcessInfo) -> u64 {
    let text = fs::read_to_string(format!("/proc/{}/status", process.pid)).unwrap_or_default();
    sum(&text, &["RssAnon", "RssShmem", "VmSwap"]).unwrap_or_default()
}

/// Like [`resident`], but divides shared pages among the processes that use them (PSS).
fn share(process: &ProcessInfo) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{}/smaps_rollup", process.pid)).ok()?;
    sum(&text, &["Pss_Anon", "Pss_Shmem", "SwapPss"])
}

/// Sums lines such as `RssAnon: 120 kB`, in bytes. Returns `None` if the first name is missing.
fn sum(text: &str, names: &[&str]) -> Option<u64> {
    let value = |name: &&str| {
        let line = text.lines().find_map(|line| line.strip_prefix(*name)?.strip_prefix(':'))?;
        line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()
    };
    names.first().and_then(value)?;
    Some(names.iter().filter_map(value).sum::<u64>() * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_added_and_missing_ones_are_told_from_zero() {
        let text = "Name:\ta\nRssAnon:\t     100 kB\nRssFile:\t 7 kB\nVmSwap:\t 28 kB\n";
        assert_eq!(sum(text, &["RssAnon", "RssShmem", "VmSwap"]), Some(128 * 1024));
        assert_eq!(sum(text, &["Pss_Anon", "VmSwap"]), None);
    }

    #[test]
    fn memory_of_this_process_is_seen() {
        let me = ProcessInfo::of(rustix::process::getpid()).unwrap();
        let before = resident(&me);
        let held = std::hint::black_box(vec![1_u8; 64 * MIB as usize]);
        let grown = resident(&me).saturating_sub(before);
        assert!(grown > 48 * MIB, "{grown} after {} bytes", held.len());
    }
}
