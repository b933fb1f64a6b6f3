//! `hstream call`: invokes any call in the client's call table by name.

use crate::show::Show;
use crate::table::table;
use anyhow::{Context as _, Result, bail};
use clap::Args;
use hstreamdb::{
    Client,
    bindings::{ArgumentKind, ArgumentSpec, CallSpec, Value, call_table},
};
use serde_json::{Value as Json, json};
use std::process::ExitCode;

#[derive(Debug, Args)]
pub(crate) struct Call {
    /// Name of the call [default: list all calls]
    name: Option<String>,
    /// Arguments, positional or as NAME=VALUE; lists and options are JSON
    #[arg(value_name = "ARGUMENT")]
    arguments: Vec<String>,
}

impl Call {
    /// Whether the calls are to be listed, which needs no server.
    pub(crate) fn is_list(&self) -> bool {
        self.name.is_none()
    }

    pub(crate) fn list(&self, show: Show) -> Result<ExitCode> {
        let usage = |call: &CallSpec| call.arguments.iter().map(shown).collect::<Vec<_>>().join(" ");
        let doc = |call: &CallSpec| call.doc.split_whitespace().collect::<Vec<_>>().join(" ");
        let json: Vec<Json> = call_table()
            .iter()
            .map(|call| json!({"name": call.name, "arguments": usage(call), "doc": doc(call)}))
            .collect();
        show.either(json, || {
            let rows = call_table().iter().map(|call| [call.name.to_owned(), usage(call), doc(call)]);
            table(["Call", "Arguments", "Does"], rows)
        })
    }

    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let name = self.name.as_deref().unwrap_or_default();
        let call = call_table().iter().find(|call| call.name == name.replace('-', "_"));
        let call = call.with_context(|| format!("there is no call {name:?}; `hstream call` lists all"))?;
        show.call(client, call.name, given(call, &self.arguments)?).await
    }
}

fn shown(argument: &ArgumentSpec) -> String {
    match argument.is_required {
        true => argument.name.to_uppercase(),
        false => format!("[{}=…]", argument.name),
    }
}

fn given(call: &'static CallSpec, arguments: &[String]) -> Result<Vec<(&'static str, Value)>> {
    let mut given: Vec<(&str, Value)> = Vec::new();
    for text in arguments {
        let named = text.split_once('=').and_then(|(name, value)| {
            Some((call.arguments.iter().find(|argument| argument.name == name)?, value))
        });
        let next =
            || call.arguments.iter().find(|argument| given.iter().all(|(name, _)| *name != argument.name));
        let Some((argument, text)) = named.or_else(|| Some((next()?, text.as_str()))) else {
            bail!("{} takes {} arguments", call.name, call.arguments.len());
        };
        given.push((argument.name, value(argument, text)?));
    }
    Ok(given)
}

/// Parses an argument according to its type. A string argument is never interpreted.
fn value(argument: &ArgumentSpec, text: &str) -> Result<Value> {
    match argument.kind {
        ArgumentKind::Bool | ArgumentKind::Integer | ArgumentKind::Count | ArgumentKind::Seconds => {
            let json: Json =
                serde_json::from_str(text).with_context(|| format!("{}={text}", argument.name))?;
            Ok(json.into())
        }
        ArgumentKind::Options(_) | ArgumentKind::Struct(_) => {
            let json: Json = serde_json::from_str(text)
                .with_context(|| format!("{} is a JSON object, as {{\"name\": 1}}", argument.name))?;
            Ok(json.into())
        }
        ArgumentKind::TextList | ArgumentKind::RecordIds => {
            Ok(Value::List(text.split(',').map(|text| text.trim().into()).collect()))
        }
        _ => Ok(text.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_come_in_order_or_by_name() {
        let call = call_table().iter().find(|call| call.name == "delete_stream").unwrap();
        let words = ["force=true".to_owned(), "a=b".to_owned()];
        let given: Vec<_> =
            given(call, &words).unwrap().into_iter().map(|(name, value)| (name, Json::from(value))).collect();
        assert_eq!(given, [("force", json!(true)), ("name", json!("a=b"))]);
        let too_many = ["a", "true", "true", "x"].map(str::to_owned);
        assert!(super::given(call, &too_many).is_err());
    }
}
