//! Checks that every management call has the same request, result and error in each language as in Rust.
//!
//! Requests go to a [`SampleServer`], which implements every rpc and fills in every field. Arguments, responses and expected
//! results are derived from the core's table and the upstream descriptors, so a new call is tested as soon as it is in the table.

mod arguments;
mod sample_server;

use crate::{
    adapter::{Adapter, AdapterCommand, Answer, Failure, managing},
    expect,
};
use anyhow::{Result, bail, ensure};
use hstreamdb::bindings::{CallSpec, Shape, call_table};
use sample_server::{SampleServer, Sent};
use serde_json::{Map, Value, json};

/// Name of the case.
pub const NAME: &str = "every call asks and answers as in Rust";

/// The variants in which each call is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// With all arguments.
    Whole,
    /// With only the required arguments, to test the defaults.
    Shortest,
    /// With all arguments, and the server rejects the call.
    Refused,
}

/// Compares a language with Rust, or Rust itself with the table.
///
/// # Errors
/// Lists every difference.
pub async fn run(command: &AdapterCommand, rust: &AdapterCommand) -> Result<()> {
    let server = SampleServer::start().await?;
    let mut rust = Caller::start(rust, &server).await?;
    let mut other = Caller::start(command, &server).await?;
    let mut differences = Vec::new();
    for call in call_table() {
        for form in [Form::Whole, Form::Shortest, Form::Refused] {
            server.refuse(form == Form::Refused);
            let arguments = arguments::of(call, form != Form::Shortest, &server.address())?;
            let expected = rust.call(call, &arguments).await?;
            let found = if command.language == "rust" {
                check(call, form, &expected.answer)
            } else {
                match compare(&other.call(call, &arguments).await?, &expected) {
                    Err(_) => {
                        // Retry once, because on a busy machine clients repeat slow requests.
                        let found = other.call(call, &arguments).await?;
                        let again = rust.call(call, &arguments).await?;
                        compare(
                            &found.without_changes(&expected, &again),
                            &again.without_changes(&expected, &again),
                        )
                    }
                    same => same,
                }
            };
            if let Err(error) = found {
                differences.push(format!("{} {form:?}: {error:#}", call.name));
            }
        }
    }
    server.refuse(false);
    rust.adapter.done(&json!({ "do": "close" })).await?;
    other.adapter.done(&json!({ "do": "close" })).await?;
    ensure!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
    Ok(())
}

/// The adapter of a language under comparison.
struct Caller<'a> {
    adapter: Adapter,
    server: &'a SampleServer,
}

/// The requests and the result of a call.
#[derive(Clone)]
struct Outcome {
    sent: Vec<Sent>,
    answer: Answer,
}

impl Outcome {
    /// Removes what differs between two calls from Rust itself, which caches lookups and generates ids.
    fn without_changes(&self, first: &Outcome, second: &Outcome) -> Outcome {
        let is_steady = |rpc: &str| {
            let of = |outcome: &Outcome| -> Vec<Sent> {
                outcome.sent.iter().filter(|sent| sent.0 == rpc).cloned().collect()
            };
            of(first) == of(second)
        };
        let sent = self.sent.iter().filter(|sent| is_steady(&sent.0)).cloned().collect();
        let answer = match &self.answer {
            Ok(_) if compare_answers(&second.answer, &first.answer).is_err() => Ok(Map::new()),
            answer => answer.clone(),
        };
        Outcome { sent, answer }
    }
}

impl<'a> Caller<'a> {
    async fn start(command: &AdapterCommand, server: &'a SampleServer) -> Result<Self> {
        let mut adapter = Adapter::start(command)?;
        adapter.done(&json!({ "do": "connect", "url": format!("hstream://{}", server.address()) })).await?;
        Ok(Caller { adapter, server })
    }

    async fn call(&mut self, call: &CallSpec, arguments: &Value) -> Result<Outcome> {
        self.server.take_sent();
        let answer = self.adapter.call(&managing(call.name, arguments)).await?;
        Ok(Outcome { sent: self.server.take_sent(), answer })
    }
}

/// Checks that Rust's result is complete. Otherwise comparing with it proves nothing.
fn check(call: &CallSpec, form: Form, answer: &Answer) -> Result<()> {
    match answer {
        Err(failure) if form == Form::Refused => {
            ensure!(failure.code.is_some(), "it failed with {failure:?}");
            Ok(())
        }
        Err(failure) => bail!("the sample server's answer was not accepted: {failure:?}"),
        Ok(_) if form == Form::Refused => Ok(()),
        Ok(answer) => {
            let answer = answer.get("answer").unwrap_or(&Value::Null);
            let is_empty = match answer {
                Value::Null => true,
                Value::Array(values) => values.is_empty(),
                Value::Object(members) => members.is_empty(),
                _ => false,
            };
            ensure!(matches!(call.answer, Shape::Nothing) == is_empty, "the answer is {answer}");
            Ok(())
        }
    }
}

fn compare(found: &Outcome, expected: &Outcome) -> Result<()> {
    let listed = |sent: &[Sent]| -> Vec<String> {
        sent.iter().map(|(rpc, request, metadata)| format!("{rpc} {request} {metadata:?}")).collect()
    };
    ensure!(
        found.sent == expected.sent,
        "it sent {}, not {}",
        listed(&found.sent).join(", "),
        listed(&expected.sent).join(", ")
    );
    compare_answers(&found.answer, &expected.answer)
}

fn compare_answers(found: &Answer, expected: &Answer) -> Result<()> {
    match (found, expected) {
        (Ok(found), Ok(expected)) => {
            let answer = |ok: &Map<String, Value>| ok.get("answer").cloned().unwrap_or_default();
            let (is_short, found, expected) = (found.contains_key("short"), answer(found), answer(expected));
            ensure!(expect::is_same(&found, &expected, is_short), "the answer is {found}, not {expected}");
        }
        (Err(found), Err(expected)) => {
            let said =
                |failure: &Failure| (failure.kind.clone(), failure.code, failure.may_have_been_applied);
            ensure!(said(found) == said(expected), "it failed with {found:?}, not {expected:?}");
        }
        (found, expected) => bail!("it ended with {found:?}, not {expected:?}"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(sent: &[(&str, u32)], answer: &str) -> Outcome {
        let sent = sent.iter().map(|(rpc, value)| ((*rpc).to_owned(), json!(value), Vec::new()));
        Outcome { sent: sent.collect(), answer: Ok(Map::from_iter([("answer".to_owned(), json!(answer))])) }
    }

    #[test]
    fn only_values_that_vary_between_rust_runs_may_differ() {
        // The client looks up only once, and generates the id of the resource that it creates.
        let first = outcome(&[("Lookup", 1), ("Create", 5), ("Delete", 1)], "id-5");
        let second = outcome(&[("Create", 6), ("Delete", 1)], "id-6");
        let is_same = |other: Outcome| {
            compare(&other.without_changes(&first, &second), &first.without_changes(&first, &second)).is_ok()
        };
        assert!(is_same(outcome(&[("Create", 7), ("Delete", 1)], "id-7")));
        assert!(!is_same(outcome(&[("Create", 7), ("Delete", 2)], "id-7")));
        assert!(!is_same(outcome(&[("Create", 7)], "id-7")));
        assert!(!is_same(outcome(&[("Create", 7), ("Delete", 1), ("Other", 1)], "id-7")));
    }
}
