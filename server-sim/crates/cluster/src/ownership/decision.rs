//! Pure functions that decide which node serves a resource.

use super::record::{Holder, OwnerRecord};
use crate::NodeId;

/// This node's view of the cluster, for one resource.
pub(super) trait View {
    /// This node.
    fn me(&self) -> NodeId;
    /// Whether the resource may be taken from `node`, because that node is gone or another one is fitter.
    fn is_gone(&self, node: NodeId) -> bool;
    /// The node that gets the resource if it is unowned.
    fn preferred_node(&self) -> Option<NodeId>;
    /// Whether this node declines the resource, because it is draining or another node is fitter.
    fn declines(&self) -> bool;
}

/// What to do when asked to serve a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    /// The resource is served by, or assigned to, another node.
    Elsewhere(NodeId),
    /// No node can accept the resource.
    NoCandidate,
    /// Serve the resource once the holder's session has ended.
    Take(Option<Holder>),
    /// This node owns the resource but declines it: assign it to the given node.
    Reassign(NodeId),
}

/// Returns the recorded owner, if that node is present and keeps the resource.
pub(super) fn stays(record: Option<&OwnerRecord>, view: &impl View) -> Option<NodeId> {
    let node = record?.node;
    let there = if node == view.me() { !view.declines() } else { !view.is_gone(node) };
    there.then_some(node)
}

/// Returns the node that serves the resource or would get it.
pub(super) fn locate(record: Option<&OwnerRecord>, view: &impl View) -> Option<NodeId> {
    if let Some(node) = stays(record, view) {
        return Some(node);
    }
    match record {
        Some(record) => view.preferred_node().or((record.node == view.me()).then_some(record.node)),
        None => view.preferred_node(),
    }
}

/// Decides what to do about a resource that this node does not serve yet. With `insist`, the node takes an unowned
/// resource even if it would place it elsewhere: the node that forwarded the call may have a newer view.
pub(super) fn decide(record: Option<&OwnerRecord>, view: &impl View, insist: bool) -> Decision {
    let me = view.me();
    let holder = record.and_then(OwnerRecord::holder);
    if let Some(record) = record {
        if record.node == me {
            return match view.preferred_node().filter(|&other| view.declines() && other != me) {
                Some(other) => Decision::Reassign(other),
                None => Decision::Take(holder),
            };
        }
        if !view.is_gone(record.node) {
            return Decision::Elsewhere(record.node);
        }
    }
    match view.preferred_node() {
        _ if insist && !view.declines() => Decision::Take(holder),
        Some(preferred_node) if preferred_node == me => Decision::Take(holder),
        Some(preferred_node) => Decision::Elsewhere(preferred_node),
        None => Decision::NoCandidate,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy)]
    struct ResourceView {
        gone: &'static [u32],
        preferred_node: Option<u32>,
        declines: bool,
    }

    impl View for ResourceView {
        fn me(&self) -> NodeId {
            NodeId(1)
        }
        fn is_gone(&self, node: NodeId) -> bool {
            self.gone.contains(&node.0)
        }
        fn preferred_node(&self) -> Option<NodeId> {
            self.preferred_node.map(NodeId)
        }
        fn declines(&self) -> bool {
            self.declines
        }
    }

    fn claimed(node: u32) -> OwnerRecord {
        OwnerRecord::claimed(4, Holder { node: NodeId(node), session: 9, lease_ms: 3000 })
    }

    #[test]
    fn a_stored_owner_stays_until_it_is_gone() {
        let holder = claimed(2).holder();
        let known = ResourceView { gone: &[], preferred_node: Some(1), declines: false };
        let gone = ResourceView { gone: &[2], ..known };
        let other = ResourceView { preferred_node: Some(3), ..gone };
        let no_candidate = ResourceView { preferred_node: None, ..gone };
        let two = claimed(2);
        assert_eq!(decide(Some(&two), &known, false), Decision::Elsewhere(NodeId(2)));
        assert_eq!(decide(Some(&two), &known, true), Decision::Elsewhere(NodeId(2)));
        assert_eq!(decide(Some(&two), &gone, false), Decision::Take(holder));
        assert_eq!(decide(Some(&two), &other, false), Decision::Elsewhere(NodeId(3)));
        assert_eq!(decide(Some(&two), &other, true), Decision::Take(holder));
        assert_eq!(decide(Some(&two), &no_candidate, false), Decision::NoCandidate);
        assert_eq!(locate(Some(&two), &known), Some(NodeId(2)));
        assert_eq!(locate(Some(&two), &gone), Some(NodeId(1)));
        assert_eq!(locate(Some(&two), &no_candidate), None);
    }

    #[test]
    fn unowned_resource_goes_to_the_preferred_or_the_contacted_node() {
        let known = ResourceView { gone: &[], preferred_node: Some(3), declines: false };
        assert_eq!(decide(None, &known, false), Decision::Elsewhere(NodeId(3)));
        assert_eq!(decide(None, &known, true), Decision::Take(None));
        assert_eq!(
            decide(None, &ResourceView { preferred_node: Some(1), ..known }, false),
            Decision::Take(None)
        );
        assert_eq!(
            decide(None, &ResourceView { preferred_node: None, ..known }, false),
            Decision::NoCandidate
        );
        assert_eq!(locate(None, &known), Some(NodeId(3)));
    }

    #[test]
    fn own_resource_is_reclaimed_or_reassigned_while_draining() {
        let one = claimed(1);
        let known = ResourceView { gone: &[1], preferred_node: Some(3), declines: false };
        assert_eq!(
            decide(Some(&one), &known, false),
            Decision::Take(one.holder()),
            "a rumour of our own death"
        );
        assert_eq!(locate(Some(&one), &known), Some(NodeId(1)));
        let draining = ResourceView { declines: true, ..known };
        assert_eq!(decide(Some(&one), &draining, true), Decision::Reassign(NodeId(3)));
        assert_eq!(locate(Some(&one), &draining), Some(NodeId(3)));
        assert_eq!(decide(None, &draining, true), Decision::Elsewhere(NodeId(3)));
        let last = ResourceView { preferred_node: None, ..draining };
        assert_eq!(decide(Some(&one), &last, false), Decision::Take(one.holder()), "there is no other node");
        assert_eq!(locate(Some(&one), &last), Some(NodeId(1)));
        assert_eq!(decide(None, &last, true), Decision::NoCandidate);
    }
}
