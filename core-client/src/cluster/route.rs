//! Routes a call to its resource's owner, or to any healthy node.

use super::{Cluster, NodeAddress, Resource, SilencePolicy, hedging::first_response};
use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    retry::Operation,
};
use hstreamdb_proto::api::{
    LookupResourceRequest, LookupShardRequest, LookupSubscriptionRequest, ResourceType, ServerNode,
};
use hstreamdb_proto::metadata::STATEMENT_OWNER;
use std::{pin::pin, time::Duration};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::metadata::MetadataMap;

/// Maximum number of nodes asked in one owner lookup.
const MAX_LOOKUP_NODES: usize = 3;
/// Delay before a lookup also asks the next node.
const LOOKUP_HEDGE_DELAY: Duration = Duration::from_millis(500);

/// The destination of a call.
#[derive(Debug, Clone)]
pub(crate) enum Target<'a> {
    /// Any node.
    Any,
    /// This node only.
    Node(NodeAddress),
    /// Preferably the node that the shard is assigned to; any other node also works.
    Shard(u64),
    /// Preferably the node that a response has named as the table's owner; any other node forwards the call.
    Table(&'a str),
    /// The owner of the subscription. Other nodes forward the call; upstream servers reject it.
    Subscription(&'a str),
    /// The owner of a query, view or connector. Other nodes treat the call likewise.
    Named(ResourceType, &'a str),
}

impl Target<'_> {
    /// Whether only the resource's owner can serve the call.
    pub(super) fn has_owner(&self) -> bool {
        matches!(self, Target::Subscription(_) | Target::Named(..))
    }

    pub(super) fn resource(&self) -> Option<Resource> {
        match self {
            Target::Any | Target::Node(_) => None,
            Target::Shard(id) => Some(Resource::Shard(*id)),
            Target::Table(name) => Some(Resource::Named(ResourceType::ResView, (*name).to_owned())),
            Target::Subscription(id) => Some(Resource::Subscription((*id).to_owned())),
            Target::Named(kind, id) => Some(Resource::Named(*kind, (*id).to_owned())),
        }
    }
}

/// The current or last stage of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Stage {
    /// Connecting to the node.
    #[default]
    Connecting,
    /// Looking up the owner.
    LookingUp,
    /// Waiting for an admission permit.
    Queued,
    /// Waiting for the response. The server may have applied the call.
    Sent,
    /// Abandoned because the node is silent.
    Silent,
    /// Refused, because the node cannot reach the owner to forward the call.
    OwnerUnreachable,
}

/// The progress of one attempt, readable after a timeout has dropped the attempt.
#[derive(Debug, Default)]
pub(super) struct Progress(Mutex<RouteState>);

#[derive(Debug, Default)]
struct RouteState {
    node: Option<NodeAddress>,
    stage: Stage,
    /// When the current wait for a permit began, if any.
    queued: Option<Instant>,
    /// Total time of earlier waits for permits.
    waited: Duration,
}

