//! Runs the tests of process management with the implementation for systems other than Linux.

use super::*;
use crate::process::portable::TEST_VARIABLE;
use std::process::Command;

/// The tests of guarantees that only Linux gives.
const LINUX_ONLY: [&str; 6] = [
    "current_process_is_found_by_pid_start_time_and_home",
    "child_that_left_the_process_group_is_killed",
    "leftovers_are_killed_even_if_their_folder_was_removed",
    "removing_a_task_during_a_launch_kills_the_program",
    "program_inherits_no_descriptors_limits_or_session",
    "program_over_its_memory_limit_is_killed_with_the_reason",
];

#[test]
fn the_portable_implementation_passes_the_same_tests() {
    let mut tests = Command::new(std::env::current_exe().unwrap());
    tests.args(["process::tests::orphans", "process::tests::portable::a_child", "process::tests::startup"]);
    tests.arg("process::tests::termination").args(LINUX_ONLY.into_iter().flat_map(|name| ["--skip", name]));
    let output = tests.env(TEST_VARIABLE, "1").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && report.contains("program_dies_with_the_server"), "{report}");
}

#[tokio::test]
async fn a_child_counts_for_the_memory_limit_and_inherits_no_descriptors() {
    let task = Task::new().await;
    let inherited = std::fs::File::open("/dev/null").unwrap();
    rustix::io::fcntl_setfd(&inherited, rustix::io::FdFlags::empty()).unwrap();
    let script = format!(
        "import os\nprint(os.path.exists('/dev/fd/{}'))\nx = b'x' * (150 << 20)\ninput()",
        std::os::fd::AsRawFd::as_raw_fd(&inherited)
    );
    let shell =
        Program { memory: Some(100 << 20), ..program("/bin/sh", &["-c", "\"$1\" -c \"$2\"; exit", "sh"]) };
    let mut large = task.launch(&shell, &[python("").path.to_str().unwrap(), &script]).await.unwrap();
    assert_eq!(text(&mut large).await, "False");
    let exit = tokio::time::timeout(HANG_TIMEOUT, large.group.exit()).await.unwrap();
    assert_eq!(exit.exceeded, Some(Limit::Memory));
}
