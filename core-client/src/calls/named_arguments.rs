//! The named arguments of one management call.

use super::argument::{Argument, Name};
use crate::{
    error::{Error, ErrorKind, Result},
    options::snake_case,
    value::Value,
};

/// The arguments that have not been taken yet. Names may be in snake case or camel case.
pub(super) struct NamedArguments {
    call: &'static str,
    values: Vec<(String, Value)>,
}

impl NamedArguments {
    pub fn new(call: &'static str, arguments: impl IntoIterator<Item = (String, Value)>) -> Self {
        // Null selects the default.
        let given = |(_, value): &(String, Value)| !matches!(value, Value::Null);
        NamedArguments { call, values: arguments.into_iter().filter(given).collect() }
    }

    /// Removes an argument and returns its value, or its default if it was omitted.
    ///
    /// # Errors
    /// `InvalidArgument` if a required argument is missing or the value has the wrong kind.
    pub fn take<T: Argument>(&mut self, argument: &'static str, default: Option<T>) -> Result<T> {
        let name = Name { call: self.call, argument };
        match self.values.iter().position(|(given, _)| snake_case(given) == argument) {
            Some(index) => T::from_value(self.values.swap_remove(index).1, name),
            None => default.or_else(T::absent).ok_or_else(|| name.refuse("it is missing")),
        }
    }

    /// Checks that all arguments have been taken.
    ///
    /// # Errors
    /// `InvalidArgument` if an argument remains that the call does not accept.
    pub fn end(self) -> Result<()> {
        let Some((unknown, _)) = self.values.first() else { return Ok(()) };
        let shown: String = unknown.chars().take(80).collect();
        Err(Error::new(ErrorKind::InvalidArgument, "call")
            .with_resource(self.call)
            .with_message(format!("it takes no argument {shown:?}")))
    }
}
