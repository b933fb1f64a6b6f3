//! Tests of SIGHUP.

use crate::program::{BINARY, Killed, logged};
use crate::support::DEADLINE;
use hstream_testkit::eventually;
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::process::{Command, Stdio};

/// Starts a server through `env`, which sets what SIGHUP does by default.
async fn start(folder: &Path, disposition: &str, flag: &str) -> Killed {
    std::fs::write(folder.join("tokens"), "first-token").unwrap();
    let mut command = Command::new("env");
    command.args([disposition, BINARY, "--port=0", "--token-path=tokens", "--file-log-path=log", flag]);
    let server = Killed(command.current_dir(folder).stdout(Stdio::null()).spawn().unwrap());
    logged(&folder.join("log"), &["Cluster is ready"]).await;
    server
}

async fn exit_code_after(server: Killed, signal: Signal) -> Option<i32> {
    kill_process(Pid::from_child(&server.0), signal).unwrap();
    let server = parking_lot::Mutex::new(server);
    eventually("the server ends", DEADLINE, async || server.lock().0.try_wait().unwrap()).await.code()
}

#[tokio::test]
async fn sighup_stops_the_server_in_order_and_names_the_flag() {
    let folder = tempfile::tempdir().unwrap();
    let server = start(folder.path(), "--default-signal=HUP", "--no-sync").await;
    assert_eq!(exit_code_after(server, Signal::HUP).await, Some(129));
    logged(&folder.path().join("log"), &["--reload-on-sighup", "]stopped"]).await;
}

#[tokio::test]
async fn sighup_reloads_with_the_flag_and_under_nohup() {
    for (disposition, flag) in
        [("--default-signal=HUP", "--reload-on-sighup"), ("--ignore-signal=HUP", "--no-sync")]
    {
        let folder = tempfile::tempdir().unwrap();
        let server = start(folder.path(), disposition, flag).await;
        std::fs::write(folder.path().join("tokens"), "second-token").unwrap();
        kill_process(Pid::from_child(&server.0), Signal::HUP).unwrap();
        logged(&folder.path().join("log"), &["SIGHUP received, reloading", "the tokens have changed"]).await;
        assert_eq!(exit_code_after(server, Signal::TERM).await, Some(0));
    }
}
