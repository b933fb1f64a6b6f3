//! Routes the request of a client, whatever its protocol: messages and server errors go in and out.

use super::forwarded_identity::is_forwarded;
use super::forwarding::{Destination, Role, forward};
use super::origin::Origin;
use super::peer::untyped_client;
use super::placement;
use crate::cluster::NodeId;
use crate::cluster::ownership::Kind;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use hstream_streams::status::{IS_EXPLAINED, status};
use hstreamdb_proto::internal::call_unary;
use hstreamdb_proto::metadata::{OWNER_UNREACHABLE, STATEMENT_OWNER};
use hstreamdb_proto::sql_error::{Diagnosis, Violation};
use prost::Message;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

/// Response metadata that tells a forwarding node that the call is already in an audit log.
pub(crate) const LOGGED: &str = "x-hstream-audit-logged";

/// The routing state of one request. The default is a request that starts on this node.
#[derive(Debug, Default)]
pub(crate) struct Call {
    /// Whether another node has forwarded it.
    pub is_forwarded: bool,
    is_logged: AtomicBool,
    is_owner_unreachable: AtomicBool,
    /// The owner that has served it in place of this node.
    served_by: OnceLock<NodeId>,
}

impl Call {
    /// Begins a gRPC call. [`Call::respond`] ends it.
    pub(crate) fn of<T>(request: &Request<T>) -> Call {
        Call { is_forwarded: is_forwarded(request.metadata()), ..Call::default() }
    }

    /// Returns the owner of a resource, unless it is this node.
    ///
    /// # Errors
    /// `WrongServer` if this node is isolated, or if the request would be forwarded a second time; those of
    /// [`placement::owner`].
    pub(crate) async fn other_owner(
        &self,
        node: &Access,
        kind: Kind,
        id: &str,
    ) -> Result<Option<Destination>> {
        if self.is_forwarded || node.is_isolated() {
            return placement::here(node, kind, id).await.map(|()| None);
        }
        let owner = placement::owner(node, kind, id).await?;
        Ok((owner != node.me()).then_some(Destination { node: owner, role: Role::Owner(kind) }))
    }

    /// Lets another node serve the request, as the unary call `path`.
    ///
    /// # Errors
    /// Those of [`forward`].
    pub(crate) async fn forward<Q: Message + 'static, R: Message + Default>(
        &self,
        node: &Access,
        to: Destination,
        path: &'static str,
        message: Q,
    ) -> Result<R> {
        let send =
            |channel, request| async move { call_unary(&mut untyped_client(channel), path, request).await };
        let origin = Origin::of(&Request::new(()));
        // Most requests are not forwarded, and their futures stay small.
        let outcome = Box::pin(forward(node, to, &origin, message, send)).await;
        let keys = outcome.as_ref().map_or_else(Status::metadata, Response::metadata);
        self.is_logged.store(keys.contains_key(LOGGED), Ordering::Relaxed);
        self.is_owner_unreachable.store(keys.contains_key(OWNER_UNREACHABLE), Ordering::Relaxed);
        if outcome.is_ok() && matches!(to.role, Role::Owner(_)) {
            self.served_by.get_or_init(|| to.node);
        }
        outcome.map(Response::into_inner).map_err(server_error)
    }

    /// If the request was forwarded, adds the address at which its client reaches the owner.
    pub(crate) fn name_owner<T>(&self, node: &Access, request: &Request<T>, keys: &mut MetadataMap) {
        let Some(owner) = self.served_by.get().and_then(|id| node.members().get(*id).cloned()) else {
            return;
        };
        let listener = Origin::of(request).listener;
        let address = owner.advertised.through(listener.as_deref()).first().map(ToString::to_string);
        if let Some(address) = address.and_then(|address| address.parse().ok()) {
            keys.insert(STATEMENT_OWNER, address);
        }
    }

    /// Prepares another attempt if the error says that the resource has moved. Only the node that the client called
    /// does that.
    pub(crate) fn try_reroute(&self, error: &ServerError) -> bool {
        let reroutes = error.class() == Some(Class::WrongServer)
            && !self.is_forwarded
            && !self.is_owner_unreachable.load(Ordering::Relaxed);
        if reroutes {
            // The node that refused has written no audit line.
            self.is_logged.store(false, Ordering::Relaxed);
        }
        reroutes
    }

    /// Notes the error of a step that was routed by itself, so that the client waits for the next owner.
    pub(crate) fn note_refused_step(&self, node: &Access, error: &ServerError) {
        let is_unreachable = error.class() == Some(Class::WrongServer) && !node.is_isolated();
        self.is_owner_unreachable.store(is_unreachable, Ordering::Relaxed);
    }

    /// Returns whether this node must write the audit line, because no other node has. A forwarding node is told not
    /// to.
    pub(crate) fn claim_audit_line(&self) -> bool {
        !self.is_logged.swap(self.is_forwarded, Ordering::Relaxed)
    }

    /// Converts the outcome for gRPC, with the metadata that clients and forwarding nodes act on.
    pub(crate) fn respond<R>(&self, outcome: Result<R>) -> Result<Response<R>, Status> {
        let mut outcome = outcome.map(Response::new).map_err(status);
        let keys = outcome.as_mut().map_or_else(Status::metadata_mut, Response::metadata_mut);
        for (key, is_set) in [(LOGGED, &self.is_logged), (OWNER_UNREACHABLE, &self.is_owner_unreachable)] {
            if is_set.load(Ordering::Relaxed) {
                keys.insert(key, 1.into());
            }
        }
        outcome
    }
}

