//! The definition of a scalar function, and the type checks for its arguments.

use crate::value::Value;
use std::hash::{Hash, Hasher};

/// A value, or an error message.
pub(crate) type Outcome<'a> = Result<Value<'a>, String>;

/// Maximum size of a string or JSON result.
pub(crate) const MAX_BYTES: usize = 4 << 20;
pub(crate) const TOO_LONG: &str = "the result is too long";

/// A scalar SQL function.
#[derive(Debug)]
pub(crate) struct Function {
    pub(crate) name: &'static str,
    /// Minimum and maximum number of arguments.
    pub(crate) arguments: (usize, usize),
    /// Whether the function is called with NULL arguments. Otherwise any NULL argument makes the result NULL.
    pub(crate) takes_null: bool,
    pub(crate) run: for<'a> fn(&[Value<'a>]) -> Outcome<'a>,
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl Function {
    pub(super) const fn new(
        name: &'static str,
        (fewest, most): (usize, usize),
        run: for<'a> fn(&[Value<'a>]) -> Outcome<'a>,
    ) -> Function {
        Function { name, arguments: (fewest, most), takes_null: false, run }
    }

    pub(super) const fn accepting_null(self) -> Function {
        Function { takes_null: true, ..self }
    }
}

pub(super) fn text<'v>(value: &'v Value<'_>) -> Result<&'v str, String> {
    match value {
        Value::Text(text) => Ok(text),
        other => Err(other.type_error("a STRING")),
    }
}

pub(crate) fn number(value: &Value<'_>) -> Result<f64, String> {
    match value {
        Value::Integer(value) => Ok(*value as f64),
        Value::Float(value) => Ok(*value),
        other => Err(other.type_error("a number")),
    }
}

pub(super) fn whole_number(value: &Value<'_>) -> Result<i64, String> {
    value.as_integer().ok_or_else(|| value.type_error("an INTEGER"))
}
