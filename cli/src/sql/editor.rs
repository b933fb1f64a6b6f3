//! The multi-line editor of the SQL shell.

use super::command::Command;
use super::completion::complete;
use super::history::History;
use super::names::Names;
use super::statement::Splitter;
use crate::interrupt::CtrlC;
use crate::stdout::print_line;
use anyhow::{Context as _, Result};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::{Hint, Hinter};
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Context, Helper};
use std::borrow::Cow;
use std::io::{Write as _, stdin, stdout};

const PROMPT: &str = "sql> ";
/// Prompt for continuation lines on terminals without cursor movement.
const CONTINUATION_PROMPT: &str = "  -> ";

/// The result of reading from the editor.
pub(super) enum Typed {
    Text(String),
    /// Ctrl-C: discard the input.
    Cancelled,
    /// Ctrl-D.
    End,
}

/// A line editor.
pub(super) enum Editor {
    Full(Box<rustyline::Editor<EditorHelper, FileHistory>>, History),
    /// For terminals without cursor movement, such as those embedded in editors.
    Plain,
}

impl Editor {
    /// # Errors
    /// If the terminal cannot be used.
    pub fn new(names: Names) -> Result<Self> {
        if std::env::var("TERM").is_ok_and(|terminal| terminal == "dumb") {
            return Ok(Editor::Plain);
        }
        let config =
            Config::builder().completion_type(CompletionType::List).max_history_size(History::MAX_ENTRIES)?;
        let mut editor = rustyline::Editor::with_config(config.build())?;
        editor.set_helper(Some(EditorHelper { names }));
        let history = History::load(&mut editor);
        Ok(Editor::Full(Box::new(editor), history))
    }

    /// Reads until the input is complete.
    ///
    /// # Errors
    /// If the terminal cannot be read.
    pub fn read(&mut self, ctrl_c: &mut CtrlC) -> Result<Typed> {
        let Editor::Full(editor, history) = self else { return read_plain(ctrl_c) };
        match editor.readline(PROMPT) {
            Ok(text) => {
                if Command::of(&text) != Some(Command::Exit) {
                    history.add(editor, &text);
                }
                Ok(Typed::Text(text))
            }
            Err(ReadlineError::Interrupted) => Ok(Typed::Cancelled),
            Err(ReadlineError::Eof) => Ok(Typed::End),
            Err(error) => Err(error).context("cannot read the terminal"),
        }
    }
}

fn read_plain(ctrl_c: &mut CtrlC) -> Result<Typed> {
    let mut text = String::new();
    // Ignore an earlier Ctrl-C.
    ctrl_c.was_pressed();
    loop {
        let mut out = stdout().lock();
        write!(out, "{}", if text.is_empty() { PROMPT } else { CONTINUATION_PROMPT })
            .and_then(|()| out.flush())?;
        drop(out);
        let mut line = String::new();
        if stdin().read_line(&mut line).context("cannot read the terminal")? == 0 {
            // The cursor is still on the prompt line.
            print_line("")?;
            return Ok(Typed::End);
        }
        // The terminal has discarded the line on which Ctrl-C was pressed.
        if ctrl_c.was_pressed() {
            text.clear();
        }
        text.push_str(&line);
        if is_complete(&text) {
            return Ok(Typed::Text(text));
        }
    }
}

/// Whether the text is ready to run: all its statements are terminated, or it is a shell command.
fn is_complete(text: &str) -> bool {
    let mut splitter = Splitter::default();
    let is_read = text.lines().all(|line| splitter.push(line).is_ok());
    !is_read || splitter.is_done() || Command::of(text).is_some()
}

/// Provides completion, hints and validation to the editor.
pub(super) struct EditorHelper {
    names: Names,
}

impl Helper for EditorHelper {}

impl Validator for EditorHelper {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        Ok(match is_complete(context.input()) {
            true => ValidationResult::Valid(None),
            false => ValidationResult::Incomplete,
        })
    }
}

impl Completer for EditorHelper {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let typed = line.get(..cursor).unwrap_or(line);
        Ok(complete(typed, || self.names.get()))
    }
}

/// A hint on an empty continuation line, for users who expect Enter to end a statement.
pub(super) struct EndHint;

impl Hint for EndHint {
    fn display(&self) -> &str {
        "; runs it, Ctrl-C discards it"
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for EditorHelper {
    type Hint = EndHint;

    fn hint(&self, line: &str, cursor: usize, _: &Context<'_>) -> Option<EndHint> {
        (cursor == line.len() && line.ends_with('\n')).then_some(EndHint)
    }
}

impl Highlighter for EditorHelper {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Cow::Owned(format!("\u{1b}[2m{hint}\u{1b}[0m"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_is_complete_after_a_final_semicolon() {
        for text in ["", "  \n", "SHOW STREAMS;", "SELECT ';\n' FROM s; -- all", "help", "\\q", "-- nothing"]
        {
            assert!(is_complete(text), "{text}");
        }
        for text in ["SHOW STREAMS", "SELECT 'a;", "SHOW STREAMS; SELECT", "/* a;", "SELECT a -- b;"] {
            assert!(!is_complete(text), "{text}");
        }
    }
}