/// Converts the status of a call to another node.
pub(super) fn server_error(status: Status) -> ServerError {
    let error = ServerError::from_wire(status.code(), status.message());
    let trailers = status.metadata();
    let Some(diagnosis) = Diagnosis::read(trailers) else { return error };
    let is_explained = trailers.contains_key(IS_EXPLAINED);
    let error = error.with_diagnosis(diagnosis).with_violation(Violation::read(trailers));
    if is_explained { error.with_explanation() } else { error }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::sql_error::SqlState;

    #[test]
    fn only_a_moved_resource_reroutes_a_call_and_its_audit_line_stays_due() {
        let (moved, refused) =
            (placement::wrong_node(Kind::Query), || Call { is_logged: true.into(), ..Call::default() });
        assert!(!refused().try_reroute(&ServerError::new(Class::ServerNotAvailable, "x")));
        assert!(!Call { is_forwarded: true, ..refused() }.try_reroute(&moved));
        assert!(!Call { is_owner_unreachable: true.into(), ..refused() }.try_reroute(&moved));
        let call = refused();
        assert!(call.try_reroute(&moved) && call.claim_audit_line());
    }

    #[test]
    fn an_error_of_another_node_keeps_its_subject() {
        for error in [
            ServerError::explained(Class::ServerNotAvailable, "the table is busy"),
            ServerError::new(Class::ViewExists, "v"),
            ServerError::explained(Class::ViewExists, "v is a table"),
            ServerError::new(Class::ServerNotAvailable, "the server is stopping"),
            ServerError::explained(Class::ServerNotAvailable, "view v is not ready: it is busy; try again"),
        ] {
            assert_eq!(server_error(status(error.clone())), error);
        }
    }

    #[test]
    fn an_error_of_another_node_keeps_its_diagnosis() {
        let bare = ServerError::new(
            Class::InvalidQuerySql,
            "Bind exception at <line 2, column 8>: division by zero",
        );
        for bare in [bare, ServerError::plain(tonic::Code::FailedPrecondition, "use CASCADE")] {
            let new = bare.clone().with_diagnosis(Diagnosis {
                state: SqlState::InvalidText,
                position: Some((1, 3)),
                message_start: 4,
            });
            assert_eq!(
                (new.to_wire(), new.class(), new.to_string()),
                (bare.to_wire(), bare.class(), bare.to_string())
            );
            assert_eq!(server_error(status(new.clone())), new);
        }
    }
}
