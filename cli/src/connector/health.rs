//! Shows the tables and the warnings of a connector.

use crate::table::table;
use crate::text::plain;
use anstream::eprintln;
use anyhow::Result;
use hstreamdb::admin::{ConnectorHealth, ConnectorInfo};
use hstreamdb::{Client, ErrorKind, bindings::Value};
use serde_json::Value as Json;

/// Returns the health of a connector, unless the server lacks the call.
pub(super) async fn fetch(client: &Client, name: &str) -> Result<Option<ConnectorHealth>> {
    match client.connector_health(name).await {
        Err(error) if error.kind() == ErrorKind::Unimplemented => Ok(None),
        health => Ok(Some(health?)),
    }
}

/// Prints the warnings about a new configuration. It is stored, so a failure does not fail the command.
pub(super) async fn print_config_warnings(client: &Client, name: &str) {
    for warning in client.connector_health(name).await.into_iter().flat_map(|health| health.config_warnings) {
        eprintln!("Warning: {}", plain(&warning));
    }
}

/// Returns one object with the fields of both.
pub(super) fn as_json(connector: ConnectorInfo, health: Option<ConnectorHealth>) -> Json {
    let mut json: Json = Value::from(connector).into();
    if let (Json::Object(fields), Some(Json::Object(more))) =
        (&mut json, health.map(|one| Value::from(one).into()))
    {
        fields.extend(more);
    }
    json
}

/// Returns a line break and the list of the tables, or nothing if there are none.
pub(super) fn tables(health: Option<&ConnectorHealth>) -> String {
    let Some(health) = health.filter(|health| !health.tables.is_empty()) else { return String::new() };
    let rows = health.tables.iter().map(|one| [&*one.table, &one.stream, &one.state, &one.reason].map(plain));
    format!("\n{}", table(["Table", "Stream", "State", "Reason"], rows))
}
