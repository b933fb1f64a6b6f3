//! Reads the notes and finds the processes that the fixture programs leave.

use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

/// One notes folder per connector, outside the node's folder.
pub struct Notes(PathBuf);

impl Notes {
    /// Returns the notes of the test that uses this folder.
    pub fn in_folder(test: &Path) -> Notes {
        Notes(test.join("notes"))
    }

    /// Creates and returns the notes folder of the named connector.
    pub fn folder(&self, name: &str) -> PathBuf {
        let folder = self.0.join(name);
        fs::create_dir_all(&folder).expect("a folder for notes");
        folder
    }

    /// Returns the program's input for each invocation of a command.
    pub fn starts(&self, name: &str, command: &str) -> Vec<Value> {
        let text = self.text(name, &format!("{command}.jsonl"));
        // The last line may be incomplete.
        text.split_inclusive('\n')
            .filter(|line| line.ends_with('\n'))
            .map(|line| serde_json::from_str(line).expect("a note"))
            .collect()
    }

    /// Reads a notes file. Returns an empty string if it is missing.
    pub fn text(&self, name: &str, file: &str) -> String {
        fs::read_to_string(self.folder(name).join(file)).unwrap_or_default()
    }
}

/// Returns the processes whose arguments contain a path in this folder.
pub fn processes_below(folder: &Path) -> Vec<u32> {
    let folder = folder.to_str().expect("a UTF-8 path");
    let processes = procfs::process::all_processes().expect("Linux").flatten();
    processes
        .filter(|process| {
            process.cmdline().unwrap_or_default().iter().any(|argument| argument.contains(folder))
        })
        .map(|process| process.pid.unsigned_abs())
        .collect()
}
