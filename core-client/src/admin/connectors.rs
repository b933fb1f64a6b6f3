//! Management of connectors, the programs that the cluster runs to import and export records.

use super::{names, timestamp_ms};
use crate::{
    client::Client,
    cluster::{Resource, Target, unary},
    error::{Error, ErrorKind, Result},
    retry::Operation,
    row::{self, Row},
    value::{IntoValue, Shape, Value, described},
};
use hstreamdb_proto::api::{self, ErrorCode, ResourceType};
use hstreamdb_proto::extension::{
    RESET_CONNECTOR_STREAM, RUN_CONNECTOR, ResetConnectorStreamRequest, RunConnectorRequest,
    RunConnectorResponse,
};
use std::{fmt, time::Duration};

/// Timeout for calls that wait for a connector program to describe itself, validate its configuration or shut down.
///
/// The server limits the program's time (`answer-within`) and then responds, so this is only a fallback. A shorter
/// timeout could expire first and lose the reason for a rejection. A broken connection still ends the call
/// immediately.
pub(crate) const CONNECTOR_CALL_TIMEOUT: Duration = Duration::from_hours(1);

/// The direction in which a connector moves records.
#[non_exhaustive]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum ConnectorKind {
    /// From another system into streams.
    Source,
    /// Out of streams into another system.
    Sink,
    /// A kind that this client version does not know.
    Unknown(String),
}

impl ConnectorKind {
    fn from_wire(text: String) -> Self {
        match text.to_ascii_uppercase().as_str() {
            "SOURCE" => ConnectorKind::Source,
            "SINK" => ConnectorKind::Sink,
            _ => ConnectorKind::Unknown(text),
        }
    }

    /// Returns the kind with this [`name`](Self::name), case-insensitive, or `None` if the name is unknown.
    pub fn from_name(name: &str) -> Option<Self> {
        match ConnectorKind::from_wire(name.to_owned()) {
            ConnectorKind::Unknown(_) => None,
            known => Some(known),
        }
    }

    /// Returns `SOURCE`, `SINK`, or the server's name for an unknown kind.
    pub fn name(&self) -> &str {
        match self {
            ConnectorKind::Source => "SOURCE",
            ConnectorKind::Sink => "SINK",
            ConnectorKind::Unknown(text) => text,
        }
    }
}

/// The state of a connector.
#[non_exhaustive]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum ConnectorState {
    /// Created but not yet started.
    New,
    /// Running.
    Running,
    /// Stopped on request.
    Stopped,
    /// The connector program exited with an error.
    Failed,
    /// The connector program finished successfully.
    Completed,
    /// Deleted.
    Deleted,
    /// A state that this client version does not know.
    Unknown(String),
}

impl ConnectorState {
    fn from_wire(text: String) -> Self {
        match text.as_str() {
            "NEW" => ConnectorState::New,
            "RUNNING" => ConnectorState::Running,
            "STOPPED" => ConnectorState::Stopped,
            "FAILED" => ConnectorState::Failed,
            "COMPLETED" => ConnectorState::Completed,
            "DELETED" => ConnectorState::Deleted,
            _ => ConnectorState::Unknown(text),
        }
    }

    /// Returns the name in upper case, as servers send it.
    pub fn name(&self) -> &str {
        match self {
            ConnectorState::New => "NEW",
            ConnectorState::Running => "RUNNING",
            ConnectorState::Stopped => "STOPPED",
            ConnectorState::Failed => "FAILED",
            ConnectorState::Completed => "COMPLETED",
            ConnectorState::Deleted => "DELETED",
            ConnectorState::Unknown(text) => text,
        }
    }
}

impl IntoValue for ConnectorKind {
    const SHAPE: Shape = Shape::Text;

    fn into_value(self) -> Value {
        Value::Text(self.name().to_owned())
    }
}

impl IntoValue for ConnectorState {
    const SHAPE: Shape = Shape::Text;

    fn into_value(self) -> Value {
        Value::Text(self.name().to_owned())
    }
}

