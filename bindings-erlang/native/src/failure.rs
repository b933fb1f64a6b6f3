//! The failures of handler calls, as the core sees them.

use hstreamdb::{
    Failure, FailureAction, FailureReason, RunOptions,
    bindings::{InvalidRecord, handlers},
};
use rustler::NifUnitEnum;
use std::{error::Error as StdError, fmt};

/// The way in which a handler call failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, NifUnitEnum)]
pub enum Cause {
    /// The handler returned an error.
    Returned,
    /// The handler raised an exception, which the process has logged.
    Raised,
    /// The codec refused the record.
    Invalid,
    /// The handler failed together with a process that it had linked to.
    Linked,
    /// The only worker was killed, with no time left for a retry.
    Killed,
    /// The call crashed, which the process has logged. The consumer continues.
    Crashed,
    /// The call crashed, and the consumer's process exits.
    Exiting,
    /// The process is ending for another reason.
    Stopped,
}

#[derive(Debug)]
pub struct HandlerError {
    pub cause: Cause,
    pub text: String,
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

fn cause_of(failure: &Failure) -> Option<Cause> {
    std::iter::successors(failure.error().source(), |&error| error.source())
        .find_map(|error| error.downcast_ref::<HandlerError>())
        .map(|error| error.cause)
}

/// Adds what the exit of a process means to a run: its records do not wait for the ack timeout, and a crash never
/// acknowledges them.
pub fn with_process_failures(options: RunOptions) -> RunOptions {
    use FailureAction::{Acknowledge, Default, Nack, Skip};
    let (retries, on_error) = (handlers::retries(&options), options.last_action(FailureReason::Error));
    options
        .on_failure(move |failure| match (cause_of(failure), on_error) {
            (Some(Cause::Stopped), _) => Skip,
            (Some(Cause::Exiting), _) | (Some(Cause::Killed), Skip) => Nack(None),
            _ if failure.tries() <= retries => Default,
            (Some(Cause::Linked), Skip) | (Some(Cause::Crashed), Skip | Acknowledge) => Nack(None),
            _ => Default,
        })
        .report_failures(|failure, action| {
            if !matches!(
                cause_of(failure),
                Some(Cause::Raised | Cause::Crashed | Cause::Exiting | Cause::Stopped)
            ) {
                failure.log(action);
            }
        })
}
