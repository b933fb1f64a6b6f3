//! Rejects calls that are meant for another cluster.
//!
//! From a client's network, an advertised address may lead elsewhere: to a forwarded port, to a server on the
//! client's own machine, or to a pod that has taken over the address. Clients therefore send the cluster id
//! with each call.

use crate::error::{Class, ServerError};
use crate::store::StoreId;
use hstreamdb_proto::metadata::CLUSTER_ID;
use http::HeaderMap;
use std::sync::Arc;
use tokio::sync::SetOnce;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// The cluster id, once it has been read from the store.
#[derive(Debug, Clone, Default)]
pub(super) struct Identity(Arc<SetOnce<String>>);

impl Identity {
    /// Sets the id, which enables the check.
    pub(super) fn set(&self, id: StoreId) {
        // A node starts once, so this is set once.
        let _ = self.0.set(id.to_string());
    }

    /// Checks that a call names this cluster or no cluster.
    ///
    /// # Errors
    /// UNAVAILABLE, which clients treat as a wrong address.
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

/// Checks the cluster id before the token. Otherwise a valid token for another cluster would get a misleading
/// error.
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
    fn cluster_id_is_checked_before_the_token() {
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
