//! The dialects and releases of the present nodes. A query is created only if every node can take it over.

use crate::cluster::NodeId;
use crate::cluster::ownership::Candidate;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::catalog::SqlCapability;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::release::StoredRelease;
use crate::query::running::manager::Queries;
use hstream_query::engine::Dialect;
use hstream_query::internal::Release;

impl Queries {
    /// Returns the latest dialect that all present nodes have.
    pub fn dialect(&self) -> Dialect {
        // A node without capabilities is starting or has no SQL. `check_nodes` refuses new queries in both cases.
        let others = self.node_dialects().into_iter().filter_map(|(_, dialect)| dialect);
        others.fold(self.context.dialect(), Dialect::min)
    }

    /// Returns a present node of an earlier release. Push queries and work queues came with the same release.
    pub(crate) fn earlier_node(&self) -> Option<NodeId> {
        self.node_without(|known| known.push)
    }

    /// Returns a present node of a release before 0.7.
    pub(crate) fn node_without_shared_subscriptions(&self) -> Option<NodeId> {
        self.node_without(|known| known.shared_subscriptions)
    }

    fn node_without(&self, has: fn(SqlCapability) -> bool) -> Option<NodeId> {
        self.nodes_lacking(has).first().copied()
    }

    /// Lists the present nodes whose published capabilities fail a test.
    pub(super) fn nodes_lacking(&self, has: impl Fn(SqlCapability) -> bool) -> Vec<NodeId> {
        let ownership = &self.context.ownership;
        if ownership.session().is_exclusive() {
            return Vec::new();
        }
        let present = ownership.present();
        let catalog = self.context.catalog.read();
        let earlier =
            present.into_iter().filter(|node| catalog.capability(*node).is_some_and(|known| !has(known)));
        earlier.map(|node| node.node).collect()
    }

    /// Like [`Queries::earlier_node`], but includes nodes that have published no capabilities: they are starting, or
    /// run a release without SQL.
    pub(crate) fn possibly_earlier_node(&self) -> Option<NodeId> {
        self.earlier_node().or_else(|| self.silent_node())
    }

    /// Returns another present node that is starting, or runs a release before 0.8.
    pub(crate) fn node_without_holds(&self) -> Option<NodeId> {
        let me = self.context.ownership.me();
        self.nodes_lacking(|known| known.holds)
            .into_iter()
            .find(|node| *node != me)
            .or_else(|| self.silent_node())
    }

    /// Describes another present node that would ignore idempotency keys and delivery times.
    ///
    /// A node publishes its capabilities before it serves. Until then, those of its last session count, so that a restart
    /// does not interrupt the appends through other nodes.
    pub(crate) fn node_without_annotations(&self) -> Option<String> {
        let ownership = &self.context.ownership;
        if ownership.session().is_exclusive() {
            return None;
        }
        let mut others = ownership
            .present()
            .into_iter()
            .map(|present| present.node)
            .filter(|node| *node != ownership.me());
        let earlier = others.find(|&node| {
            let last = self.context.catalog.read().capability(Candidate { node, session: None });
            last.is_some_and(|known| !known.annotations)
        });
        earlier
            .map(|node| format!("node {node}"))
            .or_else(|| ownership.have_earlier_release().then(|| "a node".into()))
    }

    /// Returns another present node that has published no capabilities.
    fn silent_node(&self) -> Option<NodeId> {
        let me = self.context.ownership.me();
        let silent =
            self.node_dialects().into_iter().find(|(node, dialect)| *node != me && dialect.is_none());
        silent.map(|(node, _)| node)
    }

    /// Returns the dialect of each present node that has published one. A node with an exclusive store has no peers.
    fn node_dialects(&self) -> Vec<(NodeId, Option<Dialect>)> {
        let ownership = &self.context.ownership;
        if ownership.session().is_exclusive() {
            return Vec::new();
        }
        let present = ownership.present();
        let catalog = self.context.catalog.read();
        let dialect = |node| catalog.capability(node).map(|capability| Dialect(capability.dialect));
        present.into_iter().map(|node| (node.node, dialect(node))).collect()
    }

    /// Lists the present nodes whose dialect passes `is_listed`, separated by commas.
    pub(super) fn nodes_where(&self, is_listed: impl Fn(Option<Dialect>) -> bool) -> Option<String> {
        let nodes = self.node_dialects().into_iter().filter(|(_, dialect)| is_listed(*dialect));
        let nodes: Vec<String> = nodes.map(|(node, _)| node.to_string()).collect();
        (!nodes.is_empty()).then(|| nodes.join(", "))
    }

    /// Rejects a new query that some node could not run. Nodes without SQL would also let clients trim its journal.
    pub(in crate::query) fn check_nodes(&self, needed: Dialect) -> Result<()> {
        let Some(nodes) = self.nodes_where(|dialect| dialect.is_none_or(|dialect| dialect < needed)) else {
            return Ok(());
        };
        let text = format!(
            "nodes of an earlier release are in the cluster: {nodes}; queries can be created once they are upgraded"
        );
        Err(ServerError::new(Class::WrongExecutionPlan, text))
    }

    /// Lists the present nodes with SQL that run an earlier release than this one.
    pub(in crate::query) fn nodes_before(&self, release: Release) -> Vec<NodeId> {
        let needed = StoredRelease::of(release);
        self.nodes_lacking(|known| !known.sql || known.release >= needed)
    }

    /// Enters in a definition the release that its functions need, so that placement avoids earlier nodes that join later.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`] if a present node lacks one of the functions.
    pub(super) fn require_functions(&self, definition: &mut Definition) -> Result<()> {
        let (query, context) = self.stored(definition)?;
        let newest = self.context.engine()?.newest_function(&query, &context);
        definition.release = newest.and_then(|(_, release)| StoredRelease::of(release));
        let Some((function, release)) = newest else { return Ok(()) };
        let nodes: Vec<String> = self.nodes_before(release).iter().map(NodeId::to_string).collect();
        if nodes.is_empty() {
            return Ok(());
        }
        let text = format!(
            "function {function} needs release {release}; upgrade these nodes, which run an earlier release: {}",
            nodes.join(", ")
        );
        Err(ServerError::new(Class::InvalidQuerySql, text))
    }
}
