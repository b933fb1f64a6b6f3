//! Connectors as processes: how they are started, what they are given, how they are read and written, and that none of them
//! outlives its run.
//!
//! | file | what |
//! | --- | --- |
//! | `launcher`, `launch_request` | the thread that starts all programs, and what it is told |
//! | `command` | what a program finds when it begins: environment, folders, limits |
//! | `reaper` | the thread that stays with one program until nothing of it is left |
//! | `handle` | the handle of a running program |
//! | `group` | a program and all its children: waiting for them, ending them |
//! | `input`, `lines` | its stdin and stdout |
//! | `exit_reason` | the line of its stderr that tells why it has ended |
//! | `memory`, `disk` | the limits of memory and of working files |
//! | `task_folder`, `run_folder` | the folder of a task, and the one of a single run in it |
//! | `orphans` | ends what an earlier server process has left behind |
//! | `system` | what `/proc` says about processes |
//! | `linux` | the system calls that only Linux has |

mod command;
mod disk;
mod exit_reason;
mod group;
mod handle;
mod input;
mod launch_request;
mod launcher;
mod lines;
mod linux;
mod memory;
mod orphans;
mod reaper;
mod run_folder;
mod system;
mod task_folder;
#[cfg(test)]
mod tests;

pub use group::{Exit, Group};
pub use handle::Process;
pub use input::Input;
pub use launcher::Launcher;
pub use lines::{Line, Lines, MAX_LINE};
pub use task_folder::TaskFolder;
