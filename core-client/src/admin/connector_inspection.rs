//! Tests of connector configurations, and the streams that sources offer.

use super::connectors::{CONNECTOR_CALL_TIMEOUT, ConnectorKind, check, owner};
use crate::{client::Client, cluster::Target, error::Result, retry::Operation, value::described};
use hstreamdb_proto::extension::{
    self as wire, InspectConnectorRequest, LIST_SOURCE_STREAMS, ListSourceStreamsResponse, TEST_CONNECTOR,
    TestConnectorResponse,
};

described! {
    /// The outcome of a connector test that has passed.
    #[non_exhaustive]
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct ConnectorTest {
        /// Effects of the configuration that may be unexpected.
        pub warnings: Vec<String>,
    }
}

described! {
    /// A field that a source declares.
    #[non_exhaustive]
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct SourceColumn {
        /// The name of the field.
        pub name: String,
        /// Such as `string`, `integer` or `timestamp`. It is `any` if the source declares no single type.
        pub data_type: String,
    }
}

described! {
    /// A stream that a source offers.
    #[non_exhaustive]
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct SourceStream {
        /// The name in the source, with its namespace if it has one.
        pub name: String,
        /// The top-level fields, by name.
        pub columns: Vec<SourceColumn>,
        /// The supported modes: "full_refresh", "incremental" or both.
        pub sync_modes: Vec<String>,
        /// The mode in which the connector reads the stream, if its settings select it.
        pub sync_mode: Option<String>,
        /// The field that increases with each new or changed record, if there is one.
        pub cursor: Option<String>,
        /// The fields that identify a record.
        pub primary_key: Vec<String>,
        /// The stream that receives the records, once a run has selected this stream.
        pub target_stream: Option<String>,
        /// Whether the next run continues from a saved position.
        pub has_position: bool,
    }
}

impl From<wire::SourceStream> for SourceStream {
    fn from(stream: wire::SourceStream) -> Self {
        let column = |wire::SourceColumn { name, r#type }| SourceColumn { name, data_type: r#type };
        SourceStream {
            name: stream.name,
            columns: stream.columns.into_iter().map(column).collect(),
            sync_modes: stream.sync_modes,
            sync_mode: stream.sync_mode,
            cursor: stream.cursor,
            primary_key: stream.primary_key,
            target_stream: stream.target_stream,
            has_position: stream.has_position,
        }
    }
}

fn named(operation: &'static str, name: &str) -> Result<InspectConnectorRequest> {
    check(operation, name)?;
    Ok(InspectConnectorRequest { name: name.to_owned(), ..Default::default() })
}

fn unnamed(kind: &ConnectorKind, target: &str, config: &str) -> InspectConnectorRequest {
    let r#type = kind.name().to_owned();
    let target = target.to_owned();
    let config = config.to_owned();
    InspectConnectorRequest { name: String::new(), r#type, target, config }
}

impl Client {
    /// Checks a configuration without creating anything. For a source, it also checks that the selected streams exist.
    ///
    /// The arguments and time limits are those of [`create_connector`](Self::create_connector).
    ///
    /// # Errors
    /// - `FailedPrecondition` (604) if the configuration is rejected. [`extra`](crate::Error::extra) has the reason.
    /// - `Unimplemented` if the server has no program for the system (605), or lacks this call.
    pub async fn test_connector_config(
        &self,
        kind: ConnectorKind,
        target: &str,
        config: &str,
    ) -> Result<ConnectorTest> {
        self.test("test connector config", unnamed(&kind, target, config)).await
    }

    /// Checks the stored configuration of a connector, without interrupting it.
    ///
    /// # Errors
    /// `NotFound`, and the errors of [`test_connector_config`](Self::test_connector_config).
    pub async fn test_connector(&self, name: &str) -> Result<ConnectorTest> {
        self.test("test connector", named("test connector", name)?).await
    }

    /// Lists the streams that a source offers with a configuration, without creating anything.
    ///
    /// # Errors
    /// As [`test_connector_config`](Self::test_connector_config).
    pub async fn discover_source_streams(&self, target: &str, config: &str) -> Result<Vec<SourceStream>> {
        self.source_streams("discover source streams", unnamed(&ConnectorKind::Source, target, config)).await
    }

    /// Lists the streams that a source connector can read, and how it reads them. The list can be up to a day old.
    ///
    /// # Errors
    /// `FailedPrecondition` for a sink, and the errors of [`test_connector`](Self::test_connector).
    pub async fn list_connector_streams(&self, name: &str) -> Result<Vec<SourceStream>> {
        self.source_streams("list connector streams", named("list connector streams", name)?).await
    }

    async fn test(&self, operation: &'static str, request: InspectConnectorRequest) -> Result<ConnectorTest> {
        let TestConnectorResponse { warnings } = self.inspect(operation, TEST_CONNECTOR, request).await?;
        Ok(ConnectorTest { warnings })
    }

    async fn source_streams(
        &self,
        operation: &'static str,
        request: InspectConnectorRequest,
    ) -> Result<Vec<SourceStream>> {
        let ListSourceStreamsResponse { streams } =
            self.inspect(operation, LIST_SOURCE_STREAMS, request).await?;
        Ok(streams.into_iter().map(SourceStream::from).collect())
    }

    async fn inspect<T: prost::Message + Default + 'static>(
        &self,
        operation: &'static str,
        path: &'static str,
        request: InspectConnectorRequest,
    ) -> Result<T> {
        let operation = Operation::read(operation).with_min_timeout(CONNECTOR_CALL_TIMEOUT);
        let (resource, target) = match request.name.as_str() {
            "" => (request.target.as_str(), Target::Any),
            name => (name, owner(name)),
        };
        self.cluster.call_extension(operation, Some(resource), target, path, request.clone()).await
    }
}