described! {
    /// The configuration and the state of a connector.
    #[non_exhaustive]
    #[derive(Clone, PartialEq)]
    pub struct ConnectorInfo {
        /// Name, unique in the cluster.
        pub name: String,
        /// The direction: `SOURCE` or `SINK`.
        pub kind: ConnectorKind,
        /// The external system, such as `mysql`.
        pub target: String,
        /// Creation time in milliseconds since the Unix epoch, if the server reports it.
        pub created_ms: Option<i64>,
        /// `NEW`, `RUNNING`, `STOPPED`, `FAILED`, `COMPLETED` or `DELETED`.
        pub state: ConnectorState,
        /// The configuration as JSON text. It may contain secrets.
        pub config: String,
        /// The connector's progress, as its program reports it.
        pub offsets: Vec<Row>,
        /// Id of the connector's task.
        pub task_id: String,
        /// The node that runs the connector, as the server reports it.
        pub node: String,
        /// State of the connector's container.
        pub docker_status: String,
        /// Image of the connector's container.
        pub image: String,
    }
}

impl fmt::Debug for ConnectorInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectorInfo")
            .field("name", &self.name)
            .field("kind", &self.kind)
            .field("target", &self.target)
            .field("created_ms", &self.created_ms)
            .field("state", &self.state)
            .field("offsets", &self.offsets)
            .field("task_id", &self.task_id)
            .field("node", &self.node)
            .field("docker_status", &self.docker_status)
            .field("image", &self.image)
            .finish_non_exhaustive()
    }
}

impl From<api::Connector> for ConnectorInfo {
    fn from(connector: api::Connector) -> Self {
        ConnectorInfo {
            name: connector.name,
            kind: ConnectorKind::from_wire(connector.r#type),
            target: connector.target,
            created_ms: timestamp_ms(connector.creation_time),
            state: ConnectorState::from_wire(connector.status),
            config: connector.config,
            offsets: connector.offsets.into_iter().map(row::from_wire).collect(),
            task_id: connector.task_id,
            node: connector.node,
            docker_status: connector.docker_status,
            image: connector.image,
        }
    }
}

pub(super) fn check(operation: &'static str, name: &str) -> Result<()> {
    names::check(operation, ErrorCode::ConnectorInvalidObjectIdentifier, name)
}

pub(super) fn owner(name: &str) -> Target<'_> {
    Target::Named(ResourceType::ResConnector, name)
}

impl Client {
    /// Creates and starts a connector for an external system such as `mysql`.
    ///
    /// `config` is the JSON configuration of the connector program; see [`connector_spec`](Self::connector_spec).
    /// The server responds after the program has validated it, which can take a minute. The server limits that time.
    /// The client waits up to an hour, unless `total_timeout_ms` is set.
    ///
    /// # Errors
    /// - `AlreadyExists` (601).
    /// - `InvalidArgument` if the name (603) or the kind (602) is invalid.
    /// - `FailedPrecondition` (604) if the program rejects the configuration. [`extra`](crate::Error::extra) has the
    ///   reason.
    /// - `Unimplemented` (605) if the server has no program for the system, or does not support connectors.
    /// - `OutcomeUnknown` if the connection broke after the request was sent. The client does not retry; check with
    ///   [`get_connector`](Self::get_connector).
    pub async fn create_connector(
        &self,
        name: &str,
        kind: ConnectorKind,
        target: &str,
        config: &str,
    ) -> Result<ConnectorInfo> {
        check("create connector", name)?;
        let request = api::CreateConnectorRequest {
            name: name.to_owned(),
            r#type: kind.name().to_owned(),
            target: target.to_owned(),
            config: config.to_owned(),
        };
        let operation = Operation::once("create connector").with_min_timeout(CONNECTOR_CALL_TIMEOUT);
        let connector =
            unary!(self.cluster, create_connector(request), operation, Some(name), owner(name)).await?;
        Ok(connector.into())
    }

