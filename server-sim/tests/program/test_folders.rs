//! Tests of the temporary folders of `--for-tests`, including those of killed servers.

use super::*;
use std::io::{Lines, Write as _};
use std::path::PathBuf;
use std::process::ChildStdout;

/// A `--for-tests` server whose folder is in a temporary directory that the test chooses.
struct ForTests {
    process: Killed,
    output: Lines<BufReader<ChildStdout>>,
    folder: PathBuf,
    /// Process id of the server, which is a child of `process`.
    server: String,
}

impl ForTests {
    fn start(location: &Path) -> ForTests {
        let mut command = Command::new(BINARY);
        command.arg("--for-tests").env("TMPDIR", location).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Killed(command.spawn().unwrap());
        let mut output = BufReader::new(process.0.stdout.take().unwrap()).lines();
        let lines = answer(&mut output);
        let value = |name| {
            lines.iter().find_map(|line| line.strip_prefix(name)).unwrap_or_else(|| panic!("{lines:?}"))
        };
        let folder = Path::new(value("log ")).parent().unwrap().to_owned();
        ForTests { process, output, folder, server: value("pid ").to_owned() }
    }

    fn pause(&mut self) {
        self.process.0.stdin.as_mut().unwrap().write_all(b"pause\n").unwrap();
        assert_eq!(answer(&mut self.output), [""; 0]);
    }
}

/// Returns the output lines before `ok`.
fn answer(output: &mut Lines<BufReader<ChildStdout>>) -> Vec<String> {
    output.map(Result::unwrap).take_while(|line| line != "ok").collect()
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn startup_removes_only_folders_of_killed_servers() {
    check_cleanup(None).await;
}

/// Starts a server among the folders of other servers. One of them belongs to `other_user`, if that is given.
#[cfg(target_os = "linux")]
async fn check_cleanup(other_user: Option<u32>) {
    let location = tempfile::tempdir().unwrap();
    let [running, killed, mut paused] = [(); 3].map(|()| ForTests::start(location.path()));
    paused.pause();
    // A server cleans up in the background after its start, so a folder can be gone as soon as its owner is killed.
    assert!(killed.folder.join("data").exists() && paused.folder.join("data").exists());
    let left = [killed, paused].map(|of| (of.folder.clone(), of.server.clone()));
    for (_, server) in &left {
        // An exited process has an empty command line, even before it is reaped.
        let command_line = || procfs::process::Process::new(server.parse().unwrap())?.cmdline();
        let has_ended = async || command_line().unwrap_or_default().is_empty().then_some(());
        hstream_testkit::eventually("the server ends", DEADLINE, has_ended).await;
    }
    let start = running.folder.file_name().unwrap().to_str().unwrap().rsplit_once('-').unwrap().0;
    // Cleanup must keep the folder of a possibly running older server, a symlinked folder and another user's folder.
    let (earlier, linked, link) = ("hstream-test-Xy3kQ9", "linked", format!("{start}-Xy3kQ9"));
    let mut kept = vec![earlier.to_owned(), linked.to_owned()];
    if other_user.is_some() {
        let foreign = format!("{start}-Xy3kQ8");
        std::fs::create_dir(location.path().join(&foreign)).unwrap();
        std::os::unix::fs::chown(location.path().join(&foreign), other_user, None).unwrap();
        kept.push(foreign);
    }
    for folder in &kept {
        std::fs::create_dir_all(location.path().join(folder)).unwrap();
        std::fs::write(location.path().join(folder).join("server.log"), "").unwrap();
    }
    std::os::unix::fs::symlink(linked, location.path().join(link)).unwrap();

    let next = ForTests::start(location.path());
    for (folder, _) in left {
        let is_gone = async || (!folder.exists()).then_some(());
        hstream_testkit::eventually("the folder is removed", DEADLINE, is_gone).await;
    }
    assert!(running.folder.join("data").exists() && next.folder.join("data").exists());
    for folder in kept {
        assert!(location.path().join(&folder).join("server.log").exists(), "{folder}");
    }
}

#[cfg(target_os = "linux")]
mod privileged {
    #[tokio::test]
    #[ignore = "only root can change a folder's owner"]
    async fn startup_keeps_the_folder_of_another_user() {
        super::check_cleanup(Some(65534)).await;
    }
}