impl RouteState {
    fn waited(&self) -> Duration {
        self.waited + self.queued.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

impl Progress {
    pub(super) fn at(&self, address: &NodeAddress, stage: Stage) {
        let mut state = self.0.lock();
        state.waited = state.waited();
        state.queued = (stage == Stage::Queued).then(Instant::now);
        state.node = Some(address.clone());
        state.stage = stage;
    }

    pub(super) fn get(&self) -> (Option<NodeAddress>, Stage) {
        let state = self.0.lock();
        (state.node.clone(), state.stage)
    }

    /// Awaits `attempt` for at most `limit`, not counting waits for permits, and never beyond `last`.
    pub(super) async fn within<T>(
        &self,
        limit: Duration,
        last: Instant,
        attempt: impl Future<Output = T>,
    ) -> Option<T> {
        let mut attempt = pin!(attempt);
        let started = Instant::now();
        let end = || (started + limit + self.0.lock().waited()).min(last);
        loop {
            let now_known = end();
            tokio::select! {
                biased;
                outcome = &mut attempt => return Some(outcome),
                () = sleep_until(now_known) => {}
            }
            if end() <= Instant::now() {
                return None;
            }
        }
    }
}

impl Cluster {
    /// Chooses the node for a call, using the owner cache or a lookup.
    pub(super) async fn route(
        &self,
        target: &Target<'_>,
        tried: &[NodeAddress],
        progress: &Progress,
    ) -> Result<NodeAddress> {
        match target {
            Target::Node(node) => Ok(node.clone()),
            Target::Any => self.any_node(tried),
            Target::Shard(id) => {
                let owner = self.owner(Resource::Shard(*id), progress).await;
                match owner {
                    Ok(owner) if !tried.contains(&owner) && !self.should_avoid(&owner) => Ok(owner),
                    // The lookup only spreads load: every node accepts the call.
                    Ok(_) => self.any_node(tried),
                    Err(error) if error.is_retryable() => self.any_node(tried),
                    Err(error) => Err(error),
                }
            }
            Target::Table(_) => match target.resource().and_then(|table| self.0.owners.get(&table)) {
                Some(owner) if !tried.contains(&owner) && !self.should_avoid(&owner) => Ok(owner),
                _ => self.any_node(tried),
            },
            Target::Subscription(id) => self.owner(Resource::Subscription((*id).to_owned()), progress).await,
            Target::Named(kind, id) => self.owner(Resource::Named(*kind, (*id).to_owned()), progress).await,
        }
    }

    /// Whether to avoid this node for a call that any node can serve.
    fn should_avoid(&self, node: &NodeAddress) -> bool {
        self.is_suspect(node) || self.0.members.is_down(node)
    }

    pub(super) fn candidates(&self) -> Vec<NodeAddress> {
        // The shift spreads clients across nodes; `prefer` then keeps each client on one node.
        let shift = (self.random_unit() * 1024.0) as usize;
        self.0.members.candidates(shift)
    }

    fn any_node(&self, tried: &[NodeAddress]) -> Result<NodeAddress> {
        let candidates = self.candidates();
        candidates
            .iter()
            .find(|node| !tried.contains(node))
            .or(candidates.first())
            .cloned()
            .ok_or_else(no_node)
    }

    async fn owner(&self, resource: Resource, progress: &Progress) -> Result<NodeAddress> {
        if let Some(owner) = self.0.owners.get(&resource) {
            return Ok(owner);
        }
        let candidates = self.candidates();
        if let (Resource::Shard(_), [only]) = (&resource, candidates.as_slice())
            && self.0.members.is_alone(only)
        {
            self.0.owners.put(resource, only.clone());
            return Ok(only.clone());
        }
        let asked: Vec<NodeAddress> = candidates.into_iter().take(MAX_LOOKUP_NODES).collect();
        let found = first_response(asked, LOOKUP_HEDGE_DELAY, |node| {
            let resource = &resource;
            async move {
                progress.at(&node, Stage::LookingUp);
                match self.lookup_at(&node, resource).await {
                    Err(error) if error.is_transport() => {
                        self.mark_suspect(&node, &error);
                        Err(error)
                    }
                    // A rejection is final: other nodes would respond the same way.
                    answer => Ok(answer),
                }
            }
        });
        match found.await {
            Ok((node, Ok(owner))) => {
                self.prefer_if_free(&node);
                self.0.owners.put(resource, owner.clone());
                Ok(owner)
            }
            Ok((_, Err(refusal))) => Err(refusal),
            Err(failures) => Err(failures.into_iter().next_back().map_or_else(no_node, |(_, error)| error)),
        }
    }

    async fn lookup_at(&self, node: &NodeAddress, resource: &Resource) -> Result<NodeAddress> {
        self.metrics().lookups.add(1);
        // Lookups use the normal request timeout, even for long-running calls.
        let limit = self.request_timeout();
        let found = timeout(limit, self.ask_for_owner(node, resource, limit)).await;
        found.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Unavailable, "look up owner")
                .with_node(node)
                .with_message(format!("no node named the owner within {limit:?}"))
                .with_transport(true))
        })
    }

    async fn ask_for_owner(
        &self,
        node: &NodeAddress,
        resource: &Resource,
        limit: Duration,
    ) -> Result<NodeAddress> {
        let node_client = self.await_connection(node, self.0.pool.client(node, limit)).await?;
        let mut client = node_client.client.clone();
        let call = async {
            match resource {
                Resource::Shard(id) => client
                    .lookup_shard(LookupShardRequest { shard_id: *id })
                    .await
                    .map(|response| response.into_inner().server_node),
                Resource::Subscription(id) => client
                    .lookup_subscription(LookupSubscriptionRequest { subscription_id: id.clone() })
                    .await
                    .map(|response| response.into_inner().server_node),
                Resource::Named(kind, id) => client
                    .lookup_resource(LookupResourceRequest { res_type: *kind as i32, res_id: id.clone() })
                    .await
                    .map(|response| Some(response.into_inner())),
            }
        };
        let owner = self
            .await_response(node, &node_client, SilencePolicy::FailOver, call)
            .await
            .map_err(not_applied)?;
        // A lookup has no side effects.
        let owner = owner.map_err(|status| {
            Error::from_status("look up owner", &status).with_node(node).with_may_have_been_applied(false)
        })?;
        self.address_of(owner.as_ref()).map_err(|error| error.with_node(node))
    }

    /// Returns the mapped address of a node in a response.
    pub(crate) fn address_of(&self, node: Option<&ServerNode>) -> Result<NodeAddress> {
        node.and_then(|node| self.settings().host_mapping.node(node)).ok_or_else(|| {
            Error::new(ErrorKind::Internal, "look up owner")
                .with_message("the response contains no valid address")
        })
    }

    /// Looks up the owner of a subscription, bypassing the cache.
    ///
    /// # Errors
    /// As [`call`](Self::call); `NotFound` when the subscription does not exist, where servers check that.
    pub(crate) async fn owner_of_subscription(&self, id: &str) -> Result<NodeAddress> {
        let request = LookupSubscriptionRequest { subscription_id: id.to_owned() };
        let response = self
            .call(Operation::read("look up subscription"), Some(id), Target::Any, |mut client| {
                let request = request.clone();
                async move { client.lookup_subscription(request).await }
            })
            .await?;
        let owner = self.address_of(response.server_node.as_ref())?;
        self.0.owners.put(Resource::Subscription(id.to_owned()), owner.clone());
        Ok(owner)
    }

    /// Returns the node that the shard is assigned to, or any healthy node if that one has failed recently.
    /// Producers and readers call it before each attempt.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub(crate) async fn node_for_shard(&self, shard: u64) -> Result<NodeAddress> {
        match self.0.owners.get(&Resource::Shard(shard)) {
            Some(owner) if !self.should_avoid(&owner) && !self.0.closed.is_cancelled() => Ok(owner),
            // Boxed, because each pending batch would otherwise carry the large state of a lookup.
            _ => Box::pin(self.look_up_node_for_shard(shard)).await,
        }
    }

    async fn look_up_node_for_shard(&self, shard: u64) -> Result<NodeAddress> {
        self.ensure_connected().await?;
        let progress = Progress::default();
        let limit = self.settings().request_timeout;
        let target = Target::Shard(shard);
        let routed = timeout(limit, self.route(&target, &[], &progress));
        let result = tokio::select! {
            biased;
            () = self.closed() => Err(self.closed_error("look up shard")),
            result = routed => result.unwrap_or_else(|_| {
                let error = self.timeout_error(Operation::read("look up shard"), &progress, limit, None);
                if let (Some(node), _) = progress.get() {
                    self.mark_suspect(&node, &error);
                }
                // The lookup only spreads load.
                self.any_node(&[])
            }),
        };
        result.map_err(|error| error.with_operation("look up shard").with_resource(shard.to_string()))
    }

    /// Caches the owner that the response to a forwarded statement names.
    pub(crate) fn note_owner(&self, target: &Target<'_>, keys: &MetadataMap) {
        if let Some(owner) = self.address_in(keys, STATEMENT_OWNER)
            && let Some(resource) = target.resource()
        {
            self.0.owners.put(resource, owner);
        }
    }

    /// Returns the mapped address in a metadata value.
    pub(crate) fn address_in(&self, keys: &MetadataMap, key: &str) -> Option<NodeAddress> {
        let address: NodeAddress = keys.get(key)?.to_str().ok()?.parse().ok()?;
        Some(self.settings().host_mapping.apply(address.host(), address.port()))
    }

    /// Forgets a cached owner after it refused or failed.
    pub(crate) fn forget_owner(&self, resource: &Resource) {
        self.0.owners.forget(resource);
    }
}

/// Marks a lookup error as having no side effects.
fn not_applied(error: Error) -> Error {
    error.with_operation("look up owner").with_may_have_been_applied(false)
}

fn no_node() -> Error {
    Error::new(ErrorKind::Unavailable, "find a node").with_message("no node is known")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn admission_wait_does_not_count_towards_the_request_timeout() {
        let (limit, second) = (Duration::from_secs(5), Duration::from_secs(1));
        for (queued, sent, done) in [(20, 4, true), (0, 6, false), (20, 6, false), (40, 1, false)] {
            let (progress, node) = (Progress::default(), NodeAddress::new("a", 1));
            let started = Instant::now();
            let attempt = async {
                progress.at(&node, Stage::Queued);
                tokio::time::sleep(queued * second).await;
                progress.at(&node, Stage::Sent);
                tokio::time::sleep(sent * second).await;
            };
            let outcome = progress.within(limit, started + 30 * second, attempt).await;
            assert_eq!(outcome.is_some(), done, "{queued} {sent}");
            let took = (queued + sent.min(5)).min(30);
            assert_eq!(started.elapsed(), took * second);
        }
    }
}
