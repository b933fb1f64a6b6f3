//! Which cluster this node is of, and calls that are meant for another one.
//!
//! The address that a cluster announces for a node may lead elsewhere from where a client stands: through a forwarded port, to a
//! server on the client's own machine, to a pod that has taken the address over. Clients therefore name the cluster in each call.

use crate::error::{Class, ServerError};
use crate::store::StoreId;
use hstreamdb_proto::metadata::CLUSTER_ID;
use http::HeaderMap;
use std::sync::Arc;
use tokio::sync::SetOnce;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// The identity of the node's cluster, once the store has told it.
#[derive(Debug, Clone, Default)]
pub(super) struct Identity(Arc<SetOnce<String>>);

impl Identity {
    /// Checks calls from now on.
    pub(super) fn set(&self, id: StoreId) {
        // There is one start, and with it one identity.
        let _ = self.0.set(id.to_string());
    }

    /// Whether a call with these headers is meant for this cluster, or for any.
    ///
    /// # Errors
    /// UNAVAILABLE, which clients take for a wrong address.
    pub(super) fn check(&self, headers: &HeaderMap) -> Result<(), Status> {
        let (Some(wanted), Some(own)) = (headers.get(CLUSTER_ID), self.0.get()) else { return Ok(()) };
        if wanted == own.as_str() {
            return Ok(());
        }
        let refused = ServerError::new(Class::OtherCluster, "the call is meant for another cluster");
        let (code, message) = refused.to_wire();
        Err(Status::new(code, message))
    }
}

/// Looks at the cluster of a call before its token: the right token of the wrong cluster would be refused with words that mislead.
#[derive(Debug, Clone)]
pub(super) struct ClusterCheck<T> {
    pub(super) identity: Identity,
    pub(super) tokens: T,
}

impl<T: Interceptor> Interceptor for ClusterCheck<T> {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        self.identity.check(request.metadata().as_ref())?;
        self.tokens.call(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::Tokens;
    use tonic::Code;

    #[test]
    fn a_call_for_another_cluster_is_refused_before_its_token_is_looked_at() {
        let identity = Identity::default();
        let tokens = Tokens::new(["secret".to_owned()]);
        let mut entrance = ClusterCheck { identity: identity.clone(), tokens };
        let mut refusal = |cluster: Option<StoreId>| {
            let mut request = Request::new(());
            if let Some(cluster) = cluster {
                request.metadata_mut().insert(CLUSTER_ID, cluster.to_string().parse().unwrap());
            }
            entrance.call(request).unwrap_err().code()
        };
        assert_eq!(refusal(Some(StoreId(2))), Code::Unauthenticated, "the node does not know yet");
        identity.set(StoreId(1));
        assert_eq!(refusal(Some(StoreId(2))), Code::Unavailable);
        assert_eq!(refusal(Some(StoreId(1))), Code::Unauthenticated);
        assert_eq!(refusal(None), Code::Unauthenticated);
    }
}
