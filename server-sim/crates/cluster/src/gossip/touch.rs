//! Stays in touch with other nodes while the store does not answer.
//!
//! A node that hears of no other one then ends its session. Busy machines probe each other rarely, so the node asks by itself.

use super::exchange::Visitor;
use crate::ownership::Session;
use crate::{MemberState, Members};
use futures::future::select_ok;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Between two looks at the session, and between two questions.
const LOOK: Duration = Duration::from_millis(500);
/// An answer that takes longer is not waited for.
const ANSWERED: Duration = Duration::from_secs(1);
/// Nodes that are asked at a time. One answer is enough.
const ASKED: usize = 8;

/// Runs for as long as the node gossips.
pub(super) async fn stay(session: Arc<Session>, visitor: Arc<Visitor>, members: watch::Receiver<Members>) {
    loop {
        tokio::time::sleep(LOOK).await;
        if !session.is_overdue() {
            continue;
        }
        let members = members.borrow().clone();
        let there = members.nodes.values().filter(|member| {
            member.id != members.me && matches!(member.state, MemberState::Alive | MemberState::Suspect)
        });
        let visits: Vec<_> =
            there.take(ASKED).map(|member| Box::pin(visitor.visit(member.internal))).collect();
        if !visits.is_empty() {
            let _ = tokio::time::timeout(ANSWERED, select_ok(visits)).await;
        }
    }
}
