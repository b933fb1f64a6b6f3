//! The [`MetaStore`] trait, a versioned key-value store for metadata.

use crate::error::Result;
use crate::meta_watch::MetaWatch;
use async_trait::async_trait;
use bytes::Bytes;
use std::fmt;

/// A value with its version, for compare-and-set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versioned {
    /// The value.
    pub value: Bytes,
    /// Increases with every change of the key.
    pub version: u64,
}

/// The precondition of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expect {
    /// No precondition.
    Any,
    /// The key must not exist.
    Absent,
    /// The key must have this version.
    Version(u64),
}

/// A precondition on another key, checked when a write is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guard {
    /// The key to check. It is not written.
    pub key: String,
    /// The version it must have.
    pub version: u64,
}

/// The outcome of a successful [`MetaStore::put_many`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Written {
    /// The write was applied once, and no duplicate is in flight.
    Once,
    /// A duplicate of the write may still be in flight, and would overwrite later writes to the same keys.
    /// Changing the guard's version fences it.
    PerhapsAgain,
}

/// A versioned key-value store for streams, subscriptions, checkpoints, readers and leases.
///
/// Keys are `/`-separated text. Every change is durable when its future resolves. Only single-key writes are
/// atomic, so order multi-key updates to survive a crash between any two writes.
#[async_trait]
pub trait MetaStore: Send + Sync + fmt::Debug + 'static {
    /// Returns the value of a key.
    async fn get(&self, key: &str) -> Result<Option<Versioned>>;

    /// Returns all values whose key starts with `prefix`, in key order.
    async fn list(&self, prefix: &str) -> Result<Vec<(String, Versioned)>>;

    /// Writes a value if the expectation holds and returns its new version.
    ///
    /// # Errors
    /// [`StoreError::Conflict`](crate::StoreError::Conflict) if it does not hold; nothing was written.
    async fn put(&self, key: &str, value: Bytes, expect: Expect) -> Result<u64>;

    /// Writes several values with one sync. A crash may leave only some of them written.
    ///
    /// With a `guard`, each value is written only if the guard holds at that moment. Only guarded writes
    /// return [`Written::PerhapsAgain`].
    ///
    /// # Errors
    /// [`StoreError::Conflict`](crate::StoreError::Conflict) naming the guard's key if it has another version.
    async fn put_many(&self, values: Vec<(String, Bytes)>, guard: Option<Guard>) -> Result<Written>;

    /// Removes a value if the expectation holds; removing what is absent is fine under [`Expect::Any`].
    async fn delete(&self, key: &str, expect: Expect) -> Result<()>;

    /// Watches the keys that start with `prefix` for changes made after this call.
    ///
    /// To maintain a cache, call this before [`MetaStore::list`], and apply a change only if its version is
    /// newer than the cached one.
    fn watch(&self, prefix: &str) -> MetaWatch;

    /// Waits until the watches have every write that any node completed before this call.
    ///
    /// Returns false if the engine cannot guarantee that. The caller must then list the prefix.
    async fn settle(&self) -> Result<bool> {
        Ok(false)
    }
}
