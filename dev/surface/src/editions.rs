//! Generates `docs/reference/clients/editions.md`, and describes the defaults that depend on the edition.

use crate::output::GeneratedFile;
use hstreamdb::bindings::{
    OptionScope, OptionSpec,
    edition::{Edition, Scope},
};
use std::fmt::Write as _;

const EDITION: Edition = Edition::E2027;

const HEAD: &str = r#"# Editions

An edition is a fixed set of defaults. Choose 2027 for every new program. A program without an edition keeps the earlier defaults.

Edition 2027 is frozen: no later release adds, removes or changes an entry.

| Interface | Choose it with |
| --- | --- |
| Python | `hstreamdb.connect(url, edition=2027)` |
| Node.js | `connect(url, { edition: 2027 })` |
| Erlang | `hstreamdb:connect(Url, #{edition => 2027})` |
| Rust | `Client::builder().url(url).edition(2027)` |
| Command line | `hstream --edition 2027`, or `HSTREAM_EDITION=2027` |
| REST | The header `x-hstream-edition: 2027` |
| Server | `hstream-server --edition 2027`. It sets only flags, and never the defaults of a request. |

Each entry below is an option that you can also set alone. The first of these that has a value applies:

1. The option that you give.
2. The defaults of a [job queue](queues.md), or the setting of an existing resource.
3. The edition.
4. The default without an edition.

No resource stores the edition, so programs with and without one can share a server. With an
[older server](../../compatibility/older-servers.md#the-edition-with-servers-before-09), only a call that needs a missing option fails.
"#;

pub fn file() -> GeneratedFile {
    let mut page = HEAD.to_owned();
    let mut last = None;
    let mut entries: Vec<_> = EDITION.entries().collect();
    entries.sort_by_key(|entry| entry.scope as u8);
    for entry in entries {
        if last.replace(entry.scope) != Some(entry.scope) {
            let _ = writeln!(page, "\n## {}\n", section(entry.scope).0);
            page.push_str("| Option | Value | With the edition | Without it |\n| --- | --- | --- | --- |\n");
        }
        let dashes = if entry.scope == Scope::Server { "--" } else { "" };
        let _ = writeln!(
            page,
            "| `{dashes}{}` | `{}` | {} | {} |",
            entry.option, entry.value, entry.with, entry.without
        );
    }
    GeneratedFile::new("docs/reference/clients/editions.md", &page)
}

/// Returns the heading of a scope, and its counterpart in the table of options.
fn section(scope: Scope) -> (&'static str, Option<OptionScope>) {
    match scope {
        Scope::Client => ("Clients", Some(OptionScope::Client)),
        Scope::Stream => ("Streams", Some(OptionScope::Stream)),
        Scope::Subscription => ("Subscriptions", Some(OptionScope::Subscription)),
        Scope::Queue => ("Job queues", None),
        Scope::Producer => ("Producers", Some(OptionScope::Producer)),
        Scope::Consumer => ("Consumers", Some(OptionScope::Consumer)),
        Scope::Handler => ("Handlers", Some(OptionScope::Handler)),
        Scope::Statement => ("SQL", None),
        Scope::Sink => ("Sinks", None),
        Scope::Server => ("Server flags", None),
    }
}

/// Returns the edition's value of an option, if it sets one.
pub fn value_of(option: &OptionSpec) -> Option<&'static str> {
    let mut of_scope = EDITION.entries().filter(|entry| section(entry.scope).1 == Some(option.scope));
    of_scope.find(|entry| entry.option == option.name).map(|entry| entry.value)
}

/// Describes an option's default, with the edition's value first. The text is empty if there is none.
pub fn default_of(option: &OptionSpec, spell: impl Fn(&str) -> String) -> String {
    match (value_of(option), option.default) {
        (None, "") => String::new(),
        (None, default) => spell(default),
        (Some(value), "") => format!("{} in edition {EDITION}", spell(value)),
        (Some(value), default) => {
            format!("{} in edition {EDITION}, otherwise {}", spell(value), spell(default))
        }
    }
}
