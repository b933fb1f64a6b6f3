//! `ALTER TABLE` and `DROP TABLE`.

use super::detached::run_detached;
use super::query::queries;
use super::view;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::query::TableChange;

/// Alters a table that this node serves. Returns the warnings.
pub(crate) async fn alter(node: &Access, change: TableChange) -> Result<Vec<String>> {
    run_detached(node, async move |node| queries(&node)?.alter_table(node.caller(), change).await).await
}

/// Clears the warnings of a table that this node serves.
pub(crate) async fn clear_warnings(node: &Access, name: String) -> Result<()> {
    run_detached(node, async move |node| queries(&node)?.clear_warnings(node.caller(), &name).await).await
}

/// Drops a view or a table that this node serves. Only `DROP TABLE` drops a table.
pub(crate) async fn drop_view(node: &Access, name: &str, drops_tables: bool) -> Result<()> {
    let queries = queries(node)?;
    let id = match queries.view(name).await {
        Err(error) if drops_tables && error.class() == Some(Class::ViewNotFound) => {
            return if queries.drop_unfinished_table(node.caller(), name).await? {
                Ok(())
            } else {
                Err(error)
            };
        }
        found => found?.id.clone(),
    };
    if !drops_tables {
        queries.check_not_table(node.caller(), name)?;
    }
    view::delete_here(node, id, true).await
}
