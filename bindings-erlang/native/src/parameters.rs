//! Converts terms to the parameters of a query.

use crate::{
    elixir::{self, Content},
    scalars::{integer_of, refuse, struct_of, tuple_of},
    value::value_from,
};
use hstreamdb::{
    Error, ErrorKind, Parameters, SqlValue,
    bindings::{Converted, MAX_PARAMETER_DEPTH, Value, named_parameters, positional_parameters},
};
use rustler::{MapIterator, Term, TermType};

/// Converted values that the core has not validated yet.
pub enum Given {
    Positional(Vec<Converted>),
    Named(Vec<(String, Converted)>),
    Neither,
}

impl Given {
    /// Converts a list of positional values, or a map of named values.
    pub fn of(term: Term<'_>) -> Self {
        if let Some(fields) = MapIterator::new(term) {
            return Given::Named(fields.map(|(key, value)| field_of(key, value, 0)).collect());
        }
        term.decode().map_or(Given::Neither, |values: Vec<Term<'_>>| {
            Given::Positional(values.into_iter().map(|value| convert(value, 0)).collect())
        })
    }

    /// Validates and encodes the values. Call it on the runtime: deep nesting could overflow a scheduler's stack.
    ///
    /// # Errors
    /// `InvalidArgument`, which names a value that has no SQL type.
    pub fn encode(self) -> Result<Parameters, Error> {
        match self {
            Given::Positional(values) => positional_parameters(values),
            Given::Named(values) => named_parameters(values),
            Given::Neither => Err(Error::new(ErrorKind::InvalidArgument, "query")
                .with_message("the parameters must be a list or a map; write [Value] for one value")),
        }
    }
}

fn field_of(key: Term<'_>, value: Term<'_>, depth: usize) -> (String, Converted) {
    match key.decode().or_else(|_| key.atom_to_string()) {
        Ok(name) => (name, convert(value, depth)),
        Err(_) => (format!("{key:?}"), refuse("the key is neither an atom nor a UTF-8 binary")),
    }
}

fn convert(term: Term<'_>, depth: usize) -> Converted {
    match term.get_type() {
        TermType::List | TermType::Map if depth >= MAX_PARAMETER_DEPTH => {
            refuse(format!("lists and maps are nested deeper than {MAX_PARAMETER_DEPTH}"))
        }
        TermType::List => match term.decode::<Vec<Term<'_>>>() {
            Ok(items) => array_of(items.into_iter(), depth + 1),
            Err(_) => refuse("the list is improper"),
        },
        TermType::Map => match elixir::content(term) {
            Some(Ok(Content::Text(scalar, text))) => struct_of(scalar, &text),
            Some(Ok(Content::Items(members))) => array_of(members.map(|(member, _)| member), depth + 1),
            Some(Err(reason)) => refuse(reason),
            None => object_of(term, depth + 1),
        },
        _ => scalar_of(term),
    }
}

/// Converts a term that is neither a list nor a map.
pub fn scalar_of(term: Term<'_>) -> Converted {
    match term.get_type() {
        TermType::Tuple => tuple_of(term),
        TermType::Integer => integer_of(term),
        _ => match value_from(term) {
            Ok(Value::Null) => Ok(SqlValue::Null),
            Ok(Value::Bool(truth)) => Ok(truth.into()),
            Ok(Value::Number(number)) => Ok(number.into()),
            Ok(Value::Text(text)) => Ok(text.into()),
            Ok(_) => refuse("the binary is not UTF-8; write {bytes, Binary} for a BYTEA"),
            Err(error) => refuse(error.message()),
        },
    }
}

// This function and the next use loops, because iterator adapters take more of the scheduler's small stack.
fn array_of<'a>(items: impl Iterator<Item = Term<'a>>, depth: usize) -> Converted {
    let mut values = Vec::new();
    for item in items {
        values.push(convert(item, depth).map_err(|(path, reason)| (path.in_item(values.len()), reason))?);
    }
    Ok(SqlValue::Array(values))
}

fn object_of(map: Term<'_>, depth: usize) -> Converted {
    let mut fields = Vec::new();
    for (key, value) in MapIterator::new(map).into_iter().flatten() {
        let (name, value) = field_of(key, value, depth);
        let value = value.map_err(|(path, reason)| (path.in_field(&name), reason))?;
        fields.push((name, value));
    }
    Ok(SqlValue::Object(fields))
}
