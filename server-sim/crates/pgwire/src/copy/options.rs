//! The options of `COPY`, with the checks and error codes of PostgreSQL 15.

use crate::backend::Column;
use crate::encoding::{self, Encoding};
use crate::error::{Error, Result, code};
use crate::types::Format;

/// The argument of an option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Argument {
    None,
    Text(String),
    Columns(Vec<String>),
    /// `*`.
    All,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    In,
    Out,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    Text,
    Csv,
    Binary,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Header {
    Absent,
    Present,
    /// Its names must be those of the columns.
    Match,
}

/// The checked options of one statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    pub(super) layout: Layout,
    pub(super) header: Header,
    pub(super) delimiter: u8,
    pub(super) quote: u8,
    pub(super) escape: u8,
    pub(super) null: Vec<u8>,
    pub(super) force_quote: Argument,
    pub(super) force_not_null: Argument,
    pub(super) force_null: Argument,
    pub(super) encoding: Option<Encoding>,
    names_encoding: bool,
}

impl Options {
    /// The names are in lower case.
    pub fn new(given: Vec<(String, Argument)>, direction: Direction) -> Result<Options> {
        let format = given.iter().find(|(name, _)| name == "format");
        let format = format.map_or(Ok("text"), |(name, format)| format.text(name))?;
        let layout = match format.to_ascii_lowercase().as_str() {
            "text" => Layout::Text,
            "csv" => Layout::Csv,
            "binary" => Layout::Binary,
            _ => return Err(invalid(format!("COPY format \"{format}\" not recognized"))),
        };
        let mut options = Options {
            layout,
            header: Header::Absent,
            delimiter: if layout == Layout::Csv { b',' } else { b'\t' },
            quote: b'"',
            escape: b'"',
            null: if layout == Layout::Csv { "" } else { "\\N" }.into(),
            force_quote: Argument::None,
            force_not_null: Argument::None,
            force_null: Argument::None,
            encoding: None,
            names_encoding: false,
        };
        for (index, (name, argument)) in given.iter().enumerate() {
            if given[..index].iter().any(|(earlier, _)| earlier == name) {
                return Err(syntax(format!("conflicting or redundant options: {name}")));
            }
            options.set(name, argument, direction)?;
        }
        if !given.iter().any(|(name, _)| name == "escape") {
            options.escape = options.quote;
        }
        options.check(direction).map(|()| options)
    }

    /// Applies the client's encoding, unless the statement names one.
    pub(crate) fn for_client(&self, client: Option<Encoding>, columns: &[Column]) -> Result<Options> {
        match self.layout {
            Layout::Binary
                if client.is_some() && columns.iter().any(|column| encoding::has_text(column.pg_type)) =>
            {
                Err(unsupported("binary COPY of text columns needs the client encoding UTF8")
                    .with_hint("Run SET client_encoding = 'UTF8', or use FORMAT csv."))
            }
            Layout::Text | Layout::Csv if !self.names_encoding => {
                Ok(Options { encoding: client, ..self.clone() })
            }
            _ => Ok(self.clone()),
        }
    }

    /// The format of all columns.
    pub fn format(&self) -> Format {
        if self.layout == Layout::Binary { Format::Binary } else { Format::Text }
    }

    fn set(&mut self, name: &str, argument: &Argument, direction: Direction) -> Result<()> {
        let only = |case| Err(unsupported(format!("COPY {name} available only {case}")));
        match name {
            "delimiter" | "null" if self.layout == Layout::Binary => {
                return Err(syntax(format!("cannot specify {name} in BINARY mode")));
            }
            "quote" | "escape" | "force_quote" | "force_not_null" | "force_null"
                if self.layout != Layout::Csv =>
            {
                return only("in CSV mode");
            }
            "force_quote" if direction == Direction::In => return only("using COPY TO"),
            "force_not_null" | "force_null" if direction == Direction::Out => return only("using COPY FROM"),
            "format" => {}
            // It only saves PostgreSQL a later vacuum.
            "freeze" => _ = argument.boolean(name)?,
            "header" if argument.text(name).is_ok_and(|text| text.eq_ignore_ascii_case("match")) => {
                self.header = Header::Match;
            }
            "header" => self.header = if argument.boolean(name)? { Header::Present } else { Header::Absent },
            "delimiter" => self.delimiter = argument.byte(name)?,
            "quote" => self.quote = argument.byte(name)?,
            "escape" => self.escape = argument.byte(name)?,
            "null" => self.null = argument.text(name)?.into(),
            "force_quote" => self.force_quote = argument.columns(name)?,
            "force_not_null" => self.force_not_null = argument.columns(name)?,
            "force_null" => self.force_null = argument.columns(name)?,
            "encoding" => {
                let given = argument.text(name)?;
                let (_, named) = Encoding::named(given).ok_or_else(|| {
                    invalid(format!("COPY does not support the encoding \"{given}\""))
                        .with_hint(encoding::SUPPORTED)
                })?;
                (self.encoding, self.names_encoding) =
                    (named.filter(|_| self.layout != Layout::Binary), true);
            }
            _ => return Err(syntax(format!("option \"{name}\" not recognized"))),
        }
        Ok(())
    }

