//! The features that a resource can need from its node. See decision 0086.
//!
//! A definition lists the features that it needs, and a lease lists those that its node has. `Shortfall::find`
//! compares them, before a definition is stored and when its resource is placed.

use crate::NodeId;
use std::collections::BTreeSet;
use std::fmt;

/// The names of features. They are stored, appear in messages, and may include those of later releases.
pub type FeatureNames = BTreeSet<String>;

/// Lists features in a message.
pub fn listed(features: &FeatureNames) -> String {
    Vec::from_iter(features.iter().map(String::as_str)).join(" and ")
}

/// The needed features that some nodes lack. It is displayed as the rest of a sentence such as "the query needs …".
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Shortfall {
    /// The features that at least one node lacks.
    pub features: FeatureNames,
    /// The nodes that lack at least one feature.
    pub nodes: BTreeSet<NodeId>,
}

impl Shortfall {
    /// Returns `None` if every node has every feature.
    pub(crate) fn find(
        needed: &FeatureNames,
        nodes: impl IntoIterator<Item = NodeId>,
        has: impl Fn(NodeId, &str) -> bool,
    ) -> Option<Shortfall> {
        let mut shortfall = None::<Shortfall>;
        for node in nodes {
            for feature in needed.iter().filter(|feature| !has(node, feature)) {
                let shortfall = shortfall.get_or_insert_default();
                shortfall.features.insert(feature.clone());
                shortfall.nodes.insert(node);
            }
        }
        shortfall
    }

    /// Lists the nodes in a message.
    pub fn listed_nodes(&self) -> String {
        Vec::from_iter(self.nodes.iter().map(NodeId::to_string)).join(", ")
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let features = listed(&self.features);
        let nodes = self.listed_nodes();
        write!(f, "{features}; upgrade these nodes, which run an earlier release: {nodes}")
    }
}
