//! The table of scalar functions. It drives name lookup, type checks, `SHOW FUNCTIONS` and the reference page.

mod arguments;
mod arrays;
mod calendar;
mod conditionals;
mod corrections;
mod encodings;
mod json;
pub(crate) mod jsonb;
mod like;
mod navigation;
mod number_format;
mod numbers;
mod operators;
mod parameters;
mod postgres_text;
mod printf;
mod regexps;
pub(crate) mod revised;
pub(crate) mod strict;
mod strings;
#[cfg(test)]
mod tests;
mod time_conversions;
mod time_format;
pub(crate) mod time_input;
mod time_template;
mod times;
mod trigonometry;
pub(crate) mod tuples;
mod type_checks;
mod urls;
pub(crate) mod zoned;

pub(crate) use crate::expressions::cast;
pub(crate) use crate::expressions::function_entry::{Function, MAX_BYTES};
pub(crate) use arguments::{array as bounded_array, number};
pub(crate) use corrections::{
    CORRECTED, DATE_BYTES, INTERVAL_KEY, LITERAL_AS_JSON, LONG_TEXT_AS_TIME, TEXT_AS_TIME, iso_timestamp,
};
pub(crate) use json::{FIELD_OR_PATH, FIELD_OR_PATH_TEXT};
pub(crate) use like::{ILIKE, LIKE, SIMILAR_TO};
pub(crate) use navigation::is_path;
pub(crate) use operators::{
    ARRAY, BETWEEN, BETWEEN_SYMMETRIC, BIT_AND, BIT_NOT, BIT_OR, CONCAT_OPERATOR, DECLARED_PARTS, EQUALS_ANY,
    FIELD, FIELD_TEXT, HAS_KEY, IN, IS_DISTINCT_FROM, IS_FALSE, IS_TRUE, ITEM, JSON_CONCAT,
    JSON_CONCAT_LITERAL, JSON_CONTAINS, LITERAL_CONCAT_JSON, NEGATE, PATH, PATH_TEXT, SHIFT_LEFT,
    SHIFT_RIGHT, SLICE, SLICE_EXCLUSIVE, UNQUALIFIED,
};
pub(crate) use parameters::{DIGITS_AS_DECIMAL, PARAMETER_FOR, decimal_of_digits, has_many_digits};
pub(crate) use postgres_text::POSTGRES_TEXT;
pub(crate) use regexps::{REGEX_IMATCH, REGEX_MATCH, SUBSTRING_MATCH};
pub(crate) use time_conversions::AT_TIME_ZONE;

use crate::expressions::aggregates;
use crate::expressions::function_entry::{Body, Expansion};
use crate::expressions::{Arithmetic, Expression, MAX_LEVELS, Operation};
use crate::values::Type;
use hstream_query::engine::{FunctionInfo, Release};
use hstreamdb_proto::sql_error::Fault;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The functions that can be called by name, by section of the reference.
static SECTIONS: [(&str, &[Function]); 12] = [
    ("Conditionals", conditionals::FUNCTIONS),
    ("Numbers", numbers::FUNCTIONS),
    ("Trigonometry", trigonometry::FUNCTIONS),
    ("Strings", strings::FUNCTIONS),
    ("Regular expressions", regexps::FUNCTIONS),
    ("Hashes and encodings", encodings::FUNCTIONS),
    ("URLs", urls::FUNCTIONS),
    ("Dates and times", times::FUNCTIONS),
    ("Time conversions", time_conversions::FUNCTIONS),
    ("JSON", json::FUNCTIONS),
    ("Arrays", arrays::FUNCTIONS),
    ("Type checks", type_checks::FUNCTIONS),
];

static BY_NAME: LazyLock<BTreeMap<&str, &Function>> = LazyLock::new(|| {
    let functions = SECTIONS.iter().flat_map(|(_, functions)| *functions);
    functions.flat_map(|function| names_of(function).map(move |name| (name, function))).collect()
});

fn names_of(function: &Function) -> impl Iterator<Item = &'static str> {
    std::iter::once(function.name).chain(function.aliases.iter().copied())
}

/// The names and aliases of all scalar functions.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    BY_NAME.keys().copied()
}

/// Returns the canonical name and the first release of a scalar function or an aggregate whose name is in upper case.
pub(crate) fn release_of(name: &str) -> Option<(&'static str, Release)> {
    let aggregate = || aggregates::REFERENCE.iter().find(|entry| entry.names.contains(&name));
    let scalar = BY_NAME.get(name).map(|function| (function.name, function.since));
    scalar.or_else(|| aggregate().map(|entry| (entry.names[0], entry.since)))
}

/// Builds the call of a function whose name is in upper case. Returns `None` if there is no such function.
pub(crate) fn build(name: &str, mut arguments: Vec<Expression>) -> Option<Result<Expression, Fault>> {
    let function = *BY_NAME.get(name)?;
    let now = || Expression::call(Operation::Now, Vec::new());
    let part_of_now = |kind| Expression::call(Operation::Cast(cast::Target::to(kind)), vec![now()?]);
    // The first argument of these functions defaults to the current time.
    match (function.name, arguments.len()) {
        ("AGE", 1) => arguments.insert(0, part_of_now(Type::Date)?),
        ("UNIX_TIMESTAMP", 0) => arguments.push(now()?),
        _ => {}
    }
    if let Err(why) = function.check_count(name, arguments.len()) {
        return Some(Err(why));
    }
    let call = match function.body {
        Body::Expands(Expansion::Coalesce) => Expression::call(Operation::Coalesce, arguments),
        Body::Expands(Expansion::If) => Expression::call(Operation::Case, arguments),
        Body::Expands(Expansion::Try) => Expression::call(Operation::OrNull, arguments),
        Body::Expands(Expansion::Remainder) => {
            Expression::call(Operation::Arithmetic(Arithmetic::Remainder), arguments)
        }
        Body::Expands(Expansion::Now) => now(),
        Body::Expands(Expansion::CurrentDate) => part_of_now(Type::Date),
        Body::Expands(Expansion::CurrentTime) => part_of_now(Type::Time),
        Body::Plain(_) | Body::Compiled(..) => Expression::call(Operation::Function(function), arguments),
    };
    Some(call.ok_or_else(|| format!("this expression is nested deeper than {MAX_LEVELS} levels").into()))
}

/// Describes every scalar function and aggregate, in the order of their names.
pub(crate) fn infos() -> Vec<FunctionInfo> {
    let info = |name: &str, category: &str, signature: String, description: &str| {
        let mut info = FunctionInfo::default();
        (info.name, info.category) = (name.to_owned(), category.to_owned());
        (info.signature, info.description) = (signature, description.to_owned());
        info
    };
    let mut infos = Vec::new();
    for (category, functions) in SECTIONS {
        for function @ Function { reference, .. } in functions {
            let signature = |name| format!("{name}({})", reference.arguments);
            infos.extend(
                names_of(function).map(|name| info(name, category, signature(name), reference.description)),
            );
        }
    }
    for entry in aggregates::REFERENCE {
        let signature = |name| entry.signature.replacen(entry.names[0], name, 1);
        infos.extend(
            entry.names.iter().map(|name| info(name, "Aggregates", signature(name), entry.description)),
        );
    }
    infos.sort_by(|left, right| left.name.cmp(&right.name));
    infos
}
