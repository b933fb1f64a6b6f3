//! The systems for which a server has a connector.

use crate::show::Show;
use crate::table::table;
use crate::text::plain;
use anyhow::{Context as _, Result, bail};
use hstreamdb::Client;
use hstreamdb::admin::ConnectorKind;
use serde::Deserialize;
use serde_json::json;
use std::process::ExitCode;

/// The specification of this target lists the others.
const ALL: &str = "*";
/// The server's error code for an unknown target.
const UNIMPLEMENTED: i32 = 605;

#[derive(Default, Deserialize)]
struct Systems {
    #[serde(rename = "enum")]
    names: Vec<String>,
    /// The names whose programs come with the server.
    included: Vec<String>,
}

/// Returns `None` for upstream's server, which has no list.
async fn fetch(client: &Client, kind: ConnectorKind) -> Result<Option<Systems>> {
    match client.connector_spec(kind, ALL).await {
        Ok(text) => serde_json::from_str(&text).context("the server's list of connectors cannot be read"),
        Err(error) if error.code() == Some(UNIMPLEMENTED) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Whether this source comes with the server, and so can have one named target stream.
pub(super) async fn is_included_source(client: &Client, target: &str) -> Result<bool> {
    let sources = fetch(client, ConnectorKind::Source).await?.unwrap_or_default();
    Ok(sources.included.iter().any(|name| name == target))
}

/// `hstream connector types`.
pub(super) async fn list(client: &Client, show: Show) -> Result<ExitCode> {
    let mut rows = Vec::new();
    for (kind, word) in [(ConnectorKind::Source, "source"), (ConnectorKind::Sink, "sink")] {
        let Some(Systems { names, included }) = fetch(client, kind).await? else {
            bail!(
                "this server cannot list its connectors; `hstream connector spec {word} none` names them in its error"
            );
        };
        rows.extend(names.into_iter().map(|name| (word, included.contains(&name), name)));
    }
    let json =
        rows.iter().map(|(kind, included, name)| json!({"kind": kind, "target": name, "included": included}));
    show.either(json.collect::<serde_json::Value>(), || {
        let origin = |included: &bool| if *included { "included" } else { "registered" };
        let rows = rows.iter().map(|(kind, included, name)| [*kind, name, origin(included)].map(plain));
        table(["Type", "System", "Program"], rows)
            + "\n`hstream connector spec TYPE SYSTEM --table` lists the settings."
    })
}
