//! `docs/calls.md`: every call with its spelling in every language, and the options that some take. `docs/options.md`: all options.

use crate::{
    node::POLLED,
    output::GeneratedFile,
    text::{camel, lines},
};
use hstreamdb::bindings::{
    ArgumentKind, CallSpec, OptionKind, OptionScope, OptionSpec, call_table, option_table,
};
use std::fmt::Write as _;

const HEAD: &str = "\
# Calls that manage

Every client has these calls, written from one table. What follows the semicolon is given by name: as keyword arguments in
Python, and as a last argument that is an object in Node and a map in Erlang. In Rust they are methods of `Client`, with a type
for such options where there are several. Appending, consuming and reading have pages of their own:
[appending](appending.md), [consumers](consumers.md).

A call can fail as `Unavailable`, `Timeout` and `Closed`, and with the errors that its line names. After `OutcomeUnknown` a call
that changes something may have been applied; the client has not repeated it.

Each call can have a timeout of its own, for all that it does: `timeout` in Python (seconds), `timeoutMs` in Node,
`total_timeout_ms` in Erlang, `Client::call_within` in Rust. Without it the client's `total_timeout_ms` counts.
";

const PUSH_QUERIES: &str = "
## Push queries

`query` runs a `SELECT` over streams, such as `SELECT line, delay FROM rides WHERE delay > 300`, and gives its rows as they come, until it is closed.

| | |
| --- | --- |
| Python | `async for row in client.query(sql)`; with `hstreamdb.sync`, `for row in client.query(sql)` |
| Node | `for await (const row of await client.query(sql))` |
| Erlang | `{ok, Rows} = hstreamdb:query(Client, Sql)`, then `hstreamdb:read_rows(Rows, TimeoutMs)` |
| Rust | `let mut rows = client.query(sql).await?`, then `rows.next().await?` |

- The query sees the records that are appended after it has begun. `WITH (START = EARLIEST)` behind the statement adds those that are there.
- Each row comes once, in the order of the results, also over lost connections and when the query moves to another node. A program that reads slowly
  delays its own query only.
- Numbers are numbers; dates, times and intervals are text in ISO 8601, and bytes are Base64.
- For a statement that the server refuses, the error names the line and column.
- The query takes only the right to read its sources, and no other client can see it. The server keeps rows until the client has received them, for
  seven days at most. It removes the query when the rows or the client are closed, or within five minutes of a lost connection.
- With published servers, and while a cluster has nodes of an earlier release, the client creates a query, a stream and a subscription whose names
  begin with `cli_`, and removes them when the rows are closed. If the program is killed, our server removes them within five minutes. Published
  servers keep them.
";

pub fn files() -> Vec<GeneratedFile> {
    let mut page = HEAD.to_owned();
    let mut group = None;
    for call in call_table() {
        if group != Some(call.group) {
            group = Some(call.group);
            let _ = write!(
                page,
                "\n## {}\n\n| Python, Erlang | Node | | Errors |\n| --- | --- | --- | --- |\n",
                call.group.title()
            );
        }
        let errors: Vec<_> = call
            .errors
            .iter()
            .map(
                |(kind, when)| {
                    if when.is_empty() { format!("`{kind:?}`") } else { format!("`{kind:?}` {when}") }
                },
            )
            .collect();
        let _ = writeln!(
            page,
            "| `{}` | `{}` | {} | {} |",
            signature(call, str::to_owned),
            signature(call, camel),
            lines(call.doc).join(" ").replace('|', "\\|"),
            errors.join("; "),
        );
    }
    page.push_str(PUSH_QUERIES);
    page.push_str("\n## Options\n");
    let scopes = [
        (OptionScope::Stream, "create_stream"),
        (OptionScope::Subscription, "create_subscription"),
        (OptionScope::Reader, "create_shard_reader"),
    ];
    for (scope, call) in scopes {
        let _ = write!(page, "\nOf `{call}`:\n\n| Option | Default | |\n| --- | --- | --- |\n");
        for option in options(scope) {
            let default =
                if option.default.is_empty() { String::new() } else { format!("`{}`", option.default) };
            let _ = writeln!(page, "| `{}` | {default} | {} |", option.name, option.doc.replace('|', "\\|"));
        }
    }
    vec![GeneratedFile::new("docs/calls.md", &page), GeneratedFile::new("docs/options.md", &all_options())]
}

