//! Connectors as processes: how they are started, what they are given, how they are read and written, and that none of them
//! outlives its run.
//!
//! | file | what |
//! | --- | --- |
//! | `launcher`, `order` | the thread that starts all programs, and what it is told |
//! | `command` | what a program finds when it begins: environment, folders, limits |
//! | `keeper` | the thread that stays with one program until nothing of it is left |
//! | `group` | a program and all its children: waiting for them, ending them |
//! | `input`, `lines` | its stdin and stdout |
//! | `last_words` | the line of its stderr that tells why it has ended |
//! | `memory`, `disk` | the limits of memory and of working files |
//! | `task_folder`, `run_folder` | the folder of a task, and the one of a single run in it |
//! | `leftovers` | ends what an earlier server process has left behind |
//! | `system` | what `/proc` says about processes |
//! | `linux` | the system calls that only Linux has |

mod command;
mod disk;
mod group;
mod input;
mod keeper;
mod last_words;
mod launcher;
mod leftovers;
mod lines;
mod linux;
mod memory;
mod order;
mod run_folder;
mod system;
mod task_folder;
#[cfg(test)]
mod tests;

pub use group::{Exit, Group};
pub use input::Input;
pub use launcher::Launcher;
pub use lines::{Line, Lines, MAX_LINE};
pub use task_folder::TaskFolder;

use group::KillOnDrop;

/// A program that runs. Dropping it kills the program and its children.
///
/// Its parts can be moved into tasks of their own, so that input and output are served at the same time:
/// `let Process { input, output, group, .. } = process`; what is left of `process` still kills at the end of its scope.
#[derive(Debug)]
pub struct Process {
    /// Its stdin.
    pub input: Input,
    /// Its stdout. The log of the task gets stderr by itself.
    pub output: Lines,
    /// The program and its children.
    pub group: Group,
    _held: KillOnDrop,
}
