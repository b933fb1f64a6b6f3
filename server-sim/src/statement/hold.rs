//! `ALTER … SET (HOLD_RECORDS = …)`.

use super::outcome::Reply;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::operations::detached::run_detached;
use crate::operations::query::queries;
use hstream_query::engine::Kind;

/// Changes a query, a view or a table that this node serves. Returns the name of its query, and the warnings.
pub(super) async fn set_hold(node: &Access, kind: Kind, name: String, holds_records: bool) -> Result<Reply> {
    let id = if kind == Kind::View { queries(node)?.view(&name).await?.id.clone() } else { name };
    let changed = run_detached(node, async move |node| {
        let warnings = queries(&node)?.set_hold(node.caller(), &id, holds_records).await?;
        Ok(Reply::row("altered_query", id).with_warnings(warnings))
    });
    changed.await
}
