//! Gives connectors access to the feeds of views, whose queries may belong to other nodes.

use super::prepared::run_step;
use crate::auth::Principal;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::operations::query::{delete_leftover, queries};
use crate::operations::query_progress::live_query;
use crate::routing::placement::without_redirect;
use crate::stream::check_name;
use hstream_connectors::view_feed::{ViewFeeds, ViewHealth};
use hstream_query::internal::{Conformer, Schema, SchemaColumn};
use std::sync::Weak;

/// The feeds of the cluster. The reference is weak, because the node owns its connectors.
#[derive(Debug)]
pub(crate) struct ClusterFeeds(pub(crate) Weak<NodeContext>);

impl ClusterFeeds {
    fn access(&self, caller: Principal) -> Result<Access> {
        let stopped = || ServerError::new(Class::ServerNotAvailable, "the server is stopping");
        Ok(self.0.upgrade().ok_or_else(stopped)?.for_caller(caller))
    }
}

#[async_trait::async_trait]
impl ViewFeeds for ClusterFeeds {
    async fn key(&self, caller: &Principal, view: &str) -> Result<Option<Vec<String>>> {
        queries(&self.access(caller.clone())?)?.feed_key(caller, view).await
    }

    async fn create(&self, caller: &Principal, feed: &str, view: &str) -> Result<()> {
        self.create_keyed(caller, feed, view, &[]).await
    }

    async fn has_other_key(&self, feed: &str, key: &[String]) -> bool {
        let Ok(node) = self.access(Principal::anonymous()) else { return false };
        node.as_server().queries.feed_has_other_key(feed, key).await
    }

    async fn create_keyed(&self, caller: &Principal, feed: &str, view: &str, key: &[String]) -> Result<()> {
        check_name(Class::InvalidQueryId, feed)?;
        let node = self.access(caller.clone())?;
        let queries = queries(&node)?;
        if queries.named(feed).await.is_ok() {
            return Err(ServerError::new(Class::QueryExists, feed));
        }
        queries.create(caller, queries.new_feed(caller, feed, view, key).await?).await.map(drop)
    }

    async fn set_hold(&self, caller: &Principal, feed: &str, holds_records: bool) -> Result<()> {
        let sql = format!("ALTER QUERY `{feed}` SET (HOLD_RECORDS = {holds_records});");
        match run_step(&self.access(caller.clone())?, sql).await.map_err(without_redirect) {
            Err(error) if error.code() != Code::NotFound => {
                let why = error.detail();
                let text = format!("\"hold_records\" cannot be applied to query {feed}: {why}");
                Err(ServerError::plain(error.code(), text))
            }
            _ => Ok(()),
        }
    }

    async fn transfer(&self, owner: &Principal, feed: &str) -> Result<()> {
        let sql = format!("ALTER QUERY `{feed}` OWNER TO CURRENT_USER;");
        match run_step(&self.access(owner.clone())?, sql).await.map_err(without_redirect) {
            Err(error) if error.code() != Code::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    async fn columns(&self, view: &str) -> Result<Vec<SchemaColumn>> {
        let node = self.access(Principal::anonymous())?;
        let queries = &node.as_server().queries;
        let view = queries.view(view).await?;
        if let Some(schema) = queries.schema_of(&view)?.filter(|schema| schema.is_declared()) {
            return Ok(schema.columns.clone());
        }
        let names = queries.columns_of(&view)?.into_iter().map(|(name, _)| name);
        let untyped =
            |name| SchemaColumn { name, data_type: String::new(), not_null: false, is_quoted: true };
        Ok(names.filter(|name| name != "*").map(untyped).collect())
    }

    async fn initial_rows(&self, feed: &str) -> Option<u64> {
        let node = self.access(Principal::anonymous()).ok()?;
        live_query(&node, feed).await.ok()?.report.initial_results
    }

    fn conformer(&self, schema: &Schema) -> Result<Conformer> {
        let node = self.access(Principal::anonymous())?;
        let queries = &node.as_server().queries;
        queries.context().engine()?.internals().conformer(schema).map_err(|error| queries.sql_error(&error))
    }

    async fn warning(&self, feed: &str, view: &str) -> Option<String> {
        let node = self.access(Principal::anonymous()).ok()?;
        node.as_server().queries.feed_warning(feed, view).await
    }

    async fn health(&self, feed: &str, view: &str) -> ViewHealth {
        let Ok(node) = self.access(Principal::anonymous()) else { return ViewHealth::default() };
        node.as_server().queries.export_health(feed, view).await
    }

    async fn remove(&self, feed: &str, view: &str) -> Result<()> {
        // The right to delete the connector includes its feed.
        let node = self.access(Principal::anonymous())?;
        if !node.as_server().queries.drop_feed_stream(feed, view).await? {
            return Ok(());
        }
        match delete_leftover(&node, feed).await {
            Err(error) if error.code() != Code::NotFound => {
                let text = format!("query {feed} is not deleted yet, and the server keeps trying: {error}");
                Err(ServerError::plain(Code::Unavailable, text))
            }
            _ => Ok(()),
        }
    }
}
