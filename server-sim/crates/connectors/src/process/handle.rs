//! The handle of a running program.

use super::group::{Group, KillOnDrop};
use super::input::Input;
use super::lines::Lines;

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
    pub(super) _held: KillOnDrop,
}
