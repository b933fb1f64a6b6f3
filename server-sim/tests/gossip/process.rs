//! Re-executes the test program in another namespace and role.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex};

/// Prefix that distinguishes lines for the test from test runner and logging output.
const MARK: &str = "@";

/// Sends a line to the parent test process.
pub fn say(line: &str) {
    println!("{MARK}{line}");
}

/// A started process, killed on drop.
#[derive(Debug)]
pub struct Process {
    child: Child,
    input: ChildStdin,
    said: Arc<Mutex<Vec<String>>>,
}

impl Process {
    /// Runs this executable as `part` in the namespace, with the environment variable `TASK` set to `task`.
    pub fn start(namespace: &str, part: &str, task: &str) -> Process {
        let mut child = Command::new("ip")
            .args(["netns", "exec", namespace])
            .arg(std::env::current_exe().unwrap())
            .args([part, "--exact", "--ignored", "--nocapture"])
            .env("TASK", task)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (input, output) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let said = Arc::new(Mutex::new(Vec::new()));
        let all = said.clone();
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                // The test runner's own output may precede the first mark on the same line.
                if let Some((_, line)) = line.split_once(MARK) {
                    all.lock().unwrap().push(line.to_owned());
                }
            }
        });
        Process { child, input, said }
    }

    /// Returns all lines that the process has sent so far.
    pub fn said(&self) -> Vec<String> {
        self.said.lock().unwrap().clone()
    }

    /// Writes a line to the process's stdin.
    pub fn tell(&mut self, line: &str) {
        writeln!(self.input, "{line}").unwrap();
    }

    /// Returns whether the process has exited.
    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Sends a signal, such as `KILL`, to the process.
    pub fn signal(&self, signal: &str) {
        let id = self.child.id().to_string();
        assert!(Command::new("kill").args(["-s", signal, &id]).status().unwrap().success());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
