//! Scalar functions. No function returns a result that is far larger than its arguments.
//!
//! Differences from the upstream server:
//!
//! - `TAKEEND`, `DROP` and `DROPEND` do what their names say. Upstream, they behave like `TAKE`.
//! - `7` and `7.0` are both integers, also for `IS_INT` and `IS_FLOAT`.
//! - A missing field or array element is NULL instead of an error.

mod arrays;
pub(crate) mod cast;
mod function;
mod numbers;
mod operators;
#[cfg(test)]
mod reference;
mod strings;

pub(crate) use function::{Function, MAX_BYTES, Outcome, TOO_LONG, number};
pub(crate) use operators::{
    ARRAY, BETWEEN, BETWEEN_SYMMETRIC, FIELD, FIELD_TEXT, IN, ITEM, PATH, PATH_TEXT, SLICE,
};

/// Every function that can be called by name.
pub(crate) fn all() -> impl Iterator<Item = &'static Function> {
    [numbers::FUNCTIONS, strings::FUNCTIONS, arrays::FUNCTIONS].into_iter().flatten()
}

/// Looks up a function by name, ignoring case.
pub(crate) fn named(name: &str) -> Option<&'static Function> {
    let name = match name.to_ascii_uppercase().as_str() {
        "ARRAY_CONTAINS" => "ARRAY_CONTAIN".to_owned(),
        name => name.to_owned(),
    };
    all().find(|function| function.name == name)
}

#[cfg(test)]
mod tests;
