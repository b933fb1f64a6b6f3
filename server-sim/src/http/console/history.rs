//! Records when each node last changed state. Cluster membership has only the current state.

use crate::cluster::{Member, MemberState, Members, NodeId, Phase};
use crate::http::context::HttpContext;
use crate::store::{background, now_ms};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Interval between checks of whether this node's log accepts appends.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The state changes that this node has observed for each node.
#[derive(Debug)]
pub(super) struct History {
    seen: Arc<Mutex<Conditions>>,
    _follows: DropGuard,
}

#[derive(Debug, Default)]
struct Conditions(BTreeMap<NodeId, Condition>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Condition {
    state: MemberState,
    phase: Phase,
    /// The node is serving, but its log rejects appends. Known only for this node.
    is_read_only: bool,
    /// `None` if the node was already in this state when first seen.
    since_ms: Option<u64>,
}

impl History {
    /// Watches cluster membership until the returned value is dropped.
    pub(super) fn follow(context: &HttpContext) -> History {
        let seen = Arc::new(Mutex::new(Conditions::default()));
        let stop = CancellationToken::new();
        let kept = seen.clone();
        let ended = stop.clone();
        let node = context.node.clone();
        let follow = async move {
            let of = Arc::downgrade(node.wait().await);
            drop(node);
            let Some(mut members) = of.upgrade().map(|node| node.members.clone()) else { return };
            loop {
                let Some(node) = of.upgrade() else { return };
                let now = members.borrow_and_update().clone();
                kept.lock().note(&now, !node.as_server().log.figures().is_writable, now_ms());
                drop(node);
                // The log sends no notice when it stops accepting appends.
                if let Ok(Err(_)) = timeout(POLL_INTERVAL, members.changed()).await {
                    return;
                }
            }
        };
        background::spawn(async move {
            tokio::select! {
                () = follow => {}
                () = ended.cancelled() => {}
            }
        });
        History { seen, _follows: stop.drop_guard() }
    }

    /// Returns when a node entered its current state and phase, in milliseconds since 1970, if this node
    /// observed the change.
    pub(super) fn since_ms(&self, member: &Member, is_read_only: bool) -> Option<u64> {
        let seen = self.seen.lock();
        let condition = seen.0.get(&member.id)?;
        let is_read_only = is_read_only && member.phase == Phase::Running;
        condition.is_of(member, is_read_only).then_some(condition.since_ms)?
    }
}

impl Conditions {
    fn note(&mut self, members: &Members, is_read_only: bool, now_ms: u64) {
        self.0.retain(|id, _| members.get(*id).is_some());
        for member in members.nodes.values() {
            let is_read_only = is_read_only && member.id == members.me && member.phase == Phase::Running;
            let since_ms = match self.0.get(&member.id) {
                Some(known) if known.is_of(member, is_read_only) => continue,
                Some(_) => Some(now_ms),
                None => None,
            };
            let Member { state, phase, .. } = *member;
            self.0.insert(member.id, Condition { state, phase, is_read_only, since_ms });
        }
    }
}

impl Condition {
    fn is_of(&self, member: &Member, is_read_only: bool) -> bool {
        (self.state, self.phase, self.is_read_only) == (member.state, member.phase, is_read_only)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_changes_are_timestamped_and_the_initial_state_is_not() {
        let mut seen = Conditions::default();
        let address = "127.0.0.1:1".parse().unwrap();
        let mut member = Member::alive(NodeId(1), address, Phase::Running);
        let mut noted = |member: &Member, is_read_only, now| {
            seen.note(&Members::alone(member.clone()), is_read_only, now);
            seen.0[&NodeId(1)].since_ms
        };
        let mut since = |member: &Member, now| noted(member, false, now);
        assert_eq!(since(&member, 1), None);
        member.state = MemberState::Suspect;
        assert_eq!(since(&member, 2), Some(2));
        member.version = "9".into();
        assert_eq!(since(&member, 3), Some(2), "nothing has changed about its state");
        member.state = MemberState::Down;
        assert_eq!(since(&member, 4), Some(4));
        member.phase = Phase::NoLease;
        assert_eq!(since(&member, 5), Some(5));
        // A node without the store rejects appends anyway.
        assert_eq!(noted(&member, true, 6), Some(5));
        member.phase = Phase::Running;
        assert_eq!(
            (noted(&member, false, 7), noted(&member, true, 8), noted(&member, true, 9)),
            (Some(7), Some(8), Some(8))
        );
    }
}