const OPTIONS_HEAD: &str = "\
# Options

Options have the same names, units and defaults in every language: `batch_max_bytes` is a keyword argument in Python and a key of the
options map in Erlang. In Node it is `batchMaxBytes`, and in Rust a method of the builder or `set(\"batch_max_bytes\", ...)`. A client refuses unknown
names and values out of range.
";

/// Every option with unit, range and default, by what it belongs to.
fn all_options() -> String {
    let mut page = OPTIONS_HEAD.to_owned();
    let scopes = [
        (OptionScope::Client, "Client", "Given to `connect`."),
        (
            OptionScope::Producer,
            "Producer",
            "Given to `producer`. [Appending](appending.md) explains batches and flow control.",
        ),
        (
            OptionScope::Consumer,
            "Consumer",
            "Given to `consumer`, in Erlang to `subscribe`. See [Consuming](consumers.md).",
        ),
        (
            OptionScope::Handler,
            "Handler",
            "Given to `run` of a consumer, in Erlang as the map `handler` of `hstreamdb_consumer`.",
        ),
        (OptionScope::Reader, "Reader", "Given to the calls that open a reader. See [Reading](reading.md)."),
        (OptionScope::Stream, "Stream", "Given to `create_stream`."),
        (OptionScope::Subscription, "Subscription", "Given to `create_subscription`."),
    ];
    for (scope, title, about) in scopes {
        let _ = write!(
            page,
            "\n## {title}\n\n{about}\n\n| Option | Values | Default | |\n| --- | --- | --- | --- |\n"
        );
        for option in option_table().iter().filter(|option| option.scope == scope) {
            let default =
                if option.default.is_empty() { String::new() } else { format!("`{}`", option.default) };
            let _ = writeln!(
                page,
                "| `{}` | {} | {default} | {} |",
                option.name,
                values(option),
                option.doc.replace('|', "\\|")
            );
        }
    }
    page
}

/// What an option takes, with its unit. Limits that stand for "any number" are left out.
fn values(option: &OptionSpec) -> String {
    const LARGE: i64 = u16::MAX as i64 * 2;
    match option.kind {
        OptionKind::Bool => "true, false".into(),
        OptionKind::Integer { min, max } => {
            let range = if max > LARGE { format!("{min} or more") } else { format!("{min} to {max}") };
            format!("{range} {}", option.unit).trim_end().into()
        }
        OptionKind::Number => "number".into(),
        OptionKind::Text => "text".into(),
        OptionKind::Bytes => "bytes or text".into(),
        OptionKind::Choice(words) => {
            words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
        }
        OptionKind::TextMap => "map of text".into(),
        OptionKind::TextList => "list of text".into(),
    }
}

/// Options that a call takes: those of readers are for one that is polled.
fn options(scope: OptionScope) -> impl Iterator<Item = &'static OptionSpec> {
    let is_taken = move |option: &&OptionSpec| {
        option.scope == scope && (scope != OptionScope::Reader || POLLED.contains(&option.name))
    };
    option_table().iter().filter(is_taken)
}

fn signature(call: &CallSpec, spell: impl Fn(&str) -> String) -> String {
    let names = |named| {
        let of_these = call.arguments.iter().filter(move |argument| argument.is_named == named);
        let spelled = of_these.flat_map(|argument| match argument.kind {
            ArgumentKind::Options(scope) => options(scope).map(|option| option.name).collect(),
            _ => vec![argument.name],
        });
        spelled.map(&spell).collect::<Vec<_>>().join(", ")
    };
    let (placed, named) = (names(false), names(true));
    let between = if named.is_empty() { "" } else { "; " };
    format!("{}({placed}{between}{named})", spell(call.name))
}
