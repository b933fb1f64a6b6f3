//! Recognizes commands, and parses those for prepared statements and cursors.

use super::parser::Parser;
use super::{Command, StateCommand};
use crate::error::{Error, Result, code};
use hstreamdb_proto::sql_value::pg_type::PgType;

const FORWARD_ONLY: &str = "Declare another cursor to read the rows again.";

/// Parses one statement from [`split`](super::split). Returns `None` if it is for the engine.
pub(crate) fn parse(sql: &str) -> Result<Option<Command>> {
    let mut parser = Parser::new(sql);
    let Some(command) = parser.command()? else { return Ok(None) };
    parser.finish().map(|()| Some(command))
}

impl Parser<'_> {
    fn command(&mut self) -> Result<Option<Command>> {
        let before = *self;
        let keyword = self.next.text.to_ascii_lowercase();
        self.advance();
        Ok(Some(match keyword.as_str() {
            "prepare" if self.take("transaction") => return Err(before.two_phase_commit()),
            "commit" | "rollback" if self.take("prepared") => return Err(before.two_phase_commit()),
            "prepare" => {
                let name = self.name()?;
                let types = self.parenthesized(Parser::type_name)?;
                self.expect("as")?;
                Command::Prepare { name, types, query: self.fragment(&[])? }
            }
            "execute" => Command::Execute {
                name: self.name()?,
                arguments: self.parenthesized(|parser| parser.fragment(&[",", ")"]))?,
            },
            "deallocate" => {
                self.take_before_name("prepare");
                Command::Deallocate(self.name_or_all()?)
            }
            "declare" => self.declare()?,
            "fetch" | "move" => {
                let count = self.fetch_count()?;
                self.take_any(&["from", "in"]);
                Command::Fetch { name: self.name()?, count, is_move: keyword == "move" }
            }
            "close" => Command::Close(self.name_or_all()?),
            "discard" => match self.one_of(&["all", "plans", "sequences", "temp", "temporary"])? {
                "all" => Command::DiscardAll,
                "plans" => Command::State(StateCommand::Vacuous("DISCARD PLANS")),
                "sequences" => Command::State(StateCommand::Vacuous("DISCARD SEQUENCES")),
                _ => Command::State(StateCommand::Vacuous("DISCARD TEMP")),
            },
            "copy" => self.copy()?,
            "listen" | "notify" => {
                let hint = "Follow a stream with COPY (SELECT … EMIT CHANGES) TO STDOUT, or with a cursor.";
                return Err(before.unsupported("LISTEN and NOTIFY are not supported", hint));
            }
            "lock" => {
                let hint = "Put the expected values into the WHERE of an UPDATE, and check its row count.";
                return Err(before.unsupported("LOCK is not supported: each statement commits alone", hint));
            }
            other => return Ok(self.state_command(other)?.map(Command::State)),
        }))
    }

    fn two_phase_commit(&self) -> Error {
        self.unsupported("two-phase commit is not supported: each statement commits alone", "Use COMMIT.")
    }

    fn type_name(&mut self) -> Result<PgType> {
        let start = self.next.start;
        let name = self.fragment(&[",", ")"])?.sql;
        PgType::named(&name).ok_or_else(|| {
            Error::new(code::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist")).at(start)
        })
    }

    fn declare(&mut self) -> Result<Command> {
        let name = self.name()?;
        let mut binary = false;
        while let Some(option) = self.take_any(&["binary", "no scroll", "insensitive", "asensitive"]) {
            binary |= option == "binary";
        }
        if self.next.is("scroll") {
            return Err(self.unsupported("SCROLL is not supported: cursors only move forward", FORWARD_ONLY));
        }
        self.expect("cursor")?;
        let hold = self.take_any(&["with hold", "without hold"]) == Some("with hold");
        self.expect("for")?;
        Ok(Command::Declare { name, binary, hold, query: self.fragment(&[])? })
    }

    fn fetch_count(&mut self) -> Result<Option<u64>> {
        let before = *self;
        let backwards = || {
            Error::new(code::OBJECT_NOT_IN_PREREQUISITE_STATE, "cursor can only scan forward")
                .with_hint(FORWARD_ONLY)
        };
        let directions = ["next", "forward", "prior", "backward", "first", "last", "absolute", "relative"];
        match directions.into_iter().find(|word| self.take_before_name(word)) {
            None | Some("forward") => {}
            Some("next") => return Ok(Some(1)),
            Some("prior" | "backward") => return Err(backwards()),
            Some(_) => {
                let hint = "Skip rows with MOVE FORWARD, and then use FETCH NEXT.";
                return Err(before.unsupported("a cursor cannot jump to a position", hint));
            }
        }
        let token = self.next;
        if token.name().is_some() {
            return Ok((!self.take("all")).then_some(1));
        }
        let count: i64 = self.value()?.parse().map_err(|_| token.unexpected())?;
        u64::try_from(count).map(Some).map_err(|_| backwards())
    }
}
