//! Requests to the launcher thread.

use super::memory::LimitedGroup;
use std::io;
use std::process::{Child, Command};
use std::sync::mpsc;

pub(super) enum LaunchRequest {
    Start(Box<Command>, mpsc::SyncSender<io::Result<Child>>),
    Watch(LimitedGroup),
}
