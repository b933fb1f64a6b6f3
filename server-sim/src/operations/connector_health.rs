//! Reports the state of each table of a connector, its warnings and its retries.

use crate::error::Result;
use crate::io::{ConnectorInfo, Connectors};
use crate::node_state::access::Access;
use hstream_store::concurrently;
use hstream_task::{Health, Retry, TableHealth};
use hstreamdb_proto::management as wire;

pub(crate) async fn get(node: &Access, name: &str) -> Result<wire::ConnectorHealth> {
    let connectors = &node.connector(name).await?.connectors;
    describe(connectors, connectors.get(name).await?).await
}

/// Reports on the connectors that the caller may see.
pub(crate) async fn check(node: &Access) -> Result<wire::CheckConnectorsResponse> {
    let connectors = &node.as_server().connectors;
    let visible = node.visible_connectors().await?;
    let described = concurrently::try_all(visible.into_iter().map(|shown| describe(connectors, shown)));
    Ok(wire::CheckConnectorsResponse { connectors: described.await? })
}

/// Returns the warnings for the creator of a connector. It exists, so a failure is only another warning.
pub(crate) async fn creation_warnings(node: &Access, name: &str) -> Vec<String> {
    match get(node, name).await {
        Ok(health) => health.config_warnings,
        Err(error) => vec![format!(
            "the warnings of the check cannot be read ({error}); `hstream connector test {name}` repeats it"
        )],
    }
}

async fn describe(connectors: &Connectors, shown: ConnectorInfo) -> Result<wire::ConnectorHealth> {
    let Health { tables, warnings, retry, .. } = connectors.health(&shown).await;
    let table = |TableHealth { table, stream, state, reason }| wire::TableHealth {
        table,
        stream,
        state: state.name().to_owned(),
        reason,
    };
    Ok(wire::ConnectorHealth {
        name: shown.definition.name.clone(),
        tables: tables.into_iter().map(table).collect(),
        warnings: warnings.into_values().collect(),
        retry: retry.map(|Retry { attempts, since_ms, reason }| wire::ConnectorRetry {
            attempts,
            since_ms,
            reason,
        }),
        config_warnings: connectors.config_warnings(&shown.definition).await?,
    })
}
