//! Gives a string literal of a PostgreSQL session the value that a parameter with the same text has.
//!
//! A definition is stored without its session, so it refuses a literal that would then have another value.

use super::array_literal::array_text;
use super::coercion::read_literal;
use super::scope::Binder;
use super::session_values::real;
use crate::expressions::functions::POSTGRES_TEXT;
use crate::values::Value;
use crate::values::declared::{ColumnType, Scalar};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_input;
use std::borrow::Cow;

impl Binder<'_> {
    /// In a PostgreSQL session, converts a literal to the text that casts read.
    pub(super) fn literal_text<'t>(
        &self,
        at: usize,
        to: ColumnType,
        text: &'t str,
    ) -> Result<Cow<'t, str>, SqlError> {
        if !self.rules.session.literals {
            return Ok(text.into());
        }
        let plain = match to.levels {
            0 => self.scalar_text(to.scalar, text),
            _ => array_text(self, to, text).map(|array| array.map_or(text.into(), Cow::Owned)),
        };
        let plain = plain.map_err(|why| self.bind_error(at, why))?;
        let read = |text| read_literal(to.unlimited(), text).ok();
        if self.is_definition && read(&plain).is_some_and(|value| Some(value) != read(text)) {
            let advice = match to.scalar {
                Scalar::Json => "write long numbers as strings, and an array with ARRAY[…]".to_owned(),
                _ => format!("write '{plain:.200}'"),
            };
            self.refuse_in_definition(at, "this form of a literal", &advice)?;
        }
        Ok(plain)
    }

    /// Fails if a session defines a view, a query or a default.
    pub(super) fn refuse_in_definition(&self, at: usize, what: &str, advice: &str) -> Result<(), SqlError> {
        if !(self.rules.session.checks_meaning && self.is_definition) {
            return Ok(());
        }
        let message = SqlState::Unsupported.fault(format!(
            "{what} is not supported in a definition, where it has another meaning: {advice}"
        ));
        Err(self.bind_error(at, message))
    }

    /// Converts a literal other than an array, or an element of one.
    pub(super) fn scalar_text<'t>(&self, to: Scalar, text: &'t str) -> Result<Cow<'t, str>, Fault> {
        let owned = |value: Value<'_>| Cow::Owned(value.to_text().into_owned());
        match to {
            Scalar::Date | Scalar::Time | Scalar::Timestamp | Scalar::TimestampTz => self.time_text(to, text),
            Scalar::Bytes if !text.starts_with("\\x") || text.contains(char::is_whitespace) => {
                let bytes = pg_input::bytea(text).ok_or_else(|| Value::text(text).type_error("a BYTEA"))?;
                POSTGRES_TEXT.run(&[Value::Bytes(bytes.into()), Value::Boolean(false)]).map(owned)
            }
            Scalar::Real => real(&Value::text(text)).map(owned),
            Scalar::Json => pg_input::json(text),
            _ => Ok(text.into()),
        }
    }
}
