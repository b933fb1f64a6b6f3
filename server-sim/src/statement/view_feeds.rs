//! Gives connectors access to the feeds of views, whose queries may belong to other nodes.

use super::prepared::run_step;
use crate::async_method::async_method;
use crate::auth::Principal;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::context::NodeContext;
use crate::operations::query::{delete_leftover, queries};
use crate::operations::query_progress::live_query;
use crate::routing::placement::without_redirect;
use crate::stream::check_name;
use hstream_connectors::view_feed::{ViewFeeds, ViewHealth};
use hstream_query::engine::{Conformer, Schema, SchemaColumn};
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

impl ViewFeeds for ClusterFeeds {
    async_method!(
        async fn key<'a, 'b>(
            feeds: &ClusterFeeds,
            caller: &'a Principal,
            view: &'b str,
        ) -> Result<Option<Vec<String>>> {
            queries(&feeds.access(caller.clone())?)?.feed_key(caller, view).await
        }
    );

    async_method!(
        async fn create<'a, 'b, 'c>(
            feeds: &ClusterFeeds,
            caller: &'a Principal,
            feed: &'b str,
            view: &'c str,
        ) -> Result<()> {
            feeds.create_keyed(caller, feed, view, &[]).await
        }
    );

    async_method!(
        async fn has_other_key<'a, 'b>(feeds: &ClusterFeeds, feed: &'a str, key: &'b [String]) -> bool {
            let Ok(node) = feeds.access(Principal::anonymous()) else { return false };
            node.as_server().queries.feed_has_other_key(feed, key).await
        }
    );

    async_method!(
        async fn create_keyed<'a, 'b, 'c, 'd>(
            feeds: &ClusterFeeds,
            caller: &'a Principal,
            feed: &'b str,
            view: &'c str,
            key: &'d [String],
        ) -> Result<()> {
            check_name(Class::InvalidQueryId, feed)?;
            let node = feeds.access(caller.clone())?;
            let queries = queries(&node)?;
            if queries.named(feed).await.is_ok() {
                return Err(ServerError::new(Class::QueryExists, feed));
            }
            queries.create(caller, queries.new_feed(caller, feed, view, key).await?).await.map(drop)
        }
    );

    async_method!(
        async fn set_hold<'a, 'b>(
            feeds: &ClusterFeeds,
            caller: &'a Principal,
            feed: &'b str,
            holds_records: bool,
        ) -> Result<()> {
            let sql = format!("ALTER QUERY `{feed}` SET (HOLD_RECORDS = {holds_records});");
            match run_step(&feeds.access(caller.clone())?, sql).await.map_err(without_redirect) {
                Err(error) if error.code() != Code::NotFound => {
                    let why = error.detail();
                    let text = format!("\"hold_records\" cannot be applied to query {feed}: {why}");
                    Err(ServerError::plain(error.code(), text))
                }
                _ => Ok(()),
            }
        }
    );

    async_method!(
        async fn transfer<'a, 'b>(feeds: &ClusterFeeds, owner: &'a Principal, feed: &'b str) -> Result<()> {
            let sql = format!("ALTER QUERY `{feed}` OWNER TO CURRENT_USER;");
            match run_step(&feeds.access(owner.clone())?, sql).await.map_err(without_redirect) {
                Err(error) if error.code() != Code::NotFound => Err(error),
                _ => Ok(()),
            }
        }
    );

    async_method!(
        async fn columns<'a>(feeds: &ClusterFeeds, view: &'a str) -> Result<Vec<SchemaColumn>> {
            let node = feeds.access(Principal::anonymous())?;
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
    );

    async_method!(
        async fn initial_rows<'a>(feeds: &ClusterFeeds, feed: &'a str) -> Option<u64> {
            let node = feeds.access(Principal::anonymous()).ok()?;
            live_query(&node, feed).await.ok()?.report.initial_results
        }
    );

    fn conformer(&self, schema: &Schema) -> Result<Conformer> {
        let node = self.access(Principal::anonymous())?;
        let queries = &node.as_server().queries;
        queries.context().engine().conformer(schema).map_err(|error| queries.sql_error(&error))
    }

    async_method!(
        async fn warning<'a, 'b>(feeds: &ClusterFeeds, feed: &'a str, view: &'b str) -> Option<String> {
            let node = feeds.access(Principal::anonymous()).ok()?;
            node.as_server().queries.feed_warning(feed, view).await
        }
    );

    async_method!(
        async fn health<'a, 'b>(feeds: &ClusterFeeds, feed: &'a str, view: &'b str) -> ViewHealth {
            let Ok(node) = feeds.access(Principal::anonymous()) else { return ViewHealth::default() };
            node.as_server().queries.export_health(feed, view).await
        }
    );

    async_method!(
        async fn remove<'a, 'b>(feeds: &ClusterFeeds, feed: &'a str, view: &'b str) -> Result<()> {
            // The right to delete the connector includes its feed.
            let node = feeds.access(Principal::anonymous())?;
            if !node.as_server().queries.drop_feed_stream(feed, view).await? {
                return Ok(());
            }
            match delete_leftover(&node, feed).await {
                Err(error) if error.code() != Code::NotFound => {
                    let text =
                        format!("query {feed} is not deleted yet, and the server keeps trying: {error}");
                    Err(ServerError::plain(Code::Unavailable, text))
                }
                _ => Ok(()),
            }
        }
    );
}
