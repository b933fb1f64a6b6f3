//! `CreateConnector`, which gets its defaults before it goes to the owner.

use super::sql::settings;
use crate::cluster::ownership::Kind;
use crate::error::{Class, ServerError};
use crate::node_state::access::Access;
use crate::operations::connector;
use crate::routing::call::Call;
use crate::routing::forwarding::OwnedCall;
use crate::routing::peer::api_client;
use hstream_streams::status::status;
use hstreamdb_proto::api::{Connector, CreateConnectorRequest};
use tonic::{Code, Request, Response, Status};

pub(super) async fn create(
    node: &Access,
    mut request: Request<CreateConnectorRequest>,
) -> Result<Response<Connector>, Status> {
    let call = Call::of(&request);
    let settings = settings(node, &request).map_err(status)?;
    let given = request.get_ref().clone();
    if let Some(config) = connector::config_with_defaults(node, &given, settings) {
        request.get_mut().config = config;
    }
    let owned = OwnedCall::new(Kind::Connector, &given.name, &request);
    let here = call.respond(connector::create(node, &call, request.into_inner()).await);
    let send = |channel, request| async move { api_client(channel).create_connector(request).await };
    match owned.forward_if_refused(node, here, send).await {
        Err(taken) if settings.if_not_exists && taken.code() == Code::AlreadyExists => {
            match connector::existing(node, &given).await.ok_or(taken)? {
                (existing, None) => Ok(Response::new(existing)),
                // The response has no room for a warning.
                (_, Some(difference)) => {
                    Err(status(ServerError::explained(Class::ConnectorExists, difference)))
                }
            }
        }
        outcome => outcome,
    }
}
