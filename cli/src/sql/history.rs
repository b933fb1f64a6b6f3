//! What was typed before, in a file.

use crate::text::plain;
use rustyline::history::FileHistory;
use rustyline::{Editor, Helper};
use std::io::ErrorKind;
use std::path::PathBuf;

/// Where the history is kept; `None` if it is kept nowhere.
pub(super) struct History(Option<PathBuf>);

impl History {
    /// Most texts that are kept.
    pub const MAX_ENTRIES: usize = 5000;

    /// Takes over what was typed in earlier shells. One that cannot be read is left alone.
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
                eprintln!("hstream: no history is kept: {}: {error}", path.display());
                return History(None);
            }
            Ok(()) => {}
        }
        History(Some(path))
    }

    /// Keeps a text at once: other shells and a sudden end lose nothing.
    pub fn add(&mut self, editor: &mut Editor<impl Helper, FileHistory>, text: &str) {
        let added = editor.add_history_entry(text.trim());
        if let (Ok(true), Some(path)) = (added, &self.0)
            && let Err(error) = editor.append_history(path)
        {
            let error = plain(&error.to_string());
            eprintln!("hstream: the history is not kept any more: {}: {error}", path.display());
            self.0 = None;
        }
    }
}

/// `hstream/sql_history` where the system keeps the state of programs; `None` without a home.
fn path() -> Option<PathBuf> {
    let folder = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let state = folder("XDG_STATE_HOME")
        .or_else(|| folder("LOCALAPPDATA"))
        .or_else(|| folder("HOME").map(|home| home.join(".local").join("state")))?;
    Some(state.join("hstream").join("sql_history"))
}
