//! The state of each table of a connector, its warnings and its retries.

use super::connectors::check;
use crate::{client::Client, cluster::Target, error::Result, retry::Operation, value::described};
use hstreamdb_proto::management as wire;

described! {
    /// The state of a captured or exported table.
    #[non_exhaustive]
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct TableHealth {
        /// The name in the source, or that of the exported view.
        pub table: String,
        /// The stream that has its changes.
        pub stream: String,
        /// "in_sync", "copying", "catching_up", "stale" or "failed".
        pub state: String,
        /// What is wrong, and what to do. It can be empty.
        pub reason: String,
    }
}

described! {
    /// A request that the program of a connector keeps repeating.
    #[non_exhaustive]
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct ConnectorRetry {
        /// The number of failed attempts.
        pub attempts: u32,
        /// The time of the first failure, in milliseconds since the Unix epoch.
        pub since_ms: i64,
        /// The last failure.
        pub reason: String,
    }
}

described! {
    /// The problems of a connector that do not end its run.
    #[non_exhaustive]
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct ConnectorHealth {
        /// The name of the connector.
        pub name: String,
        /// The captured or exported tables, by name. For a sink, this includes the problems of its input.
        pub tables: Vec<TableHealth>,
        /// Problems other than those of the tables and the retry.
        pub warnings: Vec<String>,
        /// Set while the program repeats a failed request.
        pub retry: Option<ConnectorRetry>,
        /// The warnings about the configuration, from the time when it was created or last changed.
        pub config_warnings: Vec<String>,
    }
}

fn from_wire(health: wire::ConnectorHealth) -> ConnectorHealth {
    let wire::ConnectorHealth { name, tables, warnings, retry, config_warnings } = health;
    let table =
        |wire::TableHealth { table, stream, state, reason }| TableHealth { table, stream, state, reason };
    let retry = retry.map(|wire::ConnectorRetry { attempts, since_ms, reason }| ConnectorRetry {
        attempts,
        since_ms: i64::try_from(since_ms).unwrap_or(i64::MAX),
        reason,
    });
    ConnectorHealth {
        name,
        tables: tables.into_iter().map(table).collect(),
        warnings,
        retry,
        config_warnings,
    }
}

impl Client {
    /// Returns the state of each table of a connector, its warnings and its retries.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` if the name is invalid, `Unimplemented` if the server lacks the call.
    pub async fn connector_health(&self, name: &str) -> Result<ConnectorHealth> {
        check("get connector health", name)?;
        let request = wire::GetConnectorHealthRequest { name: name.to_owned() };
        self.manage(Operation::read("get connector health"), Some(name), Target::Any, request)
            .await
            .map(from_wire)
    }

    /// Returns the [health](Self::connector_health) of all connectors that the token may see.
    ///
    /// # Errors
    /// `Unimplemented` if the server lacks the call.
    pub async fn check_connectors(&self) -> Result<Vec<ConnectorHealth>> {
        let request = wire::CheckConnectorsRequest {};
        let report = self.manage(Operation::read("check connectors"), None, Target::Any, request).await?;
        Ok(report.connectors.into_iter().map(from_wire).collect())
    }
}
