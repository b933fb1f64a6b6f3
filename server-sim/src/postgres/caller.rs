//! The client behind a session, and the checks before each of its statements.

use super::errors::pg_error;
use crate::auth::Principal;
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use hstream_pgwire::{Error, Kind, Result, code};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

/// Shared by a session and its prepared statements.
pub(super) struct Caller {
    pub node: Arc<NodeContext>,
    /// It has the rights at the time of the login.
    pub principal: Principal,
    pub user: String,
    pub database: String,
    pub process_id: i32,
    pub uses_tls: bool,
    /// Cancelled if the client leaves a page unread while other reads need its memory.
    pub stalled: CancellationToken,
}

impl Caller {
    /// Checks the token again, as the other ports do for each call.
    pub(super) fn access(&self) -> Result<Access> {
        let current = self.node.config.tokens.accept_again(&self.principal).ok_or_else(|| self.revoked())?;
        Ok(self.node.for_caller(current.with_address(self.principal.address())))
    }

    /// Admits one run of a statement. The permit counts towards the node's limit on calls.
    pub(super) fn begin(&self, kind: Kind) -> Result<(Access, OwnedSemaphorePermit)> {
        let node = self.access()?;
        let (method, count) =
            if kind.writes() { ("Execute", &node.postgres.writes) } else { ("Select", &node.postgres.reads) };
        let permit = node.calls.permit(method).map_err(|error| pg_error(&error, ""))?;
        count.fetch_add(1, Relaxed);
        Ok((node, permit))
    }

    pub(super) fn revoked(&self) -> Error {
        let message = format!(
            "the token of this session, {}, was removed; connect again with a valid token",
            self.principal.name()
        );
        Error::new(code::INVALID_AUTHORIZATION_SPECIFICATION, message).fatal()
    }
}
