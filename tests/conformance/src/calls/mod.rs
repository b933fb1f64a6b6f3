//! Checks that every management call has the same request, result and error in each language as in Rust.
//!
//! Requests go to a [`SampleServer`], which implements every rpc and fills in every field. Arguments, responses and
//! expected results are derived from the core's table and the upstream descriptors, so a new call is tested as soon as
//! it is in the table.

mod arguments;
mod sample_server;

use crate::{
    adapter::{Adapter, AdapterCommand, Answer, Failure, long_timeouts, managing},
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
                compare(&other.call(call, &arguments).await?, &expected)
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
struct Outcome {
    sent: Vec<Sent>,
    answer: Answer,
}

/// Replaces the random ids that clients generate for readers.
fn mask_generated_id(value: &mut Value) {
    let is_random = |digits: &str| digits.len() == 16 && u64::from_str_radix(digits, 16).is_ok();
    match value {
        Value::String(text) if text.strip_prefix("reader-").is_some_and(is_random) => {
            *text = "reader-ID".into()
        }
        Value::Object(fields) => fields.values_mut().for_each(mask_generated_id),
        _ => {}
    }
}

impl<'a> Caller<'a> {
    async fn start(command: &AdapterCommand, server: &'a SampleServer) -> Result<Self> {
        let mut adapter = Adapter::start(command)?;
        let url = format!("hstream://{}", server.address());
        adapter.done(&json!({ "do": "connect", "url": url, "options": long_timeouts() })).await?;
        Ok(Caller { adapter, server })
    }

    async fn call(&mut self, call: &CallSpec, arguments: &Value) -> Result<Outcome> {
        self.server.take_sent();
        let mut answer = self.adapter.call(&managing(call.name, arguments)).await?;
        let mut sent = self.server.take_sent();
        sent.iter_mut().for_each(|(_, request, _)| mask_generated_id(request));
        answer.iter_mut().flat_map(Map::values_mut).for_each(mask_generated_id);
        Ok(Outcome { sent, answer })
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
