//! The interactive SQL shell.

use super::command::Command;
use super::diagnostic;
use super::editor::{Editor, Typed};
use super::names::Names;
use super::session::{Outcome, Session};
use super::statement::Splitter;
use crate::interrupt::CtrlC;
use crate::stdout::print_line;
use crate::text::plain;
use anstream::eprintln;
use anyhow::Result;
use std::process::ExitCode;

const HELP: &str = "\
Statements end with a semicolon and may have several lines:
  SHOW STREAMS;                                            also QUERIES, VIEWS, TABLES, CONNECTORS, FUNCTIONS
  CREATE STREAM rides (line TEXT, delay INTEGER);          the columns are optional
  INSERT INTO rides (line, delay) VALUES ('U2', 410);
  SELECT * FROM rides LIMIT 10;                            stored rows
  SELECT * FROM rides EMIT CHANGES;                        live rows, until Ctrl-C
  CREATE STREAM late AS SELECT line FROM rides WHERE delay > 300;
  CREATE VIEW worst AS SELECT line, MAX(delay) AS top FROM rides GROUP BY line;
  SELECT * FROM worst ORDER BY top DESC LIMIT 3;
  CREATE TABLE lines (line TEXT PRIMARY KEY, cars INTEGER);
  UPDATE lines SET cars = 8 WHERE line = 'U2';             also INSERT, DELETE, TRUNCATE; RETURNING shows rows
  DESCRIBE name;   SHOW CREATE VIEW name;   EXPLAIN SELECT ...;
  TERMINATE QUERY name;   DROP STREAM name [CASCADE];
Tab completes words and names. Ctrl-C discards the input or stops the running statement.
exit, \\q and Ctrl-D end the shell.";

/// Reads and runs statements until the user exits.
///
/// # Errors
/// If the terminal cannot be used.
pub(super) async fn run(session: &Session<'_>) -> Result<ExitCode> {
    let mut ctrl_c = CtrlC::listen()?;
    let mut editor = Editor::new(Names::new(session.client.clone()))?;
    print_line("SQL for HStreamDB. Statements end with a semicolon; help shows examples, Ctrl-D exits.")?;
    loop {
        let text = match editor.read(&mut ctrl_c)? {
            Typed::Text(text) => text,
            Typed::Cancelled => continue,
            Typed::End => return Ok(ExitCode::SUCCESS),
        };
        match Command::of(&text) {
            Some(Command::Exit) => return Ok(ExitCode::SUCCESS),
            Some(Command::Help) => print_line(HELP)?,
            Some(Command::Unknown) => print_line("There is no such command; type help for a list.")?,
            None => run_all(session, &text, &mut ctrl_c).await,
        }
    }
}

/// Runs the statements in a text, stopping at the first one that does not succeed.
async fn run_all(session: &Session<'_>, text: &str, ctrl_c: &mut CtrlC) {
    let mut splitter = Splitter::default();
    ctrl_c.was_pressed();
    for line in text.lines() {
        let statements = match splitter.push(line) {
            Ok(statements) => statements,
            Err(error) => return eprintln!("hstream: {}", plain(&error)),
        };
        for statement in statements {
            match session.run(&statement, ctrl_c.pressed()).await {
                Ok(Outcome::Done) => {}
                Ok(Outcome::Ended | Outcome::GivenUp) => return,
                Err(error) => return diagnostic::report(&error, &statement, session.show),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_commands_are_distinguished_from_statements() {
        for (text, command) in [
            (" help ;\n", Some(Command::Help)),
            ("\\q", Some(Command::Exit)),
            ("EXIT", Some(Command::Exit)),
            ("\\d rides", Some(Command::Unknown)),
            ("SHOW STREAMS;", None),
            ("", None),
        ] {
            assert_eq!(Command::of(text), command, "{text}");
        }
    }
}
