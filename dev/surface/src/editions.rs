//! Generates `docs/reference/clients/editions.md`, and describes the defaults that depend on the edition.

use crate::output::GeneratedFile;
use hstreamdb::bindings::{
    OptionScope, OptionSpec,
    edition::{Edition, Entry, Scope},
};
use std::fmt::Write as _;

const HEAD: &str = r#"# Editions

An edition is a fixed set of defaults. Choose 2028 for every new program. A program without an edition keeps the earlier defaults.

Edition 2028 has all entries below. Edition 2027 has those with that year in the column "Since". Both are frozen: no later release adds, removes or changes an entry.

| Interface | Choose it with |
| --- | --- |
| Python | `hstreamdb.connect(url, edition=2028)` |
| Node.js | `connect(url, { edition: 2028 })` |
| Erlang | `hstreamdb:connect(Url, #{edition => 2028})` |
| Rust | `Client::builder().url(url).edition(2028)` |
| Command line | `hstream --edition 2028`, or `HSTREAM_EDITION=2028` |
| REST | The header `x-hstream-edition: 2028` |
| PostgreSQL port | `SET hstream.edition = 2028`, or for all sessions `hstream-server --postgres-edition 2028`. Only [its own entries](#postgresql-sessions) apply. |
| Server | `hstream-server --edition 2028`. It sets only flags, and never the defaults of a request. |

Each entry below is an option that you can also set alone. The first of these that has a value applies:

1. The option that you give.
2. The defaults of a [job queue](queues.md), or the setting of an existing resource.
3. The edition.
4. The default without an edition.

No resource stores the edition, so programs with different editions can share a server. SQL and new connectors need
[a node that has the edition](../../compatibility/older-servers.md#editions-with-older-servers).
"#;

pub fn file() -> GeneratedFile {
    let mut page = HEAD.to_owned();
    let mut last = None;
    let mut entries = Vec::from_iter(entries_with_first_edition());
    entries.sort_by_key(|(entry, _)| entry.scope as u8);
    for (entry, since) in entries {
        if last.replace(entry.scope) != Some(entry.scope) {
            let _ = writeln!(page, "\n## {}\n", section(entry.scope).0);
            page.push_str(
                "| Option | Value | Since | With the entry | Without it |\n| --- | --- | --- | --- | --- |\n",
            );
        }
        let dashes = if entry.scope == Scope::Server { "--" } else { "" };
        let _ = writeln!(
            page,
            "| `{dashes}{}` | `{}` | {since} | {} | {} |",
            entry.option, entry.value, entry.with, entry.without
        );
    }
    GeneratedFile::new("docs/reference/clients/editions.md", &page)
}

fn entries_with_first_edition() -> impl Iterator<Item = (&'static Entry, Edition)> {
    Edition::ALL.into_iter().flat_map(|edition| edition.added_entries().map(move |entry| (entry, edition)))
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
        Scope::Erlang => ("Erlang and Elixir", None),
        Scope::Statement => ("SQL", None),
        Scope::Sink => ("Sinks", None),
        Scope::Session => ("PostgreSQL sessions", None),
        Scope::Server => ("Server flags", None),
    }
}

/// Returns the value that editions give an option, and the first of them.
fn entry_of(option: &OptionSpec) -> Option<(&'static str, Edition)> {
    let is_of_option =
        |entry: &Entry| section(entry.scope).1 == Some(option.scope) && entry.option == option.name;
    let (entry, since) = entries_with_first_edition().find(|(entry, _)| is_of_option(entry))?;
    Some((entry.value, since))
}

/// Returns the newest edition's value of an option, if it sets one.
pub fn value_of(option: &OptionSpec) -> Option<&'static str> {
    entry_of(option).map(|(value, _)| value)
}

/// Describes an option's default, with the edition's value first. The text is empty if there is none.
pub fn default_of(option: &OptionSpec, spell: impl Fn(&str) -> String) -> String {
    match (entry_of(option), option.default) {
        (None, "") => String::new(),
        (None, default) => spell(default),
        (Some((value, since)), "") => format!("{} since edition {since}", spell(value)),
        (Some((value, since)), default) => {
            format!("{} since edition {since}, otherwise {}", spell(value), spell(default))
        }
    }
}
