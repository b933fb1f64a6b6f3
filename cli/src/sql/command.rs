//! Commands that the shell handles itself, such as `help` and `exit`.

/// A shell command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Command {
    Help,
    Exit,
    /// An unknown backslash command. No statement starts with a backslash.
    Unknown,
}

impl Command {
    /// Parses a shell command, with or without a semicolon.
    pub fn of(text: &str) -> Option<Command> {
        let word = text.trim().trim_end_matches(';').trim_end().to_ascii_lowercase();
        match word.as_str() {
            "help" | "?" | "\\h" | "\\?" => Some(Command::Help),
            "exit" | "quit" | "\\q" => Some(Command::Exit),
            word if word.starts_with('\\') => Some(Command::Unknown),
            _ => None,
        }
    }
}
