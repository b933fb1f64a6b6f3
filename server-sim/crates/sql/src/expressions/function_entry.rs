//! The definition of a scalar function: its names, types, documentation and implementation.

use crate::values::{Types, Value};
use hstream_query::engine::Release;
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::fmt;
use std::sync::Arc;

/// A value, or an error message.
pub(crate) type Outcome<'a> = Result<Value<'a>, Fault>;

/// Maximum size of a string or JSON result.
pub(crate) const MAX_BYTES: usize = 4 << 20;
pub(crate) const TOO_LONG: &str = "the result is too long";

/// An implementation whose pattern, format, unit or zone is already compiled.
pub(crate) type Kernel = Arc<dyn for<'a> Fn(&[Value<'a>]) -> Outcome<'a> + Send + Sync>;

type Run = for<'a> fn(&[Value<'a>]) -> Outcome<'a>;
type Compile = fn(&[Value<'_>]) -> Result<Kernel, Fault>;

/// A scalar SQL function.
pub(crate) struct Function {
    pub(crate) name: &'static str,
    pub(crate) aliases: &'static [&'static str],
    /// The accepted types of each argument. The last entry also applies to further arguments.
    pub(crate) parameters: &'static [Types],
    /// Minimum and maximum number of arguments.
    pub(crate) arguments: (usize, usize),
    pub(crate) returns: Types,
    /// Whether the function is called with NULL arguments. Otherwise any NULL argument makes the result NULL.
    pub(crate) takes_null: bool,
    /// Whether equal arguments can give different results.
    pub(crate) is_volatile: bool,
    /// Whether it replaces a function of the same name, whose wrong results stored queries keep.
    pub(crate) is_revised: bool,
    /// The first release that has the function.
    pub(crate) since: Release,
    pub(crate) body: Body,
    pub(crate) reference: Reference,
}

/// The implementation of a function.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Body {
    Plain(Run),
    /// Compiles the arguments with these indexes, and reads no others. It runs once per query if they are constants.
    Compiled(&'static [usize], Compile),
    /// The function stands for other operations.
    Expands(Expansion),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Expansion {
    Coalesce,
    If,
    Try,
    Remainder,
    Now,
    CurrentDate,
    CurrentTime,
}

/// The documentation of a function.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reference {
    /// The arguments, such as `x [, digits]`.
    pub(crate) arguments: &'static str,
    pub(crate) description: &'static str,
    /// An expression and its result as JSON.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test generates the reference page"))]
    pub(crate) example: (&'static str, &'static str),
}

impl Function {
    pub(crate) const fn new(
        name: &'static str,
        parameters: &'static [Types],
        returns: Types,
        run: Run,
    ) -> Function {
        Function::with_body(name, parameters, returns, Body::Plain(run))
    }

    pub(crate) const fn compiling(
        name: &'static str,
        parameters: &'static [Types],
        returns: Types,
        compiled: &'static [usize],
        compile: Compile,
    ) -> Function {
        Function::with_body(name, parameters, returns, Body::Compiled(compiled, compile))
    }

    pub(crate) const fn expanding(
        name: &'static str,
        parameters: &'static [Types],
        to: Expansion,
    ) -> Function {
        Function::with_body(name, parameters, Types::ANY, Body::Expands(to))
    }

    const fn with_body(
        name: &'static str,
        parameters: &'static [Types],
        returns: Types,
        body: Body,
    ) -> Function {
        Function {
            name,
            aliases: &[],
            parameters,
            arguments: (parameters.len(), parameters.len()),
            returns,
            takes_null: false,
            is_volatile: false,
            is_revised: false,
            since: Release::BASE,
            body,
            reference: Reference { arguments: "", description: "", example: ("", "") },
        }
    }

    pub(crate) const fn alias(self, aliases: &'static [&'static str]) -> Function {
        Function { aliases, ..self }
    }

    /// Makes the last `count` arguments optional.
    pub(crate) const fn optional(self, count: usize) -> Function {
        Function { arguments: (self.arguments.0 - count, self.arguments.1), ..self }
    }

    /// Lets the last argument repeat.
    pub(crate) const fn variadic(self) -> Function {
        Function { arguments: (self.arguments.0, usize::MAX), ..self }
    }

    pub(crate) const fn accepting_null(self) -> Function {
        Function { takes_null: true, ..self }
    }

    pub(crate) const fn volatile(self) -> Function {
        Function { is_volatile: true, ..self }
    }

    pub(crate) const fn revised(self) -> Function {
        Function { is_revised: true, ..self }
    }

    /// Records the release that adds the function. No continuous query can call it while a node runs an earlier one.
    pub(crate) const fn since(self, major: u32, minor: u32) -> Function {
        Function { since: Release::new(major, minor), ..self }
    }

    pub(crate) const fn doc(self, arguments: &'static str, description: &'static str) -> Function {
        Function { reference: Reference { arguments, description, ..self.reference }, ..self }
    }

    pub(crate) const fn example(self, call: &'static str, result: &'static str) -> Function {
        Function { reference: Reference { example: (call, result), ..self.reference }, ..self }
    }

    /// Checks the number of arguments of a call that was written with `name`.
    pub(crate) fn check_count(&self, name: &str, found: usize) -> Result<(), Fault> {
        let (min, max) = self.arguments;
        let (takes, last) = match max {
            _ if (min..=max).contains(&found) => return Ok(()),
            usize::MAX => (format!("at least {min}"), min),
            _ if min == max => (min.to_string(), min),
            _ => (format!("{min} to {max}"), max),
        };
        let plural = if last == 1 { "" } else { "s" };
        Err(SqlState::UndefinedFunction.fault(format!("{name} takes {takes} argument{plural}, not {found}")))
    }

    /// Calls the function with a valid number of arguments.
    pub(crate) fn run<'a>(&self, arguments: &[Value<'a>]) -> Outcome<'a> {
        match self.body {
            Body::Plain(run) => run(arguments),
            Body::Compiled(_, compile) => compile(arguments)?(arguments),
            Body::Expands(_) => Err("the call was not expanded".into()),
        }
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl fmt::Debug for Function {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// A function with the kernel for the constant arguments of one call.
#[derive(Clone)]
pub(crate) struct Compiled {
    pub(crate) function: &'static Function,
    pub(crate) kernel: Kernel,
}

impl PartialEq for Compiled {
    /// The call still has the arguments from which the kernel was compiled.
    fn eq(&self, other: &Self) -> bool {
        self.function == other.function
    }
}

impl fmt::Debug for Compiled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.function.fmt(f)
    }
}
