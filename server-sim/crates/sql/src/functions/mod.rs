//! Scalar functions, each for the values of one row. None gives a result that is far larger than its arguments.
//!
//! Where the published server differs: `TAKEEND`, `DROP` and `DROPEND` do what their names say, and not what `TAKE` does; whole numbers
//! are integers whether they were written as `7` or `7.0`, for `IS_INT` and `IS_FLOAT` too; what an object or array lacks is NULL, and no
//! error.

mod arrays;
pub(crate) mod cast;
mod function;
mod numbers;
mod operators;
mod strings;

pub(crate) use function::{Function, MAX_BYTES, Outcome, TOO_LONG, number};
pub(crate) use operators::{
    ARRAY, BETWEEN, BETWEEN_SYMMETRIC, FIELD, FIELD_TEXT, IN, ITEM, PATH, PATH_TEXT, SLICE,
};

/// Every function that can be called by name.
pub(crate) fn all() -> impl Iterator<Item = &'static Function> {
    [numbers::FUNCTIONS, strings::FUNCTIONS, arrays::FUNCTIONS].into_iter().flatten()
}

/// The function of a name, in any case.
pub(crate) fn named(name: &str) -> Option<&'static Function> {
    let name = match name.to_ascii_uppercase().as_str() {
        "ARRAY_CONTAINS" => "ARRAY_CONTAIN".to_owned(),
        name => name.to_owned(),
    };
    all().find(|function| function.name == name)
}

#[cfg(test)]
mod tests;
