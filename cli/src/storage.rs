//! `hstream storage`: lists the use of the store by owner.

use crate::show::Show;
use crate::table::table;
use crate::text::{plain, size};
use anyhow::Result;
use hstreamdb::admin::{StorageOwner, StoragePart, StorageUsage};
use hstreamdb::{Client, bindings::Value};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::timeout;

/// The longest that a note delays a command that has succeeded.
const NOTE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn run(client: &Client, name: Option<&str>, show: Show) -> Result<ExitCode> {
    let usage = client.storage_usage(name).await?;
    let text = usage_text(&usage, name.is_some());
    show.either(Value::from(usage), || text)
}

fn usage_text(usage: &StorageUsage, is_filtered: bool) -> String {
    let rest = if is_filtered { "all other owners, overhead" } else { "metadata, overhead, unlisted" };
    let other = ["", "(other)", &size(usage.other_bytes), rest, ""].map(str::to_owned);
    let rows = usage.owners.iter().map(owner_row).chain([other]);
    let free = usage.free_bytes.map_or("no known limit".to_owned(), size);
    let estimate = if usage.is_estimate { " Some sizes are estimates or missing." } else { "" };
    format!(
        "{}\nUsed, with replicas: {}. Free for records: {free}.{estimate}",
        table(["Kind", "Name", "Size", "Parts", "Held By"], rows),
        size(usage.used_bytes)
    )
}

fn owner_row(owner: &StorageOwner) -> [String; 5] {
    let lines = |line: fn(&StoragePart) -> String| Vec::from_iter(owner.parts.iter().map(line)).join("\n");
    let parts = lines(|part| format!("{} {}", part.role.replace('_', " "), size(part.bytes)));
    [owner.kind.clone(), owner.name.clone(), size(owner.bytes), parts, lines(holders)]
}

fn holders(part: &StoragePart) -> String {
    let named = part.holders.iter().filter(|holder| holder.bytes > 0).map(|holder| {
        let name = holder.name.as_deref().unwrap_or("(hidden from this token)");
        format!("{} {name} ({})", holder.kind, size(holder.bytes))
    });
    Vec::from_iter(named).join(", ")
}

/// Returns a line break and a note if the stream belongs to a table whose change log is held.
pub(crate) async fn change_log_note(client: &Client, show: Show, stream: &str) -> String {
    if show.json {
        return String::new();
    }
    let Ok(Ok(usage)) = timeout(NOTE_TIMEOUT, client.storage_usage(Some(stream))).await else {
        return String::new();
    };
    let mut parts = usage.owners.iter().flat_map(|owner| &owner.parts);
    parts.find(|part| part.role == "change_log" && part.held_bytes > 0).map_or_else(String::new, |log| {
        plain(&format!(
            "\nNote: table {stream} also has a change log of {}, which trims and limits do not affect. It is held \
             by {}; resume or drop a stopped holder.",
            size(log.bytes),
            holders(log)
        ))
    })
}
