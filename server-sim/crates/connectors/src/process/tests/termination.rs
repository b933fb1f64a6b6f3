//! Tests that no process outlives its run.

use super::*;
use crate::process::reaper::Reaper;
use tokio::sync::{oneshot, watch};

#[tokio::test]
async fn a_program_that_ignores_sigterm_is_killed_with_its_children() {
    let task = Task::new().await;
    let script = "trap '' TERM; sleep 1000 & echo $!; wait; wait";
    let mut process = task.shell(script, &[]).await;
    let child = printed_process(&mut process).await;
    let program = seen(process.group.id()).unwrap();
    process.group.end(Duration::from_millis(100)).await;
    assert!(!program.is_alive() && !child.is_alive());
    assert_eq!(process.group.exit().await, Exit { signal: Some(9), ..Exit::default() });
    assert_eq!(task.runs(), 0);
    process.group.end(HANG_TIMEOUT).await;
}

#[tokio::test]
async fn termination_allows_a_grace_period() {
    let task = Task::new().await;
    let mut process = task
        .shell("trap 'sleep 0.2; echo saved; exit 4' TERM; echo; while :; do sleep 0.05; done", &[])
        .await;
    assert_eq!(text(&mut process).await, "");
    process.group.end(HANG_TIMEOUT).await;
    assert_eq!(rest(&mut process).await, ["saved"]);
    assert_eq!(process.group.exit().await.code, Some(4));
}

/// Simulates a connector with a wrapper script, whose shell exits at once.
#[tokio::test]
async fn grace_period_also_applies_to_children() {
    let task = Task::new().await;
    let saved = task.folder.path().join("saved");
    let script = "(trap 'sleep 0.2; echo saving >&2; echo >\"$1\"; exit' TERM; echo; \
                  while :; do sleep 0.05; done) & wait";
    let mut process = task.shell(script, &[saved.to_str().unwrap()]).await;
    assert_eq!(text(&mut process).await, "");
    process.group.end(HANG_TIMEOUT).await;
    assert_eq!(process.group.exit().await.signal, Some(15));
    assert!(saved.exists());
    let logged = || async { task.log.read(1, 100).await.unwrap().contains("saving").then_some(()) };
    eventually("the message of the child", HANG_TIMEOUT, logged).await;
}

#[tokio::test]
async fn child_that_left_the_process_group_is_killed() {
    let task = Task::new().await;
    let script = "import os, subprocess\nsleep = ['sleep', '1000']\n\
                  print(subprocess.Popen(sleep, start_new_session=True, stdout=subprocess.DEVNULL).pid)\n\
                  print(subprocess.Popen(sleep, preexec_fn=os.setpgrp, stdout=subprocess.DEVNULL).pid)";
    let mut process = task.launch(&python(script), &[]).await.unwrap();
    let children = [printed_process(&mut process).await, printed_process(&mut process).await];
    assert_eq!(process.group.exit().await.code, Some(0));
    assert!(children.iter().all(ProcessInfo::is_alive));
    process.group.end(Duration::ZERO).await;
    assert!(!children.iter().any(ProcessInfo::is_alive));
}

#[tokio::test]
async fn dropped_process_is_killed_and_its_folder_removed() {
    let task = Task::new().await;
    let mut process = task.shell("sleep 1000 & echo $!; wait", &[]).await;
    let child = printed_process(&mut process).await;
    let program = seen(process.group.id()).unwrap();
    drop(process);
    ends(program).await;
    ends(child).await;
    eventually("an empty folder", HANG_TIMEOUT, || async { (task.runs() == 0).then_some(()) }).await;
}

#[tokio::test]
async fn programs_keep_running_after_their_launcher_is_dropped() {
    let Task { folder, log, launcher, _root } = Task::new().await;
    let cat = program("/bin/cat", &[]);
    let mut process = launcher.launch(&cat, vec![], &folder, &log).await.unwrap();
    drop(launcher);
    for _ in 0..3 {
        process.input.write(b"still here\n").await.unwrap();
        assert_eq!(text(&mut process).await, "still here");
    }
}

#[tokio::test]
async fn program_is_killed_if_its_launch_is_cancelled() {
    let task = Task::new().await;
    let (_stderr, stderr) = watch::channel(None);
    let reaper = Reaper {
        program: program("/bin/sleep", &["1000"]),
        arguments: vec![],
        task: task.folder.clone(),
        log: task.log.clone(),
        launcher: task.launcher.requests(),
        stderr,
    };
    let (reply, caller) = oneshot::channel();
    drop(caller);
    // The reaper returns once all of the program's processes have exited.
    let kept = tokio::task::spawn_blocking(move || reaper.run(reply));
    tokio::time::timeout(HANG_TIMEOUT, kept).await.unwrap().unwrap();
    assert_eq!(task.runs(), 0);
}

#[tokio::test]
async fn program_over_its_disk_limit_is_killed_with_the_reason() {
    let task = Task::new().await;
    let limit = Some(20 << 20);
    // A deleted file takes space until it is closed, like the temporary files of SQLite and Python.
    for script in [
        "for n in range(64): open(f'{n}', 'wb').write(bytes(1 << 20))",
        "import tempfile\nx = tempfile.TemporaryFile()\nwhile x.tell() < 64 << 20: x.write(bytes(1 << 20))\nx.flush()",
    ] {
        let script = format!("{script}\ninput()");
        let process = task.launch(&Program { disk: limit, ..python(&script) }, &[]).await.unwrap();
        let exit = tokio::time::timeout(HANG_TIMEOUT, process.group.exit()).await.unwrap();
        assert_eq!(
            exit,
            Exit { signal: Some(9), exceeded: Some(Limit::Disk), ..Exit::default() },
            "{script}"
        );
        process.group.end(HANG_TIMEOUT).await;
        assert_eq!(task.runs(), 0, "its files are gone");
    }
    let log = task.log.read(1, 10).await.unwrap();
    assert_eq!(log.matches(" MiB, and the limit is 20 MiB").count(), 2, "{log}");
}

/// Measures the memory of whole processes.
mod system {
    use super::*;

    #[tokio::test]
    async fn program_over_its_memory_limit_is_killed_with_the_reason() {
        let task = Task::new().await;
        // Four processes share 40 MiB, which must be counted once.
        let script = "import os, time\nx = bytearray(40 << 20)\nfor _ in range(3): os.fork() or time.sleep(1000)\n\
                      print('shared')\ninput()";
        let limit = Some(100 << 20);
        let mut shared = task.launch(&Program { memory: limit, ..python(script) }, &[]).await.unwrap();
        assert_eq!(text(&mut shared).await, "shared");
        // The memory of a child counts, too.
        let script = "x = bytearray(300 << 20)\ninput()";
        let shell = program("/bin/sh", &["-c", "\"$1\" -c \"$2\"; exit", "sh"]);
        let path = python(script).path;
        let shell = Program { memory: limit, ..shell };
        let large = task.launch(&shell, &[path.to_str().unwrap(), script]).await.unwrap();
        let exit = tokio::time::timeout(HANG_TIMEOUT, large.group.exit()).await.unwrap();
        assert_eq!(exit, Exit { signal: Some(9), exceeded: Some(Limit::Memory), ..Exit::default() });
        let log = task.log.read(1, 10).await.unwrap();
        assert!(log.contains(" MiB of memory, and the limit is 100 MiB"), "{log}");
        shared.input.write(b"\n").await.unwrap();
        assert_eq!(shared.group.exit().await.code, Some(0));
    }
}
