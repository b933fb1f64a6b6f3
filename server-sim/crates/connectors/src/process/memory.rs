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
use super::{portable, proc_files};
use std::time::Duration;

/// Interval between checks. Each check reads the state of every process on the machine.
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
    if portable::is_used() {
        // `ps` reports only RSS, which counts shared pages once per process.
        let Ok(all) = portable::list(None) else { return };
        for limited in &*watched {
            let of_group = all.iter().filter(|process| process.group == limited.group.id());
            limited.enforce(of_group.map(|process| process.resident_bytes).sum());
        }
        return;
    }
    let Ok(all) = ProcessInfo::all() else { return };
    for limited in &*watched {
        let of_group = || all.iter().filter(|process| process.session == limited.group.id());
        // RSS counts shared pages once per process. PSS is exact but expensive, so read it only if
        // RSS exceeds the limit.
        if of_group().map(resident).sum::<u64>() > limited.limit {
            limited.enforce(of_group().map(proportional).sum());
        }
    }
}

impl LimitedGroup {
    fn enforce(&self, used: u64) {
        if used > self.limit {
            let text =
                format!("it uses {} MiB of memory, and the limit is {} MiB", used / MIB, self.limit / MIB);
            self.group.kill_for(Limit::Memory, &text);
        }
    }
}

fn resident(process: &ProcessInfo) -> u64 {
    proc_files::resident_bytes(process.pid).unwrap_or_default()
}

/// Falls back to RSS if the kernel does not report PSS.
fn proportional(process: &ProcessInfo) -> u64 {
    proc_files::proportional_bytes(process.pid).unwrap_or_else(|| resident(process))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_process_whose_name_is_not_utf8_is_listed_and_measured() {
        use std::io::Read as _;
        use std::process::{Command, Stdio};

        let script = r"printf 'a\377b' > /proc/self/comm && echo && read line";
        let mut command = Command::new("sh");
        let mut child =
            command.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).expect("the shell has renamed itself");
        let pid = rustix::process::Pid::from_child(&child);
        let listed = ProcessInfo::all().unwrap().into_iter().find(|process| process.pid == pid);
        let sizes = listed.map(|process| (resident(&process), proportional(&process)));
        // Closes stdin, which ends the shell.
        child.wait().unwrap();
        let (rss, pss) = sizes.expect("the process is listed");
        assert!(rss > 0 && pss > 0, "RSS {rss}, PSS {pss}");
    }

    /// Measures the whole process.
    mod system {
        use super::*;

        #[test]
        fn memory_of_this_process_is_seen() {
            let me = ProcessInfo::of(rustix::process::getpid()).unwrap();
            let before = resident(&me);
            let held = std::hint::black_box(vec![1_u8; 64 * MIB as usize]);
            let grown = resident(&me).saturating_sub(before);
            assert!(grown > 48 * MIB, "{grown} after {} bytes", held.len());
        }
    }
}
