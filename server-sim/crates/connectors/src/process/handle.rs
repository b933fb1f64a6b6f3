//! The handle of a running program.

use super::group::{Group, KillOnDrop};
use super::input::Input;
use super::lines::Lines;

/// A running program. Dropping it kills the program and its children.
///
/// To serve input and output concurrently, move the fields into separate tasks:
/// `let Process { input, output, group, .. } = process`. The rest of `process` still kills the
/// program at the end of its scope.
#[derive(Debug)]
pub struct Process {
    /// Its stdin.
    pub input: Input,
    /// Its stdout. Stderr goes to the task's log automatically.
    pub output: Lines,
    /// The program and its children.
    pub group: Group,
    pub(super) _held: KillOnDrop,
}