    fn check(&self, direction: Direction) -> Result<()> {
        let is_csv = self.layout == Layout::Csv;
        let mut marks = self.null.iter().chain([&self.delimiter, &self.quote, &self.escape]);
        Err(if marks.any(|byte| matches!(byte, b'\n' | b'\r')) {
            invalid("COPY delimiter, quote, escape and null cannot use newline or carriage return")
        } else if !is_csv && matches!(self.delimiter, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9') {
            invalid(format!("COPY delimiter cannot be \"{}\"", char::from(self.delimiter)))
        } else if is_csv && self.delimiter == self.quote {
            invalid("COPY delimiter and quote must be different")
        } else if self.null.contains(&self.delimiter) || (is_csv && self.null.contains(&self.quote)) {
            unsupported("COPY delimiter and quote must not appear in the NULL specification")
        } else if self.layout == Layout::Binary && self.header != Header::Absent {
            unsupported("cannot specify HEADER in BINARY mode")
        } else if direction == Direction::Out && self.header == Header::Match {
            unsupported("cannot use \"match\" with HEADER in COPY TO")
        } else {
            return Ok(());
        })
    }
}

impl Argument {
    fn text(&self, name: &str) -> Result<&str> {
        let Argument::Text(text) = self else { return Err(syntax(format!("{name} requires a parameter"))) };
        Ok(text)
    }

    fn byte(&self, name: &str) -> Result<u8> {
        match self.text(name)?.as_bytes() {
            [byte] => Ok(*byte),
            _ => Err(unsupported(format!("COPY {name} must be a single one-byte character"))),
        }
    }

    fn boolean(&self, name: &str) -> Result<bool> {
        let text = if *self == Argument::None { "on" } else { self.text(name)? };
        match text.to_ascii_lowercase().as_str() {
            "true" | "on" | "1" => Ok(true),
            "false" | "off" | "0" => Ok(false),
            _ => Err(syntax(format!("{name} requires a Boolean value"))),
        }
    }

    fn columns(&self, name: &str) -> Result<Argument> {
        match self {
            Argument::Columns(_) | Argument::All => Ok(self.clone()),
            _ => Err(invalid(format!("argument to option \"{name}\" must be a list of column names"))),
        }
    }

    /// Returns for each column whether the argument names it. The exact spelling wins over another case.
    pub(super) fn selects(&self, columns: &[Column]) -> Result<Vec<bool>> {
        let mut selected = vec![*self == Argument::All; columns.len()];
        let Argument::Columns(names) = self else { return Ok(selected) };
        for name in names {
            let exact = columns.iter().position(|column| column.name == *name);
            let index =
                exact.or_else(|| columns.iter().position(|column| column.name.eq_ignore_ascii_case(name)));
            let missing =
                || Error::new(code::UNDEFINED_COLUMN, format!("column \"{name}\" is not referenced by COPY"));
            selected[index.ok_or_else(missing)?] = true;
        }
        Ok(selected)
    }
}

fn syntax(message: String) -> Error {
    Error::new(code::SYNTAX_ERROR, message)
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(code::INVALID_PARAMETER_VALUE, message)
}

fn unsupported(message: impl Into<String>) -> Error {
    Error::new(code::FEATURE_NOT_SUPPORTED, message)
}
