//! `SendAdminCommand`: parses and runs admin commands.
//!
//! A command is a command line that begins with `server`. Each command group has one file, with its grammar
//! (a `clap` enum) and its implementation. To add a command, add a variant and a match arm there, and
//! classify it in `changes`.

mod changes;
mod connector;
mod interval;
mod lookup;
mod meta;
mod name;
mod node;
mod output;
mod query;
mod stats;
mod stream;
mod sub;
mod view;

use output::CommandOutput;

use super::cluster::listener;
use crate::audit::{Change, Entry};
use crate::cluster::NodeId;
use crate::cluster::ownership::Kind;
use crate::error::{Result, ServerError};
use crate::listener::ListenerKey;
use crate::node_state::access::Access;
use crate::routing::forwarding::{OwnedCall, to_named_node};
use crate::routing::peer::api_client;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use hstream_streams::status::status;
use hstreamdb_proto::api as wire;
use tonic::{Code, Request, Response, Status};

/// Maximum command length in bytes.
const MAX_COMMAND: usize = 16 * 1024;
/// Maximum number of words in a command.
const MAX_WORDS: usize = 256;

/// Admin commands for one node.
#[derive(Debug, Parser)]
#[command(name = "server", disable_version_flag = true, color = clap::ColorChoice::Never, term_width = 120)]
struct Line {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the counters, rates and latencies of this node
    Stats(stats::Stats),
    /// Reset all counters of this node to 0
    ResetStats,
    /// Show the node that serves a resource
    Lookup(lookup::Lookup),
    /// Manage streams
    #[command(subcommand)]
    Stream(stream::Stream),
    /// Manage subscriptions
    #[command(subcommand, visible_alias = "subscription")]
    Sub(sub::Sub),
    /// List views
    #[command(subcommand)]
    View(view::View),
    /// Manage queries
    #[command(subcommand)]
    Query(query::Query),
    /// Manage connectors
    #[command(subcommand)]
    Connector(connector::Connector),
    /// Show the stored metadata of resources
    #[command(subcommand)]
    Meta(meta::Meta),
    /// Show the state of each node in the cluster
    Status,
    /// Show the problems of this node, such as a full disk
    Check,
    /// Remove a dead node from the member list; it is listed again if it restarts
    Forget {
        /// Node id
        id: u32,
    },
    /// Bootstrap the cluster
    Init,
    /// Check whether the cluster is ready
    Ready,
}

impl Command {
    /// Returns the resource whose owner must run the command.
    fn owned(&self) -> Option<(Kind, &str)> {
        match self {
            Command::Sub(command) => Some((Kind::Subscription, command.owned()?)),
            Command::Query(command) => Some((Kind::Query, command.owned()?)),
            Command::Connector(command) => Some((Kind::Connector, command.owned()?)),
            _ => None,
        }
    }
}

/// Runs a command on this node, on the node that the metadata names, or on the owner of its resource.
pub(super) async fn command(
    node: &Access,
    request: Request<wire::AdminCommandRequest>,
) -> Result<Response<wire::AdminCommandResponse>, Status> {
    node.cluster().map_err(status)?;
    let response =
        |output: CommandOutput| Response::new(wire::AdminCommandResponse { result: output.to_json() });
    let (command, change) = match parse(&request.get_ref().command).map_err(status)? {
        Ok(parsed) => parsed,
        Err(help) => return Ok(response(CommandOutput::Plain(help))),
    };
    let entry = Entry::begin(node, change).requested_with(request.metadata());
    let send = |channel, request| async move { api_client(channel).send_admin_command(request).await };
    if let Some(outcome) = to_named_node(node, &request, send).await {
        return entry.end(outcome);
    }
    let owned = command.owned().map(|(kind, id)| OwnedCall::new(kind, id, &request));
    let outcome = run(node, listener(request.extensions()), command).await.map(response).map_err(status);
    entry.end(match owned {
        Some(call) => call.forward_if_refused(node, outcome, send).await,
        None => outcome,
    })
}

async fn run(node: &Access, through: Option<ListenerKey>, command: Command) -> Result<CommandOutput> {
    match command {
        Command::Stats(command) => command.run(node).await,
        Command::ResetStats => stats::reset(node),
        Command::Lookup(command) => command.run(node, through).await,
        Command::Stream(command) => command.run(node).await,
        Command::Sub(command) => command.run(node).await,
        Command::View(command) => Ok(command.run(node).await),
        Command::Query(command) => command.run(node).await,
        Command::Connector(command) => command.run(node).await,
        Command::Meta(command) => command.run(node).await,
        Command::Status => Ok(node::status(node, through.as_deref())),
        Command::Check => Ok(node::check(node)),
        Command::Forget { id } => node::forget(node, NodeId(id)).await,
        Command::Init => node::init(node).await,
        Command::Ready => Ok(node::ready(node)),
    }
}

