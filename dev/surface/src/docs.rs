//! Generates `docs/reference/clients/calls.md` (every management call) and `docs/reference/clients/options.md` (every
//! option).

use crate::{
    node::POLLED,
    option_groups::{group, of_scope},
    output::GeneratedFile,
    text::lines,
};
use hstreamdb::bindings::{
    ArgumentKind, CallSpec, OptionKind, OptionScope, OptionSpec, call_table, option_table,
};
use std::fmt::Write as _;

const HEAD: &str = "\
# Management calls

Management calls create, inspect and delete streams, subscriptions and other resources. Every client has the same calls. In Python:

```python
import hstreamdb.sync

with hstreamdb.sync.connect(\"hstream://127.0.0.1:6570\") as client:
    client.create_stream(\"payments\", shard_count=4)
    print(len(client.list_shards(\"payments\")), \"shards\")
    client.delete_stream(\"payments\", timeout=10)
```

To write and read records, see [Appending](appending.md), [Consuming](consumers.md) and [Reading](reading.md). For `execute` and `query`, see [Querying](querying.md).

In the signatures below, the arguments after the semicolon are named. Pass them as keyword arguments in Python, as a final object in Node.js, and as a
final map in Erlang. Node.js spells all names in camel case: `createStream(name, { shardCount })`. In Rust, the calls are methods of `Client`, and a call with
several named arguments takes an options type. The options of [streams](options.md#stream), [subscriptions](options.md#subscription) and
[readers](options.md#reader) have their own page.

Any call can fail with `Unavailable`, `Timeout` or `Closed`, in addition to the errors in its row. `OutcomeUnknown` means that the server may have applied
the change, and that the client has not retried it. `Unimplemented` means that the server lacks the call, as an [upstream server](../../compatibility/upstream/servers.md) may.
Each call takes [its own timeout](connecting.md#per-call-timeouts).
";

pub fn files() -> Vec<GeneratedFile> {
    let mut page = HEAD.to_owned();
    let mut group = None;
    for call in call_table() {
        if group != Some(call.group) {
            group = Some(call.group);
            let _ = write!(
                page,
                "\n## {}\n\n| Call | Description | Errors |\n| --- | --- | --- |\n",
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
            "| `{}` | {} | {} |",
            signature(call),
            lines(call.doc).join(" ").replace('|', "\\|"),
            errors.join("; "),
        );
    }
    vec![
        GeneratedFile::new("docs/reference/clients/calls.md", &page),
        GeneratedFile::new("docs/reference/clients/options.md", &all_options()),
    ]
}

const OPTIONS_HEAD: &str = "\
# Options

Options have the same names, units and defaults in every language. A client rejects unknown names and out-of-range values.
Most programs need few of them. Tuning options adjust timeouts, buffers and retries. Compatibility options serve upstream programs and servers.

| Language | Example |
| --- | --- |
| Python | `client.producer(\"orders\", batch_max_bytes=65536)` |
| Node.js | `client.producer('orders', { batchMaxBytes: 65536 })` |
| Erlang | `hstreamdb:producer(Client, \"orders\", #{batch_max_bytes => 65536})` |
| Rust | `client.producer(\"orders\").batch_max_bytes(65536)`, or `set(\"batch_max_bytes\", ...)` on the builder |
";

/// Renders every option with its unit, range and default, grouped by scope.
fn all_options() -> String {
    let mut page = OPTIONS_HEAD.to_owned();
    let scopes = [
        (OptionScope::Client, "Client", "Pass these to `connect`."),
        (
            OptionScope::Producer,
            "Producer",
            "Pass these to `producer`. [Appending](appending.md) explains batching and flow control.",
        ),
        (
            OptionScope::Consumer,
            "Consumer",
            "Pass these to `consumer`. In Erlang, put them in the `options` map of `hstreamdb_consumer`, or pass them to `subscribe`. See [Consuming](consumers.md).",
        ),
        (
            OptionScope::Handler,
            "Handler",
            "Pass these to a consumer's `run_records` or `run`. In Erlang, put them in the `handler` map of `hstreamdb_consumer`.",
        ),
        (
            OptionScope::Reader,
            "Reader",
            "Pass these when you open a reader. `stream_reader` takes no record id. See [Reading](reading.md).",
        ),
        (OptionScope::Stream, "Stream", "Pass these to `create_stream`."),
        (OptionScope::Subscription, "Subscription", "Pass these to `create_subscription`."),
    ];
    for (scope, title, about) in scopes {
        let _ = writeln!(page, "\n## {title}\n\n{about}");
        let mut last = None;
        for option in of_scope(scope) {
            let heading = group(option);
            if last.replace(heading) != Some(heading) {
                if let Some(heading) = heading {
                    let _ = writeln!(page, "\n### {title}: {}", heading.to_lowercase());
                }
                page.push_str("\n| Option | Values | Default | Description |\n| --- | --- | --- | --- |\n");
            }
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

/// Describes an option's values and unit. Very large upper limits are omitted.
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
    }
}

/// Returns the options of a call. For the reader scope, only those of a polled reader.
fn options(scope: OptionScope) -> impl Iterator<Item = &'static OptionSpec> {
    let is_taken = move |option: &&OptionSpec| {
        option.scope == scope && (scope != OptionScope::Reader || POLLED.contains(&option.name))
    };
    option_table().iter().filter(is_taken)
}

fn signature(call: &CallSpec) -> String {
    let names = |named| {
        let of_these = call.arguments.iter().filter(move |argument| argument.is_named == named);
        let names = of_these.flat_map(|argument| match argument.kind {
            ArgumentKind::Options(scope) => options(scope).map(|option| option.name).collect(),
            _ => vec![argument.name],
        });
        names.collect::<Vec<_>>().join(", ")
    };
    let placed = names(false);
    let named = names(true);
    let between = if named.is_empty() { "" } else { "; " };
    format!("{}({placed}{between}{named})", call.name)
}
