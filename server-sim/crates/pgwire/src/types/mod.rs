//! The text and binary forms of values, in both directions.

mod array;
pub(crate) mod buffer;
mod bytea;
mod datetime;
mod datetime_input;
mod input;
mod interval;
mod json;
mod number;
mod output;
mod row;
mod style;
#[cfg(test)]
pub(crate) mod tests;

pub use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
pub use input::Decoder;
pub(crate) use input::{excerpt, utf8};
pub use row::RowEncoder;
pub use style::{DateForm, DateOrder, IntervalStyle, Style};

use crate::error::{Error, Result, code};

/// The form of a value on the wire.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Format {
    #[default]
    Text,
    Binary,
}

impl Format {
    pub fn of_code(format: i16) -> Result<Format> {
        match format {
            0 => Ok(Format::Text),
            1 => Ok(Format::Binary),
            _ => Err(Error::new(code::INVALID_PARAMETER_VALUE, format!("unsupported format code: {format}"))),
        }
    }

    pub fn code(self) -> i16 {
        self as i16
    }

    /// The format of one column or parameter. An empty list means text, and a single format applies to all.
    pub fn at(formats: &[Format], index: usize) -> Format {
        formats.get(index).or(formats.first()).copied().unwrap_or_default()
    }
}
