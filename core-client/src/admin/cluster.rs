//! Cluster-wide calls: membership, echo and admin commands.

use crate::{
    client::Client,
    cluster::{ForNode, Node, NodeAddress, Target, nodes_of, unary},
    error::{Error, ErrorKind, Result},
    retry::Operation,
    value::{Count, described},
};
use hstreamdb_proto::{
    api::{AdminCommandRequest, EchoRequest},
    management::is_usage_text,
};

described! {
    /// A cluster, as one of its nodes reports it.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct ClusterDescription {
        /// The cluster's protocol version.
        pub protocol_version: String,
        /// All nodes, including those that are not running.
        pub nodes: Vec<Node>,
        /// Seconds since the cluster started.
        pub uptime_secs: u64 as Count,
    }
}

impl Client {
    /// Asks a node to describe the cluster. [`nodes`](Client::nodes) returns the cached node list without a request.
    ///
    /// # Errors
    /// `Unavailable` or `Timeout` when no node answers, `Closed`.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription> {
        let response = self.cluster.describe(Target::Any).await?;
        Ok(ClusterDescription {
            nodes: nodes_of(&response, &self.cluster.settings().host_mapping),
            protocol_version: response.protocol_version,
            uptime_secs: response.cluster_up_time,
        })
    }

    /// Sends a message to a node and returns the node's echo.
    ///
    /// # Errors
    /// As [`describe_cluster`](Client::describe_cluster).
    pub async fn echo(&self, message: &str) -> Result<String> {
        let request = EchoRequest { msg: message.to_owned() };
        let (node, response) = self
            .cluster
            .call_response(Operation::read("echo"), None, Target::Any, |mut client| {
                let request = request.clone();
                async move { client.echo(request).await }
            })
            .await?;
        self.cluster.note_capabilities(&node, response.metadata());
        Ok(response.into_inner().msg)
    }

    /// Runs an admin command, such as `server stats stream_counter appends`, on any node.
    ///
    /// The response is JSON text that parses as an [`AdminAnswer`](super::AdminAnswer). The client does not retry
    /// the command if the outcome is unknown.
    ///
    /// # Errors
    /// `Internal` with the usage text if the command is unknown, `OutcomeUnknown`, or the command's own errors.
    pub async fn admin_command(&self, command: &str) -> Result<String> {
        self.run_admin_command(command, Target::Any, None).await
    }

    /// Runs an admin command on the given node. Statistics commands report on that node only.
    ///
    /// # Errors
    /// As [`admin_command`](Client::admin_command).
    pub async fn admin_command_at(&self, node: &NodeAddress, command: &str) -> Result<String> {
        self.run_admin_command(command, Target::Node(node.clone()), None).await
    }

    /// Internal, for the command line: like [`admin_command_at`](Client::admin_command_at), also if nodes share an
    /// address.
    #[doc(hidden)]
    pub async fn admin_command_on(&self, node: &Node, command: &str) -> Result<String> {
        self.run_admin_command(command, Target::Node(node.address.clone()), Some(node.id)).await
    }

    async fn run_admin_command(
        &self,
        command: &str,
        target: Target<'_>,
        node_id: Option<u32>,
    ) -> Result<String> {
        let request = AdminCommandRequest { command: command.to_owned() };
        let response = unary!(
            self.cluster,
            send_admin_command(ForNode(node_id, request)),
            Operation::once("admin command"),
            Some(command),
            target
        )
        .await
        .map_err(mark_usage_error)?;
        Ok(response.result)
    }
}

/// Whether the server could not parse an admin command. It then responds with INTERNAL and the usage text.
fn is_usage_error(error: &Error) -> bool {
    error.kind() == ErrorKind::Internal && error.code().is_none() && is_usage_text(error.message())
}

/// Marks a usage error as not applied.
fn mark_usage_error(error: Error) -> Error {
    if is_usage_error(&error) { error.with_may_have_been_applied(false) } else { error }
}
