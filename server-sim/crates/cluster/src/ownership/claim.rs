//! Claims: the right to serve one resource.

use super::resource::Resource;
use super::term::Term;
use crate::NodeId;
use hstream_store::{Guard, StoreError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio_util::sync::CancellationToken;

/// The right to serve one resource. Cheap to clone. All clones end together, and an ended claim never becomes valid
/// again.
#[derive(Debug, Clone)]
pub struct Claim(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    resource: Resource,
    term: Term,
    /// Version of the owner record; `None` if the store is exclusive to this node.
    version: Option<AtomicU64>,
    revoked: AtomicBool,
    lost: CancellationToken,
    writing: tokio::sync::Mutex<Outcome>,
}

/// The outcome of the last write under a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It has taken effect once, or never will.
    Known,
    /// It may still take effect, for the first time or again.
    Open,
}

impl Claim {
    pub(super) fn new(resource: Resource, term: Term, version: Option<u64>) -> Self {
        let lost = term.over().child_token();
        let version = version.map(AtomicU64::new);
        let writing = tokio::sync::Mutex::new(Outcome::Known);
        Claim(Arc::new(Inner { resource, term, version, revoked: AtomicBool::new(false), lost, writing }))
    }

    /// Returns the claimed resource.
    pub fn resource(&self) -> &Resource {
        &self.0.resource
    }

    /// Whether the resource may be served right now. Check this immediately before sending anything that only the owner
    /// may send. It costs a few atomic loads and a clock read.
    pub fn is_valid(&self) -> bool {
        !self.0.revoked.load(Ordering::Acquire) && self.0.term.is_valid()
    }

    /// Returns a token that is cancelled when the claim ends, shortly after [`Claim::is_valid`] turns false.
    pub fn lost(&self) -> &CancellationToken {
        &self.0.lost
    }

    /// Returns the guard that every owner-only write must carry. The store rejects the write with
    /// [`StoreError::Conflict`] once another node owns the resource. `None` if the store is exclusive to this node.
    pub fn guard(&self) -> Option<Guard> {
        let version = self.version()?;
        Some(Guard { key: self.0.resource.key(), version })
    }

    /// The lock that serialises writes under this claim.
    pub(super) fn writing(&self) -> &tokio::sync::Mutex<Outcome> {
        &self.0.writing
    }

    pub(super) fn version(&self) -> Option<u64> {
        self.0.version.as_ref().map(|version| version.load(Ordering::Acquire))
    }

    pub(super) fn set_version(&self, version: u64) {
        if let Some(held) = &self.0.version {
            held.store(version, Ordering::Release);
        }
    }

    pub(super) fn term(&self) -> &Term {
        &self.0.term
    }

    pub(super) fn is(&self, other: &Claim) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Ends the claim immediately.
    pub(super) fn revoke(&self) {
        self.0.revoked.store(true, Ordering::Release);
        self.0.lost.cancel();
    }
}

/// The reason why this node cannot serve a resource.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClaimError {
    /// The resource is served by, or assigned to, another node.
    #[error("it is bound to node {0}")]
    Elsewhere(NodeId),
    /// No node can accept the resource now.
    #[error("no node of the cluster accepts work right now; try again")]
    NoTaker,
    /// The resource cannot be claimed yet. The caller may retry.
    #[error("{0}")]
    NotYet(String),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}
