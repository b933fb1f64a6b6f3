//! Persists the history of the SQL shell.

use crate::text::plain;
use anstream::eprintln;
use rustyline::history::FileHistory;
use rustyline::{Editor, Helper};
use std::io::ErrorKind;
use std::path::PathBuf;

/// The path of the history file, or `None` if history is not saved.
pub(super) struct History(Option<PathBuf>);

impl History {
    /// Maximum number of history entries.
    pub const MAX_ENTRIES: usize = 5000;

    /// Loads the history of earlier sessions. An unreadable file is left untouched.
    pub fn load(editor: &mut Editor<impl Helper, FileHistory>) -> Self {
        let Some(path) = path() else { return History(None) };
        let loaded = match path.parent().map(std::fs::create_dir_all) {
            Some(Err(error)) => Err(error.into()),
            _ => editor.load_history(&path),
        };
        match loaded {
            Err(rustyline::error::ReadlineError::Io(error)) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => {
                let error = plain(&error.to_string());
                eprintln!("hstream: history is disabled: {}: {error}", path.display());
                return History(None);
            }
            Ok(()) => {}
        }
        History(Some(path))
    }

    /// Saves an entry immediately, so that concurrent shells and crashes lose nothing.
    pub fn add(&mut self, editor: &mut Editor<impl Helper, FileHistory>, text: &str) {
        let added = editor.add_history_entry(text.trim());
        if let (Ok(true), Some(path)) = (added, &self.0)
            && let Err(error) = editor.append_history(path)
        {
            let error = plain(&error.to_string());
            eprintln!("hstream: cannot save the history: {}: {error}", path.display());
            self.0 = None;
        }
    }
}

/// `hstream/sql_history` in the user's state directory. `None` without a home directory.
fn path() -> Option<PathBuf> {
    let folder = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let state = folder("XDG_STATE_HOME")
        .or_else(|| folder("LOCALAPPDATA"))
        .or_else(|| folder("HOME").map(|home| home.join(".local").join("state")))?;
    Some(state.join("hstream").join("sql_history"))
}
