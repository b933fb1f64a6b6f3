//! The [`MetaStore`] trait, a versioned key-value store for metadata.

use crate::error::Result;
use crate::meta_watch::MetaWatch;
use async_trait::async_trait;
use bytes::Bytes;
use std::fmt;

/// A value and the version a compare-and-set names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned {
    /// The value.
    pub value: Bytes,
    /// Grows with every change of the key.
    pub version: u64,
}

/// What a write expects to find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expect {
    /// Anything, also nothing.
    Any,
    /// No value.
    Absent,
    /// This version.
    Version(u64),
}

/// What must still be so when a write lands: this key has this version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guard {
    /// The key that is looked at; it is not written.
    pub key: String,
    /// The version it must have.
    pub version: u64,
}

/// How values were written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Written {
    /// For good.
    Once,
    /// A copy of the write may still be on its way, and would undo a later one of the same keys. It is shut out as soon as
    /// the guard has another version.
    PerhapsAgain,
}

/// Small, important state: streams, subscriptions, checkpoints, readers, leases.
///
/// Keys are `/`-separated text. Every change is durable when its future resolves. Only single keys are atomic;
/// what spans keys must be written in an order that survives a stop between any two of them.
#[async_trait]
pub trait MetaStore: Send + Sync + fmt::Debug + 'static {
    /// One value.
    async fn get(&self, key: &str) -> Result<Option<Versioned>>;

    /// All values whose key starts with `prefix`, in key order.
    async fn list(&self, prefix: &str) -> Result<Vec<(String, Versioned)>>;

    /// Writes a value if the expectation holds and returns its new version.
    ///
    /// # Errors
    /// [`StoreError::Conflict`](crate::StoreError::Conflict) if it does not hold; nothing was written.
    async fn put(&self, key: &str, value: Bytes, expect: Expect) -> Result<u64>;

    /// Writes many values with one sync; a stop in between may leave some of them written. With a `guard` each of
    /// them is written only if the guard's key has the guard's version at that moment; [`Written::PerhapsAgain`] is only
    /// said under a guard.
    ///
    /// # Errors
    /// [`StoreError::Conflict`](crate::StoreError::Conflict) naming the guard's key if it has another version.
    async fn put_many(&self, values: Vec<(String, Bytes)>, guard: Option<Guard>) -> Result<Written>;

    /// Removes a value if the expectation holds; removing what is absent is fine under [`Expect::Any`].
    async fn delete(&self, key: &str, expect: Expect) -> Result<()>;

    /// Changes of the keys that start with `prefix`, beginning with those made after this call.
    ///
    /// Whoever keeps a copy in memory calls this first and [`MetaStore::list`] then, and takes a change only if its
    /// version is above the one it has of that key.
    fn watch(&self, prefix: &str) -> MetaWatch;

    /// Waits until everything that was written before this call, by whomever, is in the watches; false from an engine
    /// that cannot tell: whoever has to know lists the prefix.
    async fn settle(&self) -> Result<bool> {
        Ok(false)
    }
}
