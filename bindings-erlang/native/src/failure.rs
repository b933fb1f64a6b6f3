//! The failures of handler calls, as the core sees them.

use hstreamdb::{
    Failure, FailureAction, FailureReason, RunOptions,
    bindings::{InvalidRecord, handlers},
};
use rustler::{Decoder, NifResult, NifUnitEnum, Term};
use std::{error::Error as StdError, fmt, time::Duration};

/// The way in which a handler call failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, NifUnitEnum)]
pub enum Cause {
    /// The handler returned an error, raised an exception or timed out.
    Failed,
    /// The codec refused the record.
    Invalid,
    /// The handler failed together with a process that it had linked to.
    Linked,
    /// The only worker was killed, with no time left for a retry.
    Killed,
    /// The call crashed, and the consumer continues.
    Crashed,
    /// The call crashed, and the consumer's process exits.
    Exiting,
    /// The process is ending for another reason.
    Stopped,
}

/// The result of the option `on_failure`: the name of an action, `{nack, Ms}` or `{retry, Ms}`.
pub struct Chosen(pub FailureAction);

impl<'a> Decoder<'a> for Chosen {
    fn decode(term: Term<'a>) -> NifResult<Self> {
        let action = match term.decode::<(Term<'a>, u64)>() {
            Ok((tag, ms)) => match tag.atom_to_string()?.as_str() {
                "retry" => Some(FailureAction::Retry(Duration::from_millis(ms))),
                "nack" => Some(FailureAction::Nack(Some(Duration::from_millis(ms)))),
                _ => None,
            },
            Err(_) => FailureAction::from_name(&term.atom_to_string()?),
        };
        action.map(Chosen).ok_or(rustler::Error::BadArg)
    }
}

#[derive(Debug)]
pub struct HandlerError {
    pub cause: Cause,
    pub text: String,
    pub chosen: FailureAction,
    /// Whether a process logs the failure, so that the core must not.
    pub is_logged: bool,
}

impl HandlerError {
    pub fn boxed(self) -> Box<dyn StdError + Send + Sync> {
        if self.cause == Cause::Invalid { InvalidRecord::new(self).into() } else { self.into() }
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl StdError for HandlerError {}

/// What the exit of a process means to a run: its records do not wait for the ack timeout, and a crash acknowledges
/// them only if `on_failure` says so.
#[derive(Clone, Copy)]
pub struct ProcessRules {
    retries: u32,
    on_error: FailureAction,
}

impl ProcessRules {
    pub fn of(options: &RunOptions) -> Self {
        let on_error = options.last_action(FailureReason::Error);
        ProcessRules { retries: handlers::retries(options), on_error }
    }

    pub fn action(self, cause: Cause, chosen: FailureAction, tries: u32) -> FailureAction {
        use FailureAction::{Acknowledge, Default, Nack, Skip};
        match (cause, self.on_error) {
            _ if chosen != Default => chosen,
            (Cause::Stopped, _) => Skip,
            (Cause::Exiting, _) | (Cause::Killed, Skip) => Nack(None),
            _ if tries <= self.retries => Default,
            (Cause::Linked, Skip) | (Cause::Crashed, Skip | Acknowledge) => Nack(None),
            _ => Default,
        }
    }

    pub fn apply_to(self, options: RunOptions) -> RunOptions {
        options
            .on_failure(move |failure: &Failure| match failure.downcast_ref::<HandlerError>() {
                Some(error) => self.action(error.cause, error.chosen, failure.tries()),
                None => FailureAction::Default,
            })
            .report_failures(|failure, action| {
                if !failure.downcast_ref::<HandlerError>().is_some_and(|error| error.is_logged) {
                    failure.log(action);
                }
            })
    }
}