/// Returns the parsed command and its description for the audit log, or the help text if the line asks for help.
///
/// # Errors
/// INTERNAL with a plain-text reason and usage, as on upstream servers.
fn parse(line: &str) -> Result<std::result::Result<(Command, Option<Change>), String>> {
    let unusable = |text: String| ServerError::plain(Code::Internal, text);
    if line.len() > MAX_COMMAND {
        return Err(unusable(format!(
            "the command has {} bytes, at most {MAX_COMMAND} are read",
            line.len()
        )));
    }
    let words = shlex::split(line)
        .ok_or_else(|| unusable("the command ends inside a quotation; close it".to_owned()))?;
    if words.len() > MAX_WORDS {
        return Err(unusable(format!("the command has {} words, at most {MAX_WORDS} are read", words.len())));
    }
    if words.first().is_none_or(|first| first != "server") {
        return Err(unusable("a command begins with the word server; see `server --help`".to_owned()));
    }
    let mut grammar = Line::command();
    let matches = grammar.try_get_matches_from_mut(words);
    match matches.and_then(|matches| Ok((Line::from_arg_matches(&matches)?, matches))) {
        Ok((line, matches)) => Ok(Ok((line.command, changes::change(&grammar, &matches)))),
        Err(error) if error.use_stderr() => Err(unusable(error.to_string())),
        Err(help) => Ok(Err(help.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(line: &str) -> String {
        match parse(line) {
            Err(ServerError::Plain { status: Code::Internal, text }) => text,
            other => panic!("{line:?}: {other:?}"),
        }
    }

    #[test]
    fn the_grammar_is_consistent() {
        Line::command().debug_assert();
    }

    #[test]
    fn every_command_is_classified_for_the_audit_log() {
        assert_eq!(changes::unclassified(&Line::command(), ""), [""; 0]);
    }

    #[test]
    fn only_modifying_commands_produce_an_audit_entry() {
        let change = |line: &str| parse(line).unwrap().unwrap().1;
        let deletion = Change::new("delete_subscription", "s").with("force", true);
        assert_eq!(change("server subscription delete s -f"), Some(deletion));
        assert_eq!(change("server connector delete --id c"), Some(Change::new("delete_connector", "c")));
        assert_eq!(change("server connector delete c"), Some(Change::new("delete_connector", "c")));
        for line in ["server sub describe s", "server sub check", "server stream list"] {
            assert_eq!(change(line), None, "{line}");
        }
    }

    #[test]
    fn invalid_commands_are_refused_with_the_usage() {
        for (line, says) in [
            ("", "begins with the word server"),
            ("stream list", "begins with the word server"),
            ("server", "Usage: server"),
            ("server fly", "unrecognized subcommand 'fly'"),
            ("server stream", "Usage: server stream"),
            ("server stream create", "<NAME>"),
            ("server stream create s -s many", "invalid value 'many'"),
            ("server sub create s", "--stream"),
            ("server connector resume", "<NAME|--id <ID>>"),
            ("server connector resume a --id b", "cannot be used with"),
            ("server stats nothing appends", "possible values"),
            ("server stream describe 'open", "inside a quotation"),
        ] {
            let text = refusal(line);
            assert!(text.contains(says), "{line:?}: {text}");
        }
    }

    #[test]
    fn commands_are_bounded() {
        assert!(refusal(&format!("server {}", "x".repeat(MAX_COMMAND))).contains("bytes"));
        assert!(refusal(&format!("server {}", "x ".repeat(MAX_WORDS))).contains("words"));
    }

    #[test]
    fn options_are_accepted_in_every_gnu_form() {
        for line in [
            "server stream create s -s 3 -b 60",
            "server stream create -s3 -b60 s",
            "server stream create --shards=3 --backlog-duration 60 s",
            "  server   stream create 's'   --shards 3 -b=60 ",
        ] {
            match parse(line).unwrap().unwrap().0 {
                Command::Stream(stream::Stream::Create { name, shards, backlog_duration, .. }) => {
                    assert_eq!((name.as_str(), shards, backlog_duration), ("s", 3, 60), "{line:?}");
                }
                other => panic!("{line:?}: {other:?}"),
            }
        }
    }

    #[test]
    fn help_flag_returns_the_help_text() {
        let help = parse("server sub --help").unwrap().unwrap_err();
        assert!(help.contains("deleteall"), "{help}");
    }
}
