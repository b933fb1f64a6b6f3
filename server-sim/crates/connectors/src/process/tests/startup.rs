//! Tests of the environment of a new program.

use super::*;
use std::os::unix::fs::PermissionsExt as _;

#[tokio::test]
async fn program_inherits_no_environment_variables() {
    assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some(), "this process has variables of its own");
    let task = Task::new().await;
    let mut env = program("/usr/bin/env", &[]);
    env.environment.insert("HTTPS_PROXY".into(), "http://proxy:3128".into());
    let mut process = task.launch(&env, &[]).await.unwrap();
    let mut variables = rest(&mut process).await;
    variables.sort_unstable();
    let names: Vec<&str> = variables.iter().map(|variable| variable.split_once('=').unwrap().0).collect();
    let expected = [
        "AIRBYTE_STAGING_DIRECTORY",
        "DO_NOT_TRACK",
        "HOME",
        "HTTPS_PROXY",
        "LANG",
        "PATH",
        "PYTHONUNBUFFERED",
        "TMPDIR",
    ];
    assert_eq!(names, expected);
    for (variable, value) in [
        (1, "DO_NOT_TRACK=1"),
        (3, "HTTPS_PROXY=http://proxy:3128"),
        (4, "LANG=C.UTF-8"),
        (6, "PYTHONUNBUFFERED=1"),
    ] {
        assert_eq!(variables[variable], value);
    }
    for folder in [0, 2, 7] {
        let path = variables[folder].split_once('=').unwrap().1;
        assert!(Path::new(path).starts_with(task.folder.path()), "{path}");
    }
    assert_eq!(process.group.exit().await.code, Some(0));
}

#[tokio::test]
async fn each_run_starts_in_an_empty_private_folder() {
    let task = Task::new().await;
    let script = "ls -A . $TMPDIR $AIRBYTE_STAGING_DIRECTORY | grep -v : | grep . ; pwd; stat -c %a . $TMPDIR; \
                  echo x >manifest.yaml; stat -c %a manifest.yaml";
    let mut first = task.shell(script, &[]).await;
    let mut second = task.shell(script, &[]).await;
    let (first, second) = (rest(&mut first).await, rest(&mut second).await);
    assert!(first[0].starts_with(task.folder.path().to_str().unwrap()), "there was something: {first:?}");
    assert_eq!(first[1..], ["700", "700", "600"]);
    assert_eq!(second[1..], first[1..]);
    assert_ne!(first[0], second[0]);
}

#[tokio::test]
async fn program_inherits_no_descriptors_limits_or_session() {
    let task = Task::new().await;
    // Simulates an inherited descriptor without close-on-exec.
    let inherited = std::fs::File::open("/dev/null").unwrap();
    rustix::io::fcntl_setfd(&inherited, rustix::io::FdFlags::empty()).unwrap();
    let script = "ls /proc/$$/fd; ulimit -n; grep SigBlk /proc/self/status; cat /proc/$$/oom_score_adj; \
                  cut -d ' ' -f 5-7 /proc/$$/stat; echo $$";
    let mut process = task.shell(script, &[]).await;
    let lines = rest(&mut process).await;
    let pid = process.group.id();
    let expected = ["0", "1", "2", "1024", "SigBlk:\t0000000000000000", "1000"];
    assert_eq!(lines[..6], expected);
    // The program has its own process group and session, and no terminal.
    assert_eq!(lines[6..], [format!("{pid} {pid} 0"), pid.to_string()]);
}

#[tokio::test]
async fn a_program_that_cannot_be_run_is_named_with_the_reason() {
    let task = Task::new().await;
    let script = task.folder.write("old-venv", b"#!/nowhere/bin/python3\n").await.unwrap();
    std::fs::set_permissions(&script, std::fs::Permissions::from_mode(0o700)).unwrap();
    let interpreter = task.launch(&program(&script, &[]), &[]).await.unwrap_err().to_string();
    assert!(interpreter.contains("old-venv cannot be started: the interpreter"), "{interpreter}");
    let missing = task.launch(&program("/nowhere/source", &[]), &[]).await.unwrap_err();
    assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    assert!(missing.to_string().starts_with("/nowhere/source cannot be started: No such file"), "{missing}");
    assert_eq!(task.runs(), 0);
}

#[tokio::test]
async fn task_files_are_private_replaced_whole_and_confined_to_the_folder() {
    let task = Task::new().await;
    let part = task.folder.part("users").await.unwrap();
    for folder in [&task.folder, &part] {
        folder.write("config.json", &vec![b'x'; 100_000]).await.unwrap();
        let path = folder.write("config.json", b"{}").await.unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"{}");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(path.parent().unwrap().metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }
    for name in ["../config.json", "/etc/passwd", "a/b", "", ".", "..", "a/"] {
        let refused = task.folder.write(name, b"").await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::InvalidInput, "{name:?}");
        assert!(TaskFolder::open(task.folder.path(), name).await.is_err(), "{name:?}");
    }
    let path = task.folder.path().to_owned();
    part.remove().await.unwrap();
    assert!(path.join("files/config.json").exists() && !path.join("files/users").exists());
    task.folder.remove().await.unwrap();
    assert!(!path.exists());
}

#[test]
fn current_process_is_found_by_pid_start_time_and_home() {
    let me = ProcessInfo::of(rustix::process::getpid()).unwrap();
    assert!(me.is_alive() && ProcessInfo::all().unwrap().contains(&me));
    assert!(!ProcessInfo { started: me.started + 1, ..me }.is_alive(), "another one with the same number");
    let home = std::env::var_os("HOME").unwrap();
    assert!(me.was_started_below(&[&home]));
    assert!(!me.was_started_below(&[Path::new(&home).join("deeper")]));
}
