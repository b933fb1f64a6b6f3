//! Authorisation: the one place where callers' rights are checked.
//!
//! Handlers reach streams and their resources only through [`Access`], whose methods take the operation and
//! the stream. The server's own work uses [`NodeContext::as_server`].

use super::context::NodeContext;
use super::resources::Resources;
use crate::auth::{Principal, Right, StreamPattern, Tokens};
use crate::error::{Class, Result, ServerError};
use crate::io::ConnectorInfo;
use crate::query::{self, Queries};
use crate::stats::SubscriptionStats;
use crate::store::ShardId;
use crate::stream::holds::{ReaderId, ReaderKind};
use crate::stream::{ReplicaWarning, Stream, replica_warnings};
use crate::subscription::Definition;
use hstreamdb_proto::sql_error::SqlState;
use std::ops::Deref;
use std::sync::Arc;
use tonic::{Code, Extensions};

static ALL_STREAMS: StreamPattern = StreamPattern::Beginning(String::new());

/// Access to a node with the rights of one caller.
#[derive(Debug, Clone)]
pub(crate) struct Access {
    node: Arc<NodeContext>,
    caller: Principal,
}

/// Exposes the parts of the node that need no rights.
impl Deref for Access {
    type Target = NodeContext;

    fn deref(&self) -> &NodeContext {
        &self.node
    }
}

impl Access {
    pub(super) fn new(node: Arc<NodeContext>, caller: Principal) -> Access {
        Access { node, caller }
    }

    /// Creates access for an authenticated request. A request without a principal gets no rights.
    pub(crate) fn of(node: &Arc<NodeContext>, extensions: &Extensions) -> Access {
        let caller = extensions.get::<Principal>().cloned().unwrap_or_else(Principal::unknown);
        Access { node: node.clone(), caller }
    }

    pub(crate) fn caller(&self) -> &Principal {
        &self.caller
    }

    /// Returns the same caller with its current rights. The tokens may have changed since the call began.
    ///
    /// # Errors
    /// [`Class::ServerNotAvailable`] if the caller's token and name were removed. Clients retry on this
    /// error, so a client with a new token continues.
    pub(crate) fn current(&self) -> Result<Access> {
        let caller = self.node.config.tokens.current(&self.caller).ok_or_else(|| {
            let text = format!(
                "the token of this call, {}, was removed; call again with a valid token",
                self.caller.name()
            );
            ServerError::new(Class::ServerNotAvailable, text)
        })?;
        Ok(Access { node: self.node.clone(), caller: caller.with_address(self.caller.address()) })
    }

    /// Resolves with the reason when the caller no longer passes `check`, the check that admitted a long call. Other
    /// errors of the check are ignored: the call notices by itself that its stream was deleted.
    pub(crate) fn revoked<C>(&self, check: C) -> impl Future<Output = ServerError> + Send + use<C>
    where
        C: Fn(&Access) -> Result<()> + Send + Sync,
    {
        let node = self.clone();
        async move {
            if !node.config.tokens.have_file() {
                return std::future::pending().await;
            }
            let still_allowed = |_: &Tokens| match check(&node.current()?) {
                Err(error) if error.class() == Some(Class::PermissionDenied) => Err(error),
                _ => Ok(()),
            };
            node.config.tokens.until_refused(still_allowed).await
        }
    }

    /// Resolves with the reason when a read that `check` admitted has to end: see [`Access::revoked`] and
    /// [`NodeContext::ends_reads`].
    pub(crate) fn ends_read<C>(&self, check: C) -> impl Future<Output = ServerError> + Send + use<C>
    where
        C: Fn(&Access) -> Result<()> + Send + Sync,
    {
        let revoked = self.revoked(check);
        let stopped = self.node.clone().ends_reads();
        async move {
            tokio::select! {
                error = revoked => error,
                error = stopped => error,
            }
        }
    }

