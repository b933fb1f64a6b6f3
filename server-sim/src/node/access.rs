//! What callers reach of a node, and the one place where their rights are checked.
//!
//! Streams and what belongs to them are behind [`Access`]: each way to them names what is to be done, and to which stream. Work
//! of the server itself goes through [`NodeContext::as_server`].

use super::context::NodeContext;
use super::resources::Resources;
use crate::auth::{Names, Principal, Right, Tokens};
use crate::error::{Class, Result, ServerError};
use crate::io::Shown;
use crate::query::{self, Queries};
use crate::stats::SubscriptionStats;
use crate::store::ShardId;
use crate::stream::{CopyNotice, Stream, copy_notices};
use crate::subscription::Definition;
use std::ops::Deref;
use std::sync::Arc;
use tonic::{Code, Extensions};

/// A node as one caller may use it.
#[derive(Debug, Clone)]
pub(crate) struct Access {
    node: Arc<NodeContext>,
    caller: Principal,
}

/// What belongs to no stream.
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

    /// For a request that an entrance has let through. Any other may do nothing.
    pub(crate) fn of(node: &Arc<NodeContext>, extensions: &Extensions) -> Access {
        let caller = extensions.get::<Principal>().cloned().unwrap_or_else(Principal::unknown);
        Access { node: node.clone(), caller }
    }

    pub(crate) fn caller(&self) -> &Principal {
        &self.caller
    }

    /// The same caller with the rights that it has now. The tokens may have changed since the call began.
    ///
    /// # Errors
    /// [`Class::ServerNotAvailable`] if its token and its name are gone. Clients then call again, so one that has a new token goes on.
    pub(crate) fn current(&self) -> Result<Access> {
        let caller = self.node.config.tokens.current(&self.caller).ok_or_else(|| {
            let text = format!(
                "the token of this call, {}, was removed; call again with a valid token",
                self.caller.name()
            );
            ServerError::new(Class::ServerNotAvailable, text)
        })?;
        Ok(Access { node: self.node.clone(), caller })
    }

    /// Resolves with the reason when the caller no longer passes `check`, the check that admitted a long call. Other errors of the
    /// check are ignored: the call notices by itself that its stream was deleted.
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

    /// Resolves with the reason when a read that `check` admitted has to end: see [`Access::revoked`] and [`NodeContext::ends_reads`].
    pub(crate) fn ends_read<C>(&self, check: C) -> impl Future<Output = ServerError> + Send + use<C>
    where
        C: Fn(&Access) -> Result<()> + Send + Sync,
    {
        let (revoked, stopped) = (self.revoked(check), self.node.clone().ends_reads());
        async move {
            tokio::select! {
                error = revoked => error,
                error = stopped => error,
            }
        }
    }

    /// To do something with the stream of this name, whether it exists or not.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn stream(&self, right: Right, name: &str) -> Result<&Resources> {
        self.caller.check(right, name)?;
        Ok(self.node.as_server())
    }

    /// To do something with these streams and others that will be called so.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn streams(&self, right: Right, names: &Names) -> Result<&Resources> {
        self.caller.check_all(right, names)?;
        Ok(self.node.as_server())
    }

    /// To do something with a shard.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; that there is no such shard, as published servers say it, unless the caller may do it with all.
    pub(crate) fn shard(&self, right: Right, shard: ShardId) -> Result<&Resources> {
        let resources = self.node.as_server();
        // The door to the log refuses appends to shards that no client can name.
        let hidden = right != Right::Write && resources.streams.hides(shard);
        if self.caller.rights().allow_everywhere(right) && !hidden {
            return Ok(resources);
        }
        match resources.streams.by_shard(shard) {
            Some(stream) => self.caller.check(right, &stream.name)?,
            // Its stream may have been created a moment ago: clients append again.
            None if right == Right::Write => return Err(no_shard(shard)),
            None => return Err(ServerError::new(Class::ShardNotFound, shard.to_string())),
        }
        Ok(resources)
    }

    /// To do something with a subscription.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; [`Class::SubscriptionNotFound`], unless the caller may do it with all.
    pub(crate) fn subscription(&self, right: Right, id: &str) -> Result<&Resources> {
        let resources = self.node.as_server();
        if !self.caller.rights().allow_everywhere(right) {
            self.caller.check(right, &resources.subscriptions.get(id)?.stream_name)?;
        }
        Ok(resources)
    }

    /// To use a polled reader.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; [`Class::EmptyShardReader`], unless the caller may read all; what the store reports.
    pub(crate) async fn reader(&self, id: &str) -> Result<&Resources> {
        let resources = self.node.as_server();
        if !self.caller.rights().allow_everywhere(Right::Read) {
            self.shard(Right::Read, resources.readers.shard_of(id).await?)?;
        }
        Ok(resources)
    }

    /// To change or look at a connector, which takes the rights to run it.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; [`Class::ConnectorNotFound`], unless the caller may do everything; what the store reports.
    pub(crate) async fn connector(&self, name: &str) -> Result<&Resources> {
        let resources = self.node.as_server();
        if !self.caller.rights().are_all() {
            resources.connectors.get(name).await?.definition.check_rights(&self.caller)?;
        }
        Ok(resources)
    }

    /// To pause, resume, terminate or delete a query or its view.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`]; [`Class::QueryNotFound`]; what the store reports.
    pub(crate) async fn query(&self, id: &str) -> Result<&Arc<Queries>> {
        self.query_for(id, query::Definition::check_change).await
    }

    /// To read the view of a query.
    ///
    /// # Errors
    /// As [`Access::query`].
    pub(crate) async fn view_rows(&self, id: &str) -> Result<&Arc<Queries>> {
        self.query_for(id, query::Definition::check_read).await
    }

    /// One query, as the caller may see it.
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

    /// The queries that the caller may see, in name order.
    pub(crate) async fn visible_queries(&self) -> Vec<query::QueryDetails> {
        let queries = self.node.as_server().queries.list().await.into_iter();
        let seen = queries.filter(|shown| shown.definition.check_see(&self.caller).is_ok());
        seen.map(|shown| shown.for_caller(&self.caller)).collect()
    }

    /// To ask what programs of connectors there are and want. Making one checks more.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn programs(&self) -> Result<&Resources> {
        self.somewhere(Right::Manage)
    }

    /// To do something with a stream that is named later, and checked then.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`] if the caller may do it with none.
    pub(crate) fn somewhere(&self, right: Right) -> Result<&Resources> {
        if self.caller.rights().allow_somewhere(right) {
            return Ok(self.node.as_server());
        }
        Err(self.caller.refused(right, "any stream"))
    }

    /// To do something with the whole server.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`].
    pub(crate) fn everything(&self, right: Right) -> Result<&Resources> {
        self.streams(right, &Names::Beginning(String::new()))
    }

    /// To ask about the cluster itself.
    ///
    /// # Errors
    /// [`Class::PermissionDenied`] if the caller has no rights at all.
    pub(crate) fn cluster(&self) -> Result<&NodeContext> {
        if self.caller.rights().allow_somewhere(Right::Describe) {
            return Ok(&self.node);
        }
        Err(self.caller.refused(Right::Describe, "this cluster"))
    }

    /// Whether the caller may see a stream.
    pub(crate) fn can_see(&self, stream: &str) -> bool {
        self.caller.rights().allow_one(Right::Describe, stream)
    }

    /// The streams that begin so and that the caller may see, in the order of their names.
    pub(crate) fn visible_streams(&self, prefix: &str) -> Vec<Arc<Stream>> {
        let mut streams = self.node.as_server().streams.with_prefix(prefix);
        streams.retain(|stream| self.can_see(&stream.name));
        streams
    }

    /// Which of them lack copies of their records, why, and what to do.
    pub(crate) fn copy_notices(&self) -> Vec<CopyNotice> {
        let Resources { log, streams, .. } = self.node.as_server();
        copy_notices(&**log, streams, |stream| self.can_see(stream))
    }

    /// The same of subscriptions.
    pub(crate) fn visible_subscriptions(&self, prefix: &str) -> Vec<Arc<Definition>> {
        let mut definitions = self.node.as_server().subscriptions.with_prefix(prefix);
        definitions.retain(|definition| self.can_see(&definition.stream_name));
        definitions
    }

    /// What is counted of them.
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

    /// The same of connectors.
    ///
    /// # Errors
    /// What the store reports.
    pub(crate) async fn visible_connectors(&self) -> Result<Vec<Shown>> {
        let mut connectors = self.node.as_server().connectors.list().await?;
        connectors.retain(|shown| shown.definition.check_rights(&self.caller).is_ok());
        Ok(connectors)
    }

    /// The ids of polled readers of streams that the caller may see.
    ///
    /// # Errors
    /// What the store reports.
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
    /// The node as this caller may use it.
    pub(crate) fn for_caller(self: &Arc<Self>, caller: Principal) -> Access {
        Access::new(self.clone(), caller)
    }
}

/// Plain text and UNAVAILABLE, as published servers answer appends and published clients retry.
pub(crate) fn no_shard(shard: ShardId) -> ServerError {
    ServerError::plain(Code::Unavailable, format!("shard {shard} is not found; nothing was stored"))
}
