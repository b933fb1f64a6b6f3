//! Stores a cascade while a statement runs it.

use crate::error::{Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{CASCADES, Cascade};
use crate::store::Expect;
use crate::task::new_task;

/// A stored cascade that this node is running. If it is dropped without its end, the background work continues it.
pub(super) struct Intention<'a> {
    node: &'a Access,
    key: String,
    version: u64,
}

impl<'a> Intention<'a> {
    /// # Errors
    /// Store errors.
    pub(super) async fn store(node: &'a Access, cascade: &Cascade) -> Result<Intention<'a>> {
        Intention::write(node, format!("{CASCADES}{}", new_task()), cascade, Expect::Absent).await
    }

    /// Stores a cascade as one of this node.
    ///
    /// # Errors
    /// Another node has taken or ended it; store errors.
    pub(super) async fn write(
        node: &'a Access,
        key: String,
        cascade: &Cascade,
        expect: Expect,
    ) -> Result<Intention<'a>> {
        let value = Cascade { node: node.me().0, ..cascade.clone() }.encode()?;
        node.statements.cascades.lock().insert(key.clone());
        let mut intention = Intention { node, key, version: 0 };
        intention.version = queries(node)?.context().catalog.put(&intention.key, value, expect).await?;
        Ok(intention)
    }

    pub(super) async fn end(self) {
        let catalog = &self.node.as_server().queries.context().catalog;
        if let Err(error) = catalog.delete(&self.key, Expect::Version(self.version)).await {
            tracing::debug!(%error, "cannot remove a cascade that has ended, retrying");
        }
    }
}

impl Drop for Intention<'_> {
    fn drop(&mut self) {
        self.node.statements.cascades.lock().remove(&self.key);
    }
}

/// Whether a step may have been applied, or may succeed later without a user.
pub(super) fn is_temporary(error: &ServerError) -> bool {
    matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Unknown | Code::Cancelled)
}
