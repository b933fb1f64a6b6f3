//! The `hstream stream` commands for the size, the retention and the replicas of a stream.

use crate::show::{Show, rows};
use crate::storage::change_log_note;
use crate::table::table;
use crate::text::{plain, size};
use anstream::eprintln;
use anyhow::Result;
use chrono::{DateTime, SecondsFormat};
use hstreamdb::admin::{AlterStreamOptions, StreamHolder, StreamStorage};
use hstreamdb::{Client, ErrorKind, bindings::Value};
use serde_json::Value as Json;
use std::process::ExitCode;

const UNLIMITED: &str = "without limit";

/// Shows the settings of a stream, and its size and holders if the server reports them.
pub(crate) async fn describe(client: &Client, show: Show, name: &str) -> Result<ExitCode> {
    let settings = Value::from(client.get_stream(name).await?);
    let mut text = match &settings {
        Value::Struct(spec, _) => rows(spec, std::slice::from_ref(&settings)),
        _ => String::new(),
    };
    let mut json = Json::from(settings);
    match client.stream_storage(name).await {
        Ok(storage) => {
            text = format!("{text}\n{}", storage_text(&storage));
            text += &change_log_note(client, show, name).await;
            json["storage"] = Value::from(storage).into();
        }
        Err(error) if error.kind() == ErrorKind::Unimplemented => {}
        // The settings are also of use while the records cannot be reached.
        Err(error) => eprintln!("hstream: the size is unknown: {}", plain(&error.to_string())),
    }
    show.either(json, || text)
}

fn storage_text(storage: &StreamStorage) -> String {
    let about = if storage.is_estimate { "about " } else { "" };
    let row = [
        format!("{about}{}", size(storage.bytes)),
        format!("{about}{}", storage.records),
        limit(storage.retention_bytes),
    ];
    let mut parts = vec![table(["Size", "Records", "Size Limit"], [row])];
    if !storage.holders.is_empty() {
        parts.push(table(
            ["Holder", "Held Records", "Held Size", "Oldest"],
            storage.holders.iter().map(holder_row),
        ));
    }
    if storage.held_bytes_above_limit > 0 {
        parts
            .push(format!("Held records exceed the size limit by {}.", size(storage.held_bytes_above_limit)));
    }
    parts.extend(storage.holders.iter().filter_map(|holder| holder.cause.as_deref()).map(plain));
    parts.extend(storage.idempotency_window_secs.map(window_text));
    parts.extend(storage.notice.as_deref().map(|notice| format!("Note: {}", plain(notice))));
    parts.join("\n")
}

fn window_text(secs: u32) -> String {
    format!("Idempotency window: {secs} seconds")
}

fn holder_row(holder: &StreamHolder) -> [String; 4] {
    let name = holder.name.as_deref().unwrap_or("(hidden from this token)");
    let oldest = holder.oldest_ms.and_then(DateTime::from_timestamp_millis);
    [
        plain(&format!("{} {name}", holder.kind)),
        holder.records.to_string(),
        size(holder.bytes),
        oldest.map(|time| time.to_rfc3339_opts(SecondsFormat::Secs, true)).unwrap_or_default(),
    ]
}

/// Parses a size limit. `10.000` may mean ten thousand, and a limit of ten bytes would empty the stream.
pub(crate) fn parse_limit(text: &str) -> Result<u64, String> {
    let bytes = hstreamdb_proto::parse::size::parse(text)?;
    if text.contains('.') && !text.contains(|c| "kKmMgGtTpP".contains(c)) {
        return Err(
            "a number of bytes has no decimal point: write it as 10000, or with a unit as 1.5GB".into()
        );
    }
    Ok(bytes)
}

/// Changes the retention of a stream and shows the result.
pub(crate) async fn alter(
    client: &Client,
    show: Show,
    name: &str,
    secs: Option<u32>,
    bytes: Option<u64>,
    window_secs: Option<u32>,
) -> Result<ExitCode> {
    let options = secs.into_iter().fold(AlterStreamOptions::new(), AlterStreamOptions::backlog_duration_secs);
    let options = bytes.into_iter().fold(options, AlterStreamOptions::retention_bytes);
    let options = window_secs.into_iter().fold(options, AlterStreamOptions::idempotency_window_secs);
    let retention = client.alter_stream(name, options).await?;
    let time = match retention.backlog_duration_secs {
        0 => UNLIMITED.to_owned(),
        secs => format!("{secs} seconds"),
    };
    let row = [name.to_owned(), time, limit(retention.retention_bytes)];
    let mut text = table(["Stream Name", "Retention Time", "Size Limit"], [row]);
    if let Some(secs) = window_secs.and(retention.idempotency_window_secs) {
        text = format!("{text}\n{}", window_text(secs));
    }
    if let Some(notice) = &retention.notice {
        text = format!("{text}\n\n{}", plain(notice));
    }
    show.either(Value::from(retention), || text)
}

/// Adds replicas and lists the streams that got them.
pub(crate) async fn raise_replicas(
    client: &Client,
    show: Show,
    name: Option<&str>,
    replicas: Option<u32>,
) -> Result<ExitCode> {
    let raised = client.raise_replicas(name, replicas).await?;
    let text = if raised.is_empty() {
        "No stream needs more replicas.".to_owned()
    } else {
        let table = replica_table(&raised);
        format!(
            "{table}\n\nNATS copies the records in the background. Wait until /healthz succeeds on all NATS servers before you stop one."
        )
    };
    show.either(Value::from(raised), || text)
}

/// Removes replicas and lists the streams that lost them.
pub(crate) async fn lower_replicas(
    client: &Client,
    show: Show,
    name: Option<&str>,
    replicas: Option<u32>,
) -> Result<ExitCode> {
    let lowered = client.lower_replicas(name, replicas).await?;
    let text = if lowered.is_empty() {
        "No stream has replicas to remove. A stream keeps those that it was created with.".to_owned()
    } else {
        replica_table(&lowered)
    };
    show.either(Value::from(lowered), || text)
}

fn replica_table(streams: &[hstreamdb::admin::StreamReplicas]) -> String {
    let rows = streams.iter().map(|stream| [stream.name.clone(), stream.replication_factor.to_string()]);
    table(["Stream Name", "Replica"], rows)
}

fn limit(bytes: u64) -> String {
    if bytes == 0 { UNLIMITED.to_owned() } else { size(bytes) }
}
