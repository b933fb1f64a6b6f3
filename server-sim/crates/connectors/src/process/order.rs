//! What the launching thread is told.

use super::memory::Watched;
use std::io;
use std::process::{Child, Command};
use std::sync::mpsc;

pub(super) enum Order {
    Start(Box<Command>, mpsc::SyncSender<io::Result<Child>>),
    Watch(Watched),
}
