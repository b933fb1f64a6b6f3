//! Commands that the shell handles itself, such as `help` and `exit`.

/// What is for the shell itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Command {
    Help,
    Exit,
    /// It begins with a backslash, as no statement does.
    Unknown,
}

impl Command {
    /// The command that a text is, with or without a semicolon.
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
