//! The `backup` and `restore` commands.

/// What the program does instead of serving.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Command {
    /// Copy the store into a new folder while nodes serve
    Backup,
    /// Put a backup into a store without data
    Restore,
}
