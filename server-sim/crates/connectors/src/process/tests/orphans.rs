//! Tests of the cleanup after a killed server.

use super::*;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

const TASKS: &str = "HSTREAM_TEST_TASKS";

/// Starts two children: one with the program's environment and one with none.
const PROGRAM: &str = "sleep 1000 & echo $!; env -i sleep 1000 & echo $!; echo $$; wait";

#[tokio::test]
async fn program_dies_with_the_server_and_the_next_server_kills_its_children() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Command::new(std::env::current_exe().unwrap())
        .args(["launch_until_killed", "--ignored", "--nocapture"])
        .env(TASKS, root.path())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(server.stdout.take().unwrap()).lines();
    let numbers = lines.map_while(Result::ok).filter_map(|line| line.strip_prefix("process ")?.parse().ok());
    let processes: Vec<ProcessInfo> = numbers.take(3).map(|pid| seen(pid).unwrap()).collect();
    server.kill().unwrap();
    server.wait().unwrap();
    let [children @ .., program] = &processes[..] else { panic!("the server ended on its own") };
    ends(*program).await;
    assert_eq!(children.len(), 2);
    if crate::process::portable::is_used() {
        // The watchdog kills the whole process group.
        for child in children {
            ends(*child).await;
        }
    } else {
        assert!(children.iter().all(ProcessInfo::is_alive), "{children:?}");
    }

    let folder = TaskFolder::open(root.path(), "task").await.unwrap();
    folder.end_leftovers().await.unwrap();
    assert!(!children.iter().any(ProcessInfo::is_alive), "{children:?}");
    assert_eq!(fs::read_dir(folder.path().join("run")).unwrap().count(), 0);
}

#[tokio::test]
async fn unrelated_process_with_a_reused_pid_is_not_killed() {
    let (task, stranger) = (Task::new().await, Task::new().await);
    let mut process = stranger.shell("sleep 1000 & echo $!; read line", &[]).await;
    let child = printed_process(&mut process).await;
    let leader = seen(process.group.id()).unwrap();
    let boot = crate::process::system::boot().unwrap();
    let leave = |started: u64, boot: &str| {
        let run = task.folder.path().join("run/7000000");
        fs::create_dir(&run).unwrap();
        fs::write(run.join("process"), format!("{} {started} {boot} \n", leader.pid)).unwrap();
    };
    for (started, boot) in [(leader.started - 1, &boot[..]), (leader.started, "another start of the machine")]
    {
        leave(started, boot);
        task.folder.end_leftovers().await.unwrap();
        assert!(leader.is_alive() && child.is_alive());
        assert_eq!(task.runs(), 0);
    }
    // The unrelated session leader has exited, and its child keeps the session id in use.
    process.input.write(b"\n").await.unwrap();
    process.group.exit().await;
    leave(leader.started - 1, &boot);
    task.folder.end_leftovers().await.unwrap();
    assert!(child.is_alive());
}

#[tokio::test]
async fn leftover_process_is_identified_by_pid_and_start_time() {
    let (task, other) = (Task::new().await, Task::new().await);
    // Only the `process` file ties this process to the task.
    let process = other.shell("sleep 1000", &[]).await;
    let leader = seen(process.group.id()).unwrap();
    let run = task.folder.path().join("run/7000000");
    fs::create_dir(&run).unwrap();
    let boot = crate::process::system::boot().unwrap();
    fs::write(run.join("process"), format!("{} {} {boot} \n", leader.pid, leader.started)).unwrap();
    task.folder.end_leftovers().await.unwrap();
    assert!(!leader.is_alive());
}

#[tokio::test]
async fn cleanup_of_a_part_kills_only_its_own_leftovers() {
    let task = Task::new().await;
    let mut running = Vec::new();
    for name in ["users", "orders"] {
        let part = task.folder.part(name).await.unwrap();
        let sleep = program("/bin/sleep", &["1000"]);
        let process = task.launcher.launch(&sleep, vec![], &part, &task.log).await.unwrap();
        let program = seen(process.group.id()).unwrap();
        running.push((part, process, program));
    }
    let [(users, _, user), (_, _, order)] = &running[..] else { panic!() };
    users.end_leftovers().await.unwrap();
    assert!(!user.is_alive() && order.is_alive());
    task.folder.end_leftovers().await.unwrap();
    assert!(!order.is_alive());
}

#[tokio::test]
async fn leftovers_are_killed_even_if_their_folder_was_removed() {
    let task = Task::new().await;
    let process = task.shell("sleep 1000", &[]).await;
    let program = seen(process.group.id()).unwrap();
    fs::remove_dir_all(task.folder.path()).unwrap();
    task.folder.end_leftovers().await.unwrap();
    assert!(!program.is_alive());
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_task_during_a_launch_kills_the_program() {
    let root = tempfile::tempdir().unwrap();
    let task = Task::new().await;
    let sleep = program("/bin/sleep", &["1000"]);
    for round in 0..40 {
        let folder = TaskFolder::open(root.path(), "task").await.unwrap();
        let launch = async {
            let process = task.launcher.launch(&sleep, vec![], &folder, &task.log).await;
            if let Ok(process) = process {
                assert_eq!(process.group.exit().await.signal, Some(9));
                process.group.end(HANG_TIMEOUT).await;
            }
        };
        let remove = async {
            tokio::time::sleep(Duration::from_micros(round * 100)).await;
            folder.clone().remove().await.unwrap();
        };
        tokio::time::timeout(HANG_TIMEOUT, async { tokio::join!(launch, remove) }).await.unwrap();
        assert!(!folder.path().exists());
    }
}

mod helper {
    use super::*;

    /// The body of the server process that is killed, not a real test.
    #[tokio::test]
    #[ignore = "run by program_dies_with_the_server_and_the_next_server_kills_its_children"]
    async fn launch_until_killed() {
        let root = std::env::var_os(TASKS).expect("the parent test names the folder");
        let folder = TaskFolder::open(Path::new(&root), "task").await.unwrap();
        let log = TaskLog::open(&folder).await.unwrap();
        let launcher = Launcher::start().unwrap();
        let program = program("/bin/sh", &["-c", PROGRAM]);
        let mut process = launcher.launch(&program, vec![], &folder, &log).await.unwrap();
        for _ in 0..3 {
            println!("\nprocess {}", text(&mut process).await);
        }
        std::future::pending::<()>().await;
    }
}
