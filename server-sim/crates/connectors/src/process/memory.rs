//! The limit of memory of a program and its children.
//!
//! It is measured, because what the system offers without privileges does not fit. `RLIMIT_AS` and `RLIMIT_DATA` count reserved
//! memory: a JVM reserves many times what it uses and does not start, each thread of Python reserves 8 MiB; and they hold for
//! each process alone. A control group needs a part of the hierarchy that belongs to the server's user, which few machines give.
//! A program that grows faster than the measuring is the system's business, which ends connectors before the server.

use super::group::{Group, Limit};
use super::system::ProcessInfo;
use std::fs;
use std::time::Duration;

/// Time between two looks. One takes about 6 µs for each process of the machine.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(500);

const MIB: u64 = 1 << 20;

/// A program with a limit.
pub(super) struct LimitedGroup {
    pub group: Group,
    /// Bytes.
    pub limit: u64,
}

/// Ends the programs that use too much, and forgets those that have ended.
pub(super) fn check(watched: &mut Vec<LimitedGroup>) {
    watched.retain(|watched| !watched.group.is_gone());
    if watched.is_empty() {
        return;
    }
    let Ok(all) = ProcessInfo::all() else { return };
    for LimitedGroup { group, limit } in &*watched {
        let of_group = || all.iter().filter(|process| process.session == group.id());
        // What processes share counts for each of them here. The exact figure is dear, so it is asked for only in doubt.
        if of_group().map(resident).sum::<u64>() <= *limit {
            continue;
        }
        let used: u64 = of_group().map(|process| share(process).unwrap_or_else(|| resident(process))).sum();
        if used > *limit {
            let text = format!("it uses {} MiB of memory and may use {} MiB", used / MIB, limit / MIB);
            group.kill_for(Limit::Memory, &text);
        }
    }
}

/// Bytes that only the program's own data take: pages of files can be dropped and read again.
fn resident(process: &ProcessInfo) -> u64 {
    let text = fs::read_to_string(format!("/proc/{}/status", process.pid)).unwrap_or_default();
    sum(&text, &["RssAnon", "RssShmem", "VmSwap"]).unwrap_or_default()
}

/// The same, where a page that several processes use counts once over all of them.
fn share(process: &ProcessInfo) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{}/smaps_rollup", process.pid)).ok()?;
    sum(&text, &["Pss_Anon", "Pss_Shmem", "SwapPss"])
}

/// Lines such as `RssAnon:  120 kB`, in bytes. `None` if the first of them is missing.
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
