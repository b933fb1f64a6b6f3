//! The arguments of one call, as they were given by name.

use super::argument::{Argument, Name};
use crate::{
    error::{Error, ErrorKind, Result},
    options::snake_case,
    value::Value,
};

/// Names may be in snake case and in camel case, as those of options.
pub(super) struct NamedArguments {
    call: &'static str,
    values: Vec<(String, Value)>,
}

impl NamedArguments {
    pub fn new(call: &'static str, arguments: impl IntoIterator<Item = (String, Value)>) -> Self {
        // What languages call nothing stands for the default.
        let given = |(_, value): &(String, Value)| !matches!(value, Value::Null);
        NamedArguments { call, values: arguments.into_iter().filter(given).collect() }
    }

    /// The value of an argument, or what it is when it was left out.
    ///
    /// # Errors
    /// `InvalidArgument` when it is missing or of another kind.
    pub fn take<T: Argument>(&mut self, argument: &'static str, default: Option<T>) -> Result<T> {
        let name = Name { call: self.call, argument };
        match self.values.iter().position(|(given, _)| snake_case(given) == argument) {
            Some(place) => T::from_value(self.values.swap_remove(place).1, name),
            None => default.or_else(T::absent).ok_or_else(|| name.refuse("it is missing")),
        }
    }

    /// # Errors
    /// `InvalidArgument` when something is left that the call does not take.
    pub fn end(self) -> Result<()> {
        let Some((unknown, _)) = self.values.first() else { return Ok(()) };
        let shown: String = unknown.chars().take(80).collect();
        Err(Error::new(ErrorKind::InvalidArgument, "call")
            .with_resource(self.call)
            .with_message(format!("it takes no argument {shown:?}")))
    }
}