    /// Checks a right on the stream with this name, whether or not it exists.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn stream(&self, right: Right, name: &str) -> Result<&Resources> {
        self.caller.check(right, name)?;
        Ok(self.node.as_server())
    }

    /// Checks a right on all existing and future streams that match `names`.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn streams(&self, right: Right, names: &StreamPattern) -> Result<&Resources> {
        self.caller.check_all(right, names)?;
        Ok(self.node.as_server())
    }

    /// Checks a right on the stream of a shard.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; the upstream error for a missing shard, unless the caller has the right
    /// on all streams.
    pub(crate) fn shard(&self, right: Right, shard: ShardId) -> Result<&Resources> {
        let resources = self.node.as_server();
        // `CountedLog` itself rejects appends to hidden shards.
        let hidden = right != Right::Write && resources.streams.hides(shard);
        if self.caller.rights().allow_everywhere(right) && !hidden {
            return Ok(resources);
        }
        match resources.streams.by_shard(shard) {
            Some(stream) => self.caller.check(right, &stream.name)?,
            // The stream may have just been created. Clients retry on this error.
            None if right == Right::Write => return Err(no_shard(shard)),
            None => return Err(ServerError::new(Class::ShardNotFound, shard.to_string())),
        }
        Ok(resources)
    }

    /// Checks the right to create, use and change the subscriptions and polled readers of a stream.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn consuming(&self, stream: &str) -> Result<&Resources> {
        self.caller.check_consuming(&StreamPattern::One(stream.to_owned()))?;
        Ok(self.node.as_server())
    }

    /// Like [`Access::consuming`], for the stream of a shard.
    ///
    /// # Errors
    /// As [`Access::shard`].
    pub(crate) fn consuming_shard(&self, shard: ShardId) -> Result<&Resources> {
        match self.shard(Right::Read, shard)?.streams.by_shard(shard) {
            Some(stream) => self.consuming(&stream.name),
            None => self.consuming_everything(),
        }
    }

    /// Like [`Access::consuming`], for all streams.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn consuming_everything(&self) -> Result<&Resources> {
        self.caller.check_consuming(&ALL_STREAMS)?;
        Ok(self.node.as_server())
    }

    /// Checks the right to receive and settle the records of a stream's subscriptions.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn fetching(&self, stream: &str) -> Result<&Resources> {
        match self.caller.rights().allow_fetching(&StreamPattern::One(stream.to_owned())) {
            true => Ok(self.node.as_server()),
            false => self.consuming(stream),
        }
    }

    /// Like [`Access::fetching`], for the stream of a subscription.
    ///
    /// # Errors
    /// As [`Access::subscription`].
    pub(crate) fn fetching_from(&self, id: &str) -> Result<&Resources> {
        let resources = self.node.as_server();
        match self.caller.rights().allow_fetching(&ALL_STREAMS) {
            true => Ok(resources),
            false => self.fetching(&resources.subscriptions.get(id)?.stream_name),
        }
    }

    /// Checks a right on the stream of a subscription. `read-only` and `read-ack` do not count as [`Right::Read`] here.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; [`Class::SubscriptionNotFound`], unless the caller has the right on all
    /// streams.
    pub(crate) fn subscription(&self, right: Right, id: &str) -> Result<&Resources> {
        let resources = self.node.as_server();
        if right == Right::Read && !self.caller.rights().allow_consuming(&ALL_STREAMS) {
            return self.consuming(&resources.subscriptions.get(id)?.stream_name);
        }
        if !self.caller.rights().allow_everywhere(right) {
            self.caller.check(right, &resources.subscriptions.get(id)?.stream_name)?;
        }
        Ok(resources)
    }

    /// Checks the right to use a polled reader.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; [`Class::EmptyShardReader`], unless the caller may read all streams;
    /// store errors.
    pub(crate) async fn reader(&self, id: &str) -> Result<&Resources> {
        let resources = self.node.as_server();
        if !self.caller.rights().allow_consuming(&ALL_STREAMS) {
            self.consuming_shard(resources.readers.shard_of(id).await?)?;
        }
        Ok(resources)
    }

    /// Checks the right to see or change a connector, which requires the rights to run it.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; [`Class::ConnectorNotFound`], unless the caller has all rights; store
    /// errors.
    pub(crate) async fn connector(&self, name: &str) -> Result<&Resources> {
        let resources = self.node.as_server();
        if !self.caller.rights().are_all() {
            resources.connectors.get(name).await?.definition.check_rights(&self.caller)?;
        }
        Ok(resources)
    }

    /// Checks the right to pause, resume, terminate or delete a query or its view.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; [`Class::QueryNotFound`]; store errors.
    pub(crate) async fn query(&self, id: &str) -> Result<&Arc<Queries>> {
        self.query_for(id, query::Definition::check_change).await
    }

    /// Checks the right to read the view of a query.
    ///
    /// # Errors
    /// As [`Access::query`].
    pub(crate) async fn view_rows(&self, id: &str) -> Result<&Arc<Queries>> {
        self.query_for(id, query::Definition::check_select).await
    }

    /// Returns a query, without the details that the caller may not see.
    ///
    /// # Errors
    /// As [`Access::query`].
    pub(crate) async fn visible_query(&self, id: &str) -> Result<query::QueryDetails> {
        let queries = self.query_for(id, query::Definition::check_see).await?;
        Ok(queries.get(id).await?.for_caller(&self.caller))
    }

    async fn query_for(
        &self,
        id: &str,
        check: fn(&query::Definition, &Principal) -> Result<()>,
    ) -> Result<&Arc<Queries>> {
        let queries = &self.cluster()?.as_server().queries;
        check(&*queries.named(id).await?, &self.caller)?;
        Ok(queries)
    }

    /// Lists the queries that the caller may see, in name order.
    pub(crate) async fn visible_queries(&self) -> Vec<query::QueryDetails> {
        let queries = self.node.as_server().queries.list().await.into_iter();
        let seen = queries.filter(|shown| shown.definition.check_see(&self.caller).is_ok());
        seen.map(|shown| shown.for_caller(&self.caller)).collect()
    }

    /// Lists the views that the caller knows only through `read-view`, without their statements and sources.
    pub(crate) async fn granted_views(&self) -> Vec<query::QueryDetails> {
        let queries = &self.node.as_server().queries;
        let is_only_granted = |view: &query::Definition| {
            view.is_granted_to(&self.caller) && view.check_see(&self.caller).is_err()
        };
        if !queries.context().catalog.read().definitions().any(|view| is_only_granted(view)) {
            return Vec::new();
        }
        let views = queries.list().await.into_iter().filter(|shown| is_only_granted(&shown.definition));
        views.map(query::QueryDetails::without_sources).collect()
    }

    /// Returns one of [`Access::granted_views`], by the name of its query.
    pub(crate) async fn granted_view(&self, id: &str) -> Option<query::QueryDetails> {
        self.granted_views().await.into_iter().find(|shown| shown.definition.id == id)
    }

    /// Checks the right to inspect connector programs. Creating a connector needs further rights.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn programs(&self) -> Result<&Resources> {
        self.somewhere(Right::Manage)
    }

    /// Checks that the caller has a right on at least one stream. The actual stream must be checked later.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn somewhere(&self, right: Right) -> Result<&Resources> {
        if self.caller.rights().allow_somewhere(right) {
            return Ok(self.node.as_server());
        }
        Err(self.caller.refused(right, "any stream"))
    }

    /// Checks a right on all streams.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn everything(&self, right: Right) -> Result<&Resources> {
        self.streams(right, &ALL_STREAMS)
    }

    /// Checks the right to see information about the cluster.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`] if the caller has no rights at all.
    pub(crate) fn cluster(&self) -> Result<&NodeContext> {
        if self.caller.rights().allow_anything() {
            return Ok(&self.node);
        }
        Err(self.caller.refused(Right::Describe, "this cluster"))
    }

    /// Returns whether the caller may see every stream.
    pub(crate) fn sees_all_streams(&self) -> bool {
        self.caller.rights().allow_everywhere(Right::Describe)
    }

    /// Returns whether the caller may see a stream.
    pub(crate) fn can_see(&self, stream: &str) -> bool {
        self.caller.rights().allow_one(Right::Describe, stream)
    }

    /// Returns whether the caller may know the name of a reader of a stream.
    pub(crate) fn sees_reader(&self, reader: &ReaderId) -> bool {
        let Resources { subscriptions, queries, connectors, .. } = self.node.as_server();
        self.caller.rights().are_all()
            || match reader.kind {
                ReaderKind::Subscription => {
                    subscriptions.get(&reader.name).is_ok_and(|found| self.can_see(&found.stream_name))
                }
                ReaderKind::Table | ReaderKind::View | ReaderKind::Query => {
                    queries.of_reader(reader).is_some_and(|found| found.check_see(&self.caller).is_ok())
                }
                ReaderKind::Connector => {
                    connectors.of_reader(reader).is_some_and(|found| found.check_rights(&self.caller).is_ok())
                }
            }
    }

    /// Lists the visible streams with this prefix, in name order.
    pub(crate) fn visible_streams(&self, prefix: &str) -> Vec<Arc<Stream>> {
        let mut streams = self.node.as_server().streams.with_prefix(prefix);
        streams.retain(|stream| self.can_see(&stream.name));
        streams
    }

    /// Returns notices about under-replicated visible streams, with cause and remedy.
    pub(crate) fn replica_warnings(&self) -> Vec<ReplicaWarning> {
        let Resources { log, streams, .. } = self.node.as_server();
        let mut warnings = replica_warnings(&**log, streams, |stream| self.can_see(stream));
        warnings.extend(streams.replicas_below_default(|stream| self.can_see(stream)));
        warnings
    }

    /// Lists the visible subscriptions with this prefix.
    pub(crate) fn visible_subscriptions(&self, prefix: &str) -> Vec<Arc<Definition>> {
        let mut definitions = self.node.as_server().subscriptions.with_prefix(prefix);
        definitions.retain(|definition| self.can_see(&definition.stream_name));
        definitions
    }

    /// Returns the statistics of the visible subscriptions.
    pub(crate) fn visible_subscription_stats(
        &self,
    ) -> impl Iterator<Item = (String, Arc<SubscriptionStats>)> {
        let subscriptions = &self.node.as_server().subscriptions;
        let all = self.caller.rights().allow_everywhere(Right::Describe);
        let is_seen = move |id: &str| {
            all || subscriptions.get(id).is_ok_and(|definition| self.can_see(&definition.stream_name))
        };
        subscriptions.stats().into_iter().filter(move |(id, _)| is_seen(id))
    }

    /// Lists the visible connectors.
    ///
    /// # Errors
    /// Store errors.
    pub(crate) async fn visible_connectors(&self) -> Result<Vec<ConnectorInfo>> {
        let mut connectors = self.node.as_server().connectors.list().await?;
        connectors.retain(|shown| shown.definition.check_rights(&self.caller).is_ok());
        Ok(connectors)
    }

    /// Lists the ids of the polled readers of visible streams.
    ///
    /// # Errors
    /// Store errors.
    pub(crate) async fn visible_readers(&self) -> Result<Vec<String>> {
        let Resources { readers, streams, .. } = self.node.as_server();
        if self.caller.rights().allow_everywhere(Right::Describe) {
            return readers.list().await;
        }
        let is_seen = |shard| streams.by_shard(shard).is_some_and(|stream| self.can_see(&stream.name));
        let readers = readers.list_with_shards().await?.into_iter();
        Ok(readers.filter(|(_, shard)| shard.is_some_and(is_seen)).map(|(id, _)| id).collect())
    }
}

impl NodeContext {
    /// Returns access to this node with the rights of `caller`.
    pub(crate) fn for_caller(self: &Arc<Self>, caller: Principal) -> Access {
        Access::new(self.clone(), caller)
    }
}

/// Builds the error for an append to an unknown shard: UNAVAILABLE with plain text, as on upstream servers.
/// Upstream clients retry on it.
pub(crate) fn no_shard(shard: ShardId) -> ServerError {
    ServerError::plain(Code::Unavailable, format!("shard {shard} is not found; nothing was stored"))
        .with_state(SqlState::UndefinedTable)
}
