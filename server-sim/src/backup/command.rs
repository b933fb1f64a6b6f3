//! The `backup` and `restore` commands.

/// A command that the program runs instead of serving.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Command {
    /// Copy the store to a new folder while the nodes keep serving
    Backup,
    /// Restore a backup to an empty store
    Restore,
}
