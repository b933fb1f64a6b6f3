//! Parses `COPY`, with its options in parentheses or in the older form that psycopg2 and pgx send.

use super::parser::Parser;
use super::{Command, Fragment};
use crate::copy::{Argument, Direction, Options};
use crate::error::Result;

impl Parser<'_> {
    pub(super) fn copy(&mut self) -> Result<Command> {
        if self.take("(") {
            let query = self.fragment(&[")"])?;
            self.expect(")")?;
            self.expect("to")?;
            return Ok(Command::CopyOut { query, options: self.copy_options(Direction::Out)? });
        }
        let relation = self.list(".", Parser::folded_text)?.join(".");
        let start = self.next.start;
        let columns = self.parenthesized(Parser::name)?;
        let list = self.since(start).strip_prefix('(').and_then(|list| list.strip_suffix(')'));
        if self.one_of(&["from", "to"])? == "from" {
            return Ok(Command::CopyIn { relation, columns, options: self.copy_options(Direction::In)? });
        }
        let query = Fragment { sql: format!("SELECT {} FROM {relation}", list.unwrap_or("*")), offset: None };
        Ok(Command::CopyOut { query, options: self.copy_options(Direction::Out)? })
    }

    /// Reads a name as SQL text for the engine, which does not fold it.
    fn folded_text(&mut self) -> Result<String> {
        let text = self.next.text;
        let name = self.name()?;
        Ok(if text.starts_with('"') { text.to_owned() } else { name })
    }

    /// Parses everything after `FROM` or `TO`.
    fn copy_options(&mut self, direction: Direction) -> Result<Options> {
        if self.next.is("program") || self.next.string().is_some() {
            let hint = "Use STDIN or STDOUT, as psql's \\copy does.";
            return Err(self.unsupported("COPY cannot use the server's files or programs", hint));
        }
        self.one_of(&["stdin", "stdout"])?;
        self.take("with");
        let mut options = self.parenthesized(Parser::copy_option)?;
        if options.is_empty() {
            while !self.is_done() && !self.next.is("where") {
                self.check_room(options.len())?;
                options.push(self.older_copy_option()?);
            }
        }
        if self.next.is("where") {
            return Err(self.unsupported(
                "COPY with WHERE is not supported",
                "Filter the rows in the client, or in a view.",
            ));
        }
        Options::new(options, direction)
    }

    fn copy_option(&mut self) -> Result<(String, Argument)> {
        let name = self.name()?;
        let argument = match self.next.text {
            "," | ")" => Argument::None,
            "(" => Argument::Columns(self.parenthesized(Parser::value)?),
            "*" => self.expect("*").map(|()| Argument::All)?,
            _ => Argument::Text(self.value()?),
        };
        Ok((name, argument))
    }

    fn older_copy_option(&mut self) -> Result<(String, Argument)> {
        let (name, argument) = if let Some(format) = self.take_any(&["binary", "csv"]) {
            ("format", Argument::Text(format.to_owned()))
        } else if let Some(name) = self.take_any(&["header", "freeze"]) {
            (name, Argument::None)
        } else if let Some(name) = self.take_any(&["force quote", "force not null", "force null"]) {
            (
                name,
                if self.take("*") { Argument::All } else { Argument::Columns(self.list(",", Parser::name)?) },
            )
        } else {
            let name = self.one_of(&["delimiter", "null", "quote", "escape", "encoding"])?;
            self.take("as");
            (name, Argument::Text(self.string()?))
        };
        Ok((name.replace(' ', "_"), argument))
    }
}
