//! Reads the notes and finds the processes that the fixture programs leave.

use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

/// A folder for each connector, outside of the node's own.
pub struct Notes(PathBuf);

impl Notes {
    /// Of the test with this folder.
    pub fn in_folder(test: &Path) -> Notes {
        Notes(test.join("notes"))
    }

    /// Where the connector with this name puts its notes; it is there.
    pub fn folder(&self, name: &str) -> PathBuf {
        let folder = self.0.join(name);
        fs::create_dir_all(&folder).expect("a folder for notes");
        folder
    }

    /// What the program was given at each start of a command.
    pub fn starts(&self, name: &str, command: &str) -> Vec<Value> {
        let text = self.text(name, &format!("{command}.jsonl"));
        text.lines().map(|line| serde_json::from_str(line).expect("a note")).collect()
    }

    /// A file of notes; empty if there is none.
    pub fn text(&self, name: &str, file: &str) -> String {
        fs::read_to_string(self.folder(name).join(file)).unwrap_or_default()
    }
}

/// Processes whose arguments name something in this folder.
pub fn processes_below(folder: &Path) -> Vec<u32> {
    let folder = folder.as_os_str().as_encoded_bytes();
    let entries = fs::read_dir("/proc").expect("Linux").flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(|pid| {
            let arguments = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            arguments.windows(folder.len()).any(|part| part == folder)
        })
        .collect()
}
