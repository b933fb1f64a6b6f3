//! Scalar functions, each for the values of one row. None gives a result that is far larger than its arguments.
//!
//! Where the published server differs: `TAKEEND`, `DROP` and `DROPEND` do what their names say, and not what `TAKE` does; whole numbers
//! are integers whether they were written as `7` or `7.0`, for `IS_INT` and `IS_FLOAT` too; what an object or array lacks is NULL, and no
//! error.

mod arrays;
pub(crate) mod cast;
mod numbers;
mod operators;
mod texts;

pub(crate) use operators::{
    ARRAY, BETWEEN, BETWEEN_SYMMETRIC, FIELD, FIELD_TEXT, IN, ITEM, PATH, PATH_TEXT, SLICE,
};

use crate::value::Value;
use std::hash::{Hash, Hasher};

/// A value, or why the expression failed.
pub(crate) type Outcome<'a> = Result<Value<'a>, String>;

/// Longest text that an operation gives.
pub(crate) const MAX_BYTES: usize = 4 << 20;
pub(crate) const TOO_LONG: &str = "the result is too long";

/// A function of SQL.
#[derive(Debug)]
pub(crate) struct Function {
    pub(crate) name: &'static str,
    /// Fewest and most arguments.
    pub(crate) arguments: (usize, usize),
    /// Whether it looks at NULLs. Others give NULL for each.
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
    const fn new(
        name: &'static str,
        (fewest, most): (usize, usize),
        run: for<'a> fn(&[Value<'a>]) -> Outcome<'a>,
    ) -> Function {
        Function { name, arguments: (fewest, most), takes_null: false, run }
    }

    const fn that_takes_null(self) -> Function {
        Function { takes_null: true, ..self }
    }
}

/// Every function that can be called by name.
pub(crate) fn all() -> impl Iterator<Item = &'static Function> {
    [numbers::FUNCTIONS, texts::FUNCTIONS, arrays::FUNCTIONS].into_iter().flatten()
}

/// The function of a name, in any case.
pub(crate) fn named(name: &str) -> Option<&'static Function> {
    let name = match name.to_ascii_uppercase().as_str() {
        "ARRAY_CONTAINS" => "ARRAY_CONTAIN".to_owned(),
        name => name.to_owned(),
    };
    all().find(|function| function.name == name)
}

fn text<'v>(value: &'v Value<'_>) -> Result<&'v str, String> {
    match value {
        Value::Text(text) => Ok(text),
        other => Err(other.is_no("a STRING")),
    }
}

pub(crate) fn number(value: &Value<'_>) -> Result<f64, String> {
    match value {
        Value::Integer(value) => Ok(*value as f64),
        Value::Float(value) => Ok(*value),
        other => Err(other.is_no("a number")),
    }
}

fn whole_number(value: &Value<'_>) -> Result<i64, String> {
    value.as_integer().ok_or_else(|| value.is_no("an INTEGER"))
}

#[cfg(test)]
mod tests;