    /// Lists all connectors, except deleted ones.
    ///
    /// # Errors
    /// `Unimplemented` if the server does not support connectors, `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_connectors(&self) -> Result<Vec<ConnectorInfo>> {
        let operation = Operation::read("list connectors");
        let request = api::ListConnectorsRequest {};
        let response = unary!(self.cluster, list_connectors(request), operation, None).await?;
        Ok(response.connectors.into_iter().map(ConnectorInfo::from).collect())
    }

    /// Returns the configuration and the state of a connector.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` if the name is invalid, and the errors of
    /// [`list_connectors`](Self::list_connectors).
    pub async fn get_connector(&self, name: &str) -> Result<ConnectorInfo> {
        check("get connector", name)?;
        let request = api::GetConnectorRequest { name: name.to_owned() };
        let operation = Operation::read("get connector");
        let connector =
            unary!(self.cluster, get_connector(request), operation, Some(name), self.fresh_owner(name))
                .await?;
        Ok(connector.into())
    }

    /// Returns the JSON schema of the configuration for a target system, as text. The same time limits apply as for
    /// [`create_connector`](Self::create_connector).
    ///
    /// # Errors
    /// `Unimplemented` (605) if the server has no program for the system, and the errors of
    /// [`list_connectors`](Self::list_connectors).
    pub async fn connector_spec(&self, kind: ConnectorKind, target: &str) -> Result<String> {
        let request =
            api::GetConnectorSpecRequest { r#type: kind.name().to_owned(), target: target.to_owned() };
        let operation = Operation::read("get connector spec").with_min_timeout(CONNECTOR_CALL_TIMEOUT);
        let response = unary!(self.cluster, get_connector_spec(request), operation, Some(target)).await?;
        Ok(response.spec)
    }

    /// Returns `count` lines of a connector's log, starting at line `begin`. Lines are numbered from 1.
    ///
    /// # Errors
    /// `InvalidArgument` if `begin` is 0 or a number exceeds 2^31 - 1, and the errors of
    /// [`get_connector`](Self::get_connector).
    pub async fn connector_logs(&self, name: &str, begin: u32, count: u32) -> Result<String> {
        check("get connector logs", name)?;
        let (Some(begin), Ok(count)) =
            (i32::try_from(begin).ok().filter(|begin| *begin > 0), i32::try_from(count))
        else {
            return Err(Error::new(ErrorKind::InvalidArgument, "get connector logs")
                .with_resource(name)
                .with_message("lines are counted from 1 to 2147483647"));
        };
        let request = api::GetConnectorLogsRequest { name: name.to_owned(), begin, count };
        let operation = Operation::read("get connector logs");
        let response =
            unary!(self.cluster, get_connector_logs(request), operation, Some(name), self.fresh_owner(name))
                .await?;
        Ok(response.logs)
    }

    /// Changes the configuration of a connector and restarts it.
    ///
    /// The fields of the JSON object `config` replace the existing fields of the same name. The same time limits
    /// apply as for [`create_connector`](Self::create_connector).
    ///
    /// # Errors
    /// `NotFound`, `FailedPrecondition` (604) as for [`create_connector`](Self::create_connector), `Unimplemented`,
    /// `OutcomeUnknown`.
    pub async fn alter_connector_config(&self, name: &str, config: &str) -> Result<()> {
        check("alter connector config", name)?;
        let request = api::AlterConnectorConfigRequest { name: name.to_owned(), config: config.to_owned() };
        let operation = Operation::once("alter connector config").with_min_timeout(CONNECTOR_CALL_TIMEOUT);
        unary!(self.cluster, alter_connector_config(request), operation, Some(name), owner(name)).await
    }

    /// Pauses a connector, which keeps its position. The program gets a grace period to exit. The same time limits
    /// apply as for [`create_connector`](Self::create_connector).
    ///
    /// # Errors
    /// `NotFound`, `Unimplemented`, `OutcomeUnknown` as for [`create_connector`](Self::create_connector).
    pub async fn pause_connector(&self, name: &str) -> Result<()> {
        check("pause connector", name)?;
        let request = api::PauseConnectorRequest { name: name.to_owned() };
        let operation = Operation::once("pause connector").with_min_timeout(CONNECTOR_CALL_TIMEOUT);
        unary!(self.cluster, pause_connector(request), operation, Some(name), owner(name)).await
    }

    /// Resumes a connector from the position where it stopped.
    ///
    /// # Errors
    /// As [`pause_connector`](Self::pause_connector).
    pub async fn resume_connector(&self, name: &str) -> Result<()> {
        check("resume connector", name)?;
        let request = api::ResumeConnectorRequest { name: name.to_owned() };
        let operation = Operation::once("resume connector").with_min_timeout(CONNECTOR_CALL_TIMEOUT);
        unary!(self.cluster, resume_connector(request), operation, Some(name), owner(name)).await
    }

    /// Starts the next run of a connector now, without waiting for its interval or back-off. Returns `false` if a run
    /// is already in progress. It does not wait for the run to end.
    ///
    /// # Errors
    /// `FailedPrecondition` if the connector is paused, and the errors of [`pause_connector`](Self::pause_connector).
    pub async fn run_connector(&self, name: &str) -> Result<bool> {
        check("run connector", name)?;
        let request = RunConnectorRequest { name: name.to_owned() };
        let operation = Operation::once("run connector").with_min_timeout(CONNECTOR_CALL_TIMEOUT);
        let RunConnectorResponse { started } =
            self.cluster.call_extension(operation, Some(name), owner(name), RUN_CONNECTOR, request).await?;
        Ok(started)
    }

    /// Makes a source read one of its streams from the beginning. `stream` is its name in the source.
    ///
    /// The other streams keep their positions, and stored records stay. The connector restarts unless it is paused.
    /// A sink exports `stream` again, or all its streams if `stream` is empty. The sink of a view replaces its table's
    /// rows.
    ///
    /// # Errors
    /// `FailedPrecondition` if the connector has not read that stream, or has one position for all its
    /// streams. Also the errors of [`pause_connector`](Self::pause_connector).
    pub async fn reset_connector_stream(&self, name: &str, stream: &str) -> Result<()> {
        check("reset connector stream", name)?;
        let request = ResetConnectorStreamRequest { name: name.to_owned(), stream: stream.to_owned() };
        let operation = Operation::once("reset connector stream").with_min_timeout(CONNECTOR_CALL_TIMEOUT);
        self.cluster.call_extension(operation, Some(name), owner(name), RESET_CONNECTOR_STREAM, request).await
    }

    /// Stops and deletes a connector. The data that it has written is kept.
    ///
    /// # Errors
    /// As [`pause_connector`](Self::pause_connector).
    pub async fn delete_connector(&self, name: &str) -> Result<()> {
        check("delete connector", name)?;
        let request = api::DeleteConnectorRequest { name: name.to_owned() };
        let operation = Operation::once("delete connector").with_min_timeout(CONNECTOR_CALL_TIMEOUT);
        unary!(self.cluster, delete_connector(request), operation, Some(name), owner(name)).await
    }

    /// Targets the connector's owner, bypassing the cache. Nodes serve these calls from memory, so a former owner
    /// would report that the connector does not exist.
    fn fresh_owner<'a>(&self, name: &'a str) -> Target<'a> {
        self.cluster.forget_owner(&Resource::Named(ResourceType::ResConnector, name.to_owned()));
        owner(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_connector_kinds_and_states_are_preserved() {
        assert_eq!(ConnectorKind::from_wire("source".into()), ConnectorKind::Source);
        assert_eq!(ConnectorKind::from_wire("Mirror".into()).name(), "Mirror");
        assert_eq!(ConnectorState::from_wire("RUNNING".into()), ConnectorState::Running);
        assert_eq!(ConnectorState::from_wire("DREAMING".into()).name(), "DREAMING");
    }

    #[test]
    fn debug_hides_the_configuration() {
        let wire = api::Connector { config: "hunter2".into(), name: "c".into(), ..Default::default() };
        let shown = format!("{:?}", ConnectorInfo::from(wire));
        assert!(shown.contains("\"c\"") && !shown.contains("hunter2"), "{shown}");
    }
}
