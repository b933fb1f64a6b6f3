//! `hstream admin`: sends an admin command to a server.

use crate::show::Show;
use crate::table::table;
use crate::text::{plain, plain_json};
use anstream::eprintln;
use anyhow::{Context as _, Result, bail};
use clap::Args;
use hstreamdb::admin::AdminAnswer;
use hstreamdb::{Client, Error, ErrorKind};
use serde_json::Value as Json;
use std::process::ExitCode;

#[derive(Debug, Args)]
pub(crate) struct Admin {
    /// Id of the node to ask; statistics cover only that node [default: any]
    #[arg(long, value_name = "ID")]
    node: Option<u32>,
    /// The command, such as `sub describe NAME`; add `--help` for its usage
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    words: Vec<String>,
}

impl Admin {
    /// Builds an admin command on behalf of another subcommand.
    pub(crate) fn of<'a>(words: impl IntoIterator<Item = &'a str>) -> Admin {
        Admin { node: None, words: words.into_iter().map(str::to_owned).collect() }
    }

    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let command = command(&self.words)?;
        let answer = match self.node {
            None => client.admin_command(&command).await,
            Some(id) => {
                let nodes = client.describe_cluster().await?.nodes;
                let node = nodes.iter().find(|node| node.id == id);
                let node = node.with_context(|| format!("there is no node {id} in this cluster"))?;
                client.admin_command_on(node, &command).await
            }
        };
        let answer = match answer {
            Err(error) if is_usage(&error) => return Ok(misused(error, show)),
            answer => answer?,
        };
        match answer.parse()? {
            AdminAnswer::Table { headers, rows } => {
                let object =
                    |row: &Vec<String>| Json::from_iter(headers.iter().cloned().zip(row.iter().cloned()));
                let json: Vec<Json> = rows.iter().map(object).collect();
                show.either(json, || table(&headers, &rows))
            }
            AdminAnswer::Plain(text) => show.either(text.trim_end(), || plain(text.trim_end())),
            AdminAnswer::Error(text) => bail!(text),
            other => bail!("the server gave an answer this version does not know: {other:?}"),
        }
    }
}

/// Whether the server could not parse the command.
fn is_usage(error: &Error) -> bool {
    error.kind() == ErrorKind::Internal && error.code().is_none() && !error.may_have_been_applied()
}

/// Reports a usage error in the same way as for locally parsed commands.
fn misused(error: Error, show: Show) -> ExitCode {
    let usage = error.message().replace("Usage: server", "Usage: hstream admin");
    if show.json {
        eprintln!("{}", plain_json(&crate::error::as_json(&error.with_message(usage).into()).to_string()));
    } else {
        eprintln!("{}", plain(usage.trim_end()));
    }
    ExitCode::from(2)
}

/// Joins the words into a shell-quoted command line. The `server` prefix of upstream tools is optional here.
fn command(words: &[String]) -> Result<String> {
    let words = words.iter().map(String::as_str);
    let server = std::iter::once("server");
    let line = shlex::try_join(server.chain(words.skip_while(|word| *word == "server")));
    line.context("a command cannot contain a NUL character")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_quotes_arguments_and_adds_server_prefix() {
        let line = |words: &[&str]| command(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>());
        assert_eq!(line(&["sub", "describe", "my sub"]).unwrap(), "server sub describe 'my sub'");
        assert_eq!(line(&["server", "status"]).unwrap(), "server status");
        assert!(line(&["a\0"]).is_err());
    }
}
