//! Test fixture that starts a server and runs `hstream` against it.

use hstream_testkit::{ServerOptions, ServerProcess};
use std::io::Write as _;
use std::process::{Child, Command, Output, Stdio};

/// A part of the note about numbers in a table without types.
pub const TYPES_HINT: &str = "all cells are stored as text";

pub struct Cluster {
    pub url: String,
    pub dir: tempfile::TempDir,
    pub server: ServerProcess,
}

impl Cluster {
    /// Starts a server and creates streams with the given shard counts.
    pub fn start(streams: &[(&str, u32)]) -> Self {
        Cluster::start_with(&[], streams)
    }

    pub fn start_with(flags: &[&str], streams: &[(&str, u32)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let options = ServerOptions { flags, ..ServerOptions::new(dir.path().join("data")) };
        let server = ServerProcess::start(&options).unwrap();
        let cluster = Cluster { url: server.url(), dir, server };
        for (stream, shards) in streams {
            let words = ["stream", "create", stream, "-s", &shards.to_string()];
            cluster.printed(&words);
        }
        cluster
    }

    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hstream"));
        command.args(["--service-url", &self.url]).args(words).env_remove("HSTREAM_TOKEN");
        command.env("HSTREAM_CONFIG", self.dir.path().join("contexts.json"));
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        command
    }

    pub fn run(&self, words: &[&str]) -> (Option<i32>, String, String) {
        parts(self.command(words).output().unwrap())
    }

    /// Runs a command that must succeed, and returns its stdout.
    pub fn printed(&self, words: &[&str]) -> String {
        let (code, stdout, stderr) = self.run(words);
        assert_eq!(code, Some(0), "{words:?}: {stderr}");
        assert_eq!(stderr, "", "{words:?}");
        stdout
    }

    /// Like [`Cluster::printed`], for the append of a table with numbers that are stored as text.
    pub fn printed_with_hint(&self, words: &[&str]) -> String {
        let (code, stdout, stderr) = self.run(words);
        assert!(
            code == Some(0) && stderr.lines().count() == 1 && stderr.contains(TYPES_HINT),
            "{words:?}: {stderr}"
        );
        stdout
    }

    pub fn with_input(&self, words: &[&str], input: &[u8]) -> (Option<i32>, String, String) {
        let mut child = self.spawn(words);
        child.stdin.take().unwrap().write_all(input).unwrap();
        parts(child.wait_with_output().unwrap())
    }

    pub fn spawn(&self, words: &[&str]) -> Child {
        let mut command = self.command(words);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    pub fn file(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::write(self.dir.path().join(name), bytes).unwrap();
    }
}

pub fn parts(output: Output) -> (Option<i32>, String, String) {
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code(), text(output.stdout), text(output.stderr))
}

/// Sends SIGINT.
pub fn interrupt(child: &Child) {
    assert!(Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success());
}
