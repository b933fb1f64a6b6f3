//! Kills child processes and removes folders when this process exits for any reason.
//!
//! `Drop` is not enough: statics are never dropped, and nothing is dropped when a test run is killed. A small shell
//! script therefore reads from a pipe that this process holds open. When the pipe closes, the script kills the
//! registered processes and removes the registered folders. This needs no `unsafe`, only `/bin/sh`.

use parking_lot::Mutex;
use std::{
    io::Write as _,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Child, Command, Stdio},
    sync::LazyLock,
};

/// Reads the commands `+ PID`, `- PID` and `/ FOLDER`. It must survive signals sent to the whole foreground group.
const SCRIPT: &str = r#"
trap '' INT TERM HUP
pids=" "
while read -r what of; do
    case $what in
    +) pids="$pids$of " ;;
    -) case $pids in *" $of "*) pids="${pids%%" $of "*} ${pids#*" $of "}" ;; esac ;;
    /) set -- "$@" "$of" ;;
    esac
done
for pid in $pids; do kill -KILL "$pid" 2>/dev/null; done
tries=200
for folder in "$@"; do
    # A killed process may write into it for a moment.
    until rm -rf -- "$folder" || [ "$tries" -le 0 ]; do
        tries=$((tries - 1))
        sleep 0.05
    done
done
"#;

static REAPER: LazyLock<Mutex<Option<Child>>> = LazyLock::new(|| {
    let shell = Command::new("/bin/sh")
        .args(["-c", SCRIPT, "leash"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .current_dir("/")
        // A separate process group survives when the test run's group is killed.
        .process_group(0)
        .spawn();
    Mutex::new(shell.ok())
});

/// Kills the given process when this one exits for any reason. Use it for a process that no value owns.
pub fn hold(pid: u32) {
    send_line(&format!("+ {pid}\n"));
}

/// Unregisters a killed process before it is reaped, because its pid may then be reused.
pub(crate) fn release(pid: u32) {
    send_line(&format!("- {pid}\n"));
}

/// Removes the folder when this process exits.
pub(crate) fn remove_at_end(folder: &Path) {
    send_line(&format!("/ {}\n", folder.display()));
}

fn send_line(line: &str) {
    let mut shell = REAPER.lock();
    if let Some(input) = shell.as_mut().and_then(|shell| shell.stdin.as_mut()) {
        // If the shell is gone, `Drop` still cleans up.
        let _ = input.write_all(line.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HANG_TIMEOUT;
    use crate::eventually_blocking;

    /// The helper test that the tests below run in a child process.
    const PART: &str = "reaper::tests::helper::part_that_leaves_a_process_behind";

    mod helper {
        use super::*;

        #[test]
        #[ignore = "a part of the tests below"]
        fn part_that_leaves_a_process_behind() {
            let folder = std::path::PathBuf::from(std::env::var("FOLDER").unwrap());
            std::fs::create_dir(&folder).unwrap();
            remove_at_end(&folder);
            let (gone, mut left) = (sleeper(), sleeper());
            hold(gone.id());
            hold(left.id());
            release(gone.id());
            std::fs::write(folder.with_extension("pids"), format!("{} {}", gone.id(), left.id())).unwrap();
            if std::env::var_os("WAIT").is_some() {
                left.wait().unwrap();
            }
        }
    }

    fn sleeper() -> Child {
        Command::new("sleep").arg("600").stdin(Stdio::null()).stdout(Stdio::null()).spawn().unwrap()
    }

    /// Runs the helper test, optionally kills it, and checks that it leaves nothing behind.
    fn nothing_is_left(killed: bool) {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("with a blank");
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args([PART, "--exact", "--ignored"]).env("FOLDER", &folder).stdout(Stdio::null());
        if killed {
            command.env("WAIT", "yes");
        }
        let mut part = command.spawn().unwrap();
        let pids = eventually_blocking("the part starts its processes", HANG_TIMEOUT, || {
            let pids = std::fs::read_to_string(folder.with_extension("pids")).ok()?;
            let (gone, left) = pids.split_once(' ')?;
            Some((gone.parse::<u32>().ok()?, left.parse::<u32>().ok()?))
        });
        if killed {
            part.kill().unwrap();
        }
        part.wait().unwrap();
        eventually_blocking("the process left behind ends", HANG_TIMEOUT, || !runs(pids.1));
        eventually_blocking("the folder is removed", HANG_TIMEOUT, || !folder.exists());
        assert!(runs(pids.0), "a released process keeps running");
        Command::new("kill").args(["-KILL", &pids.0.to_string()]).status().unwrap();
    }

    fn runs(pid: u32) -> bool {
        // An orphan that has exited is either not listed or listed as a zombie.
        std::fs::read_to_string(format!("/proc/{pid}/stat"))
            .is_ok_and(|stat| !stat.rsplit(')').next().is_some_and(|rest| rest.trim_start().starts_with('Z')))
    }

    #[test]
    fn reaper_cleans_up_after_a_normal_exit() {
        nothing_is_left(false);
    }

    #[test]
    fn reaper_cleans_up_after_a_kill() {
        nothing_is_left(true);
    }
}
