//! The capabilities of the present nodes. A query is created only if every node can take it over.

use crate::cluster::NodeId;
use crate::cluster::ownership::Candidate;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::capability::SqlCapability;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::release::StoredRelease;
use crate::query::running::context::QueryContext;
use crate::query::running::manager::Queries;
use hstream_query::internal::{FeatureNames, Release, feature};

impl QueryContext {
    /// Lists the present nodes whose published capabilities fail a test. A node that is starting has those of its last session.
    pub(super) fn nodes_lacking(&self, has: impl Fn(&SqlCapability) -> bool) -> Vec<NodeId> {
        let ownership = &self.ownership;
        if ownership.session().is_exclusive() {
            return Vec::new();
        }
        let present = ownership.present();
        let catalog = self.catalog.read();
        let last = |node| catalog.capability(Candidate { node, session: None });
        present
            .into_iter()
            .map(|one| one.node)
            .filter(|node| last(*node).is_some_and(|known| !has(known)))
            .collect()
    }

    /// Whether release 0.7 could take over a query, now or after a rollback.
    pub(in crate::query) fn can_move_to_earlier_release(&self, id: &str) -> bool {
        self.catalog.read().definition(id).is_some_and(|query| query.needed_features().is_empty())
    }
}

impl Queries {
    /// Returns another present node that is starting, or runs a release before 0.8.
    pub(crate) fn node_without_holds(&self) -> Option<NodeId> {
        let me = self.context.ownership.me();
        self.context
            .nodes_lacking(|known| known.holds)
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
        let earlier = self
            .context
            .nodes_lacking(|known| known.annotations)
            .into_iter()
            .find(|node| *node != ownership.me());
        earlier
            .map(|node| format!("node {node}"))
            .or_else(|| ownership.have_earlier_release().then(|| "a node".into()))
    }

    /// Returns another present node that has published no capabilities.
    fn silent_node(&self) -> Option<NodeId> {
        let ownership = &self.context.ownership;
        if ownership.session().is_exclusive() {
            return None;
        }
        let present = ownership.present();
        let catalog = self.context.catalog.read();
        let silent = present.into_iter().filter(|one| catalog.capability(*one).is_none());
        silent.map(|one| one.node).find(|node| *node != ownership.me())
    }

    /// Lists the present nodes with SQL that lack one of these features.
    pub(super) fn nodes_without(&self, features: &FeatureNames) -> Vec<NodeId> {
        self.context.nodes_lacking(|known| !known.sql || features.is_subset(&known.features))
    }

    /// Checks that a table can take a statement that waits for its outcome. `owner` is its node, unless that is this one.
    ///
    /// # Errors
    /// [`Class::QueryNeedsUpgrade`].
    pub(crate) fn check_outcomes(&self, table: &Definition, owner: Option<NodeId>) -> Result<()> {
        if table.has_echoes && owner.is_none() {
            return Ok(());
        }
        let mut nodes =
            self.context.nodes_lacking(|known| !known.sql || known.features.contains(feature::OUTCOMES.0));
        // Placement already keeps such a table from the nodes that have joined since.
        nodes.retain(|node| !table.has_echoes || Some(*node) == owner);
        if nodes.is_empty() {
            return Ok(());
        }
        let text = format!(
            "the statement was not applied, because it waits for its outcome; upgrade these nodes, which run an earlier release: {}",
            Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(", ")
        );
        Err(ServerError::new(Class::QueryNeedsUpgrade, text))
    }

    /// Returns those of the features that all present nodes with SQL have.
    pub(in crate::query) fn common_features(&self, features: &FeatureNames) -> FeatureNames {
        let is_common = |name: &&String| self.nodes_without(&[(*name).clone()].into()).is_empty();
        features.iter().filter(is_common).cloned().collect()
    }

    /// Lists the present nodes with SQL that run an earlier release than this one.
    pub(in crate::query) fn nodes_before(&self, release: Release) -> Vec<NodeId> {
        let needed = StoredRelease::of(release);
        self.context.nodes_lacking(|known| !known.sql || known.release >= needed)
    }

    /// Enters in a definition the release that its functions need, so that placement avoids earlier nodes that join later.
    ///
    /// # Errors
    /// [`Class::QueryNeedsUpgrade`] if a present node lacks one of the functions.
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
        Err(ServerError::new(Class::QueryNeedsUpgrade, text))
    }
}
