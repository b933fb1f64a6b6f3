//! Makes the typed management calls, which fall back to admin commands on servers before 0.7.

use crate::{
    client::Client,
    cluster::{Capabilities, NodeAddress, NodeClient, Target},
    error::{Error, ErrorKind, Result},
    retry::Operation,
};
use hstreamdb_proto::{
    management::{self, ManagementCall},
    parse::name,
};
use tonic::{Request, client::Grpc};

impl Client {
    /// Makes a management call. `name` is the name of its resource, or a prefix of names.
    ///
    /// # Errors
    /// `InvalidArgument` for a malformed name, `Unimplemented` if the server lacks the call, or the call's own errors.
    pub(super) async fn manage<C: ManagementCall>(
        &self,
        operation: Operation,
        name: Option<&str>,
        target: Target<'_>,
        request: C,
    ) -> Result<C::Response> {
        Ok(self.manage_with_node(operation, name, target, request).await?.1)
    }

    /// Finds a node for a call with settings that an earlier release would ignore. `refusal` explains why a node lacks
    /// them.
    pub(super) async fn supporting_node(
        &self,
        operation: &'static str,
        id: &str,
        refusal: impl Fn(Capabilities) -> Option<&'static str>,
    ) -> Result<Target<'static>> {
        let describe = Operation::read(operation);
        let (node, response) = self
            .cluster
            .call_response(describe, Some(id), Target::Any, |mut client| async move {
                client.describe_cluster(()).await
            })
            .await?;
        self.cluster.note_capabilities(&node, response.metadata());
        let capabilities = Capabilities::from_metadata(response.metadata()).unwrap_or_default();
        match refusal(capabilities) {
            // All nodes with the edition have the same settings, so the call can fail over.
            None if capabilities.edition.is_some() => Ok(Target::WithEdition),
            None => Ok(Target::Node(node)),
            Some(reason) => Err(Error::new(ErrorKind::Unimplemented, operation)
                .with_resource(id)
                .with_node(&node)
                .with_message(reason)),
        }
    }

    /// Like [`Client::manage`], and also returns the node that has answered.
    pub(super) async fn manage_with_node<C: ManagementCall>(
        &self,
        operation: Operation,
        name: Option<&str>,
        target: Target<'_>,
        request: C,
    ) -> Result<(NodeAddress, C::Response)> {
        if let Some(name) = name
            && let Err(bad) = name::check(name)
        {
            let error = Error::new(ErrorKind::InvalidArgument, operation.name).with_resource(name);
            return Err(error.with_message(bad.to_string()));
        }
        let max_bytes = self.cluster.settings().connection.max_receive_bytes;
        let call = |node: &NodeClient| {
            let grpc = Grpc::new(node.channel.clone()).max_decoding_message_size(max_bytes);
            management::call(grpc, Request::new(request.clone()))
        };
        let (node, response) = self.cluster.call_contact(operation, name, target, call).await?;
        Ok((node, response.into_inner()))
    }
}
