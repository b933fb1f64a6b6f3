//! Classifies admin commands for the audit log.

use crate::audit::Change;
use clap::{Arg, ArgMatches};

/// What a command does.
#[derive(Debug, Clone, Copy)]
enum Effect {
    Reads,
    /// It is logged as this operation, with all its arguments.
    Changes(&'static str),
}

/// The arguments that name the resource of a command.
const RESOURCE_ARGUMENTS: [&str; 2] = ["name", "id"];

/// Returns the effect of a command, given without aliases and arguments.
fn effect(command: &str) -> Option<Effect> {
    use Effect::{Changes, Reads};
    Some(match command {
        "reset-stats" => Changes("reset_stats"),
        "init" => Changes("init_cluster"),
        "forget" => Changes("forget_node"),
        "stream create" => Changes("create_stream"),
        "stream delete" => Changes("delete_stream"),
        "sub create" => Changes("create_subscription"),
        "sub delete" => Changes("delete_subscription"),
        "sub deleteall" => Changes("delete_all_subscriptions"),
        "query resume" => Changes("resume_query"),
        "connector resume" => Changes("resume_connector"),
        "connector delete" => Changes("delete_connector"),
        "meta clean-connectors" => Changes("clean_connectors"),
        "stats" | "lookup" | "status" | "check" | "ready" => Reads,
        "stream list" | "stream describe" => Reads,
        "sub list" | "sub describe" | "sub check" => Reads,
        "query list" | "query status" | "query describe" | "view list" => Reads,
        "connector list" | "connector describe" => Reads,
        "meta list" | "meta get" | "meta get-task" | "meta info" => Reads,
        _ => return None,
    })
}

/// Describes a parsed command line, or returns `None` if it only reads.
pub(super) fn change(mut grammar: &clap::Command, mut matches: &ArgMatches) -> Option<Change> {
    let mut words = Vec::new();
    while let Some((word, inner)) = matches.subcommand() {
        (grammar, matches) = (grammar.find_subcommand(word)?, inner);
        words.push(grammar.get_name());
    }
    let command = words.join(" ");
    let name = |argument: &Arg| argument.get_id().to_string();
    let (resource, options): (Vec<&Arg>, Vec<&Arg>) = grammar
        .get_arguments()
        .partition(|argument| RESOURCE_ARGUMENTS.contains(&argument.get_id().as_str()));
    let value = |argument: &Arg| {
        let values = matches.try_get_raw(argument.get_id().as_str()).ok()??;
        Some(values.map(|value| value.to_string_lossy()).collect::<Vec<_>>().join(","))
    };
    let operation = match effect(&command) {
        Some(Effect::Reads) => return None,
        Some(Effect::Changes(operation)) => operation,
        None => return Some(Change::new("admin", &command)),
    };
    let change = Change::new(operation, &resource.into_iter().find_map(value).unwrap_or_default());
    let values = options.into_iter().filter_map(|argument| Some((name(argument), value(argument)?)));
    Some(values.fold(change, |change, (name, value)| change.with(&name, value)))
}

/// Returns the commands below `path` that have no effect in the table.
#[cfg(test)]
pub(super) fn unclassified(grammar: &clap::Command, path: &str) -> Vec<String> {
    if !grammar.has_subcommands() {
        return effect(path).is_none().then(|| path.to_owned()).into_iter().collect();
    }
    let below =
        |inner: &clap::Command| unclassified(inner, format!("{path} {}", inner.get_name()).trim_start());
    grammar.get_subcommands().flat_map(below).collect()
}
