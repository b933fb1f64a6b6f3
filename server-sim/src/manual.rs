//! Generates the man page and shell completions for the release archive of `hstream-server`.

use crate::config::Arguments;
use clap::CommandFactory as _;
use clap_complete::Shell;
use std::path::Path;

/// Writes the man page and completions to `folder`.
pub(crate) fn write(folder: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(folder)?;
    clap_mangen::generate_to(Arguments::command(), folder)?;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut Arguments::command(), "hstream-server", folder)?;
    }
    Ok(())
}
