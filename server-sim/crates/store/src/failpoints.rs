//! A [`MetaStore`] wrapper that pauses calls at chosen points, for deterministic tests of interleavings.

use super::{Expect, Guard, MetaFeeds, MetaStore, MetaWatch, Result, StoreError, Versioned, Written};
use crate::background;
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The [`MetaStore`] method at which a failpoint triggers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Call {
    /// [`MetaStore::get`].
    Get,
    /// [`MetaStore::list`].
    List,
    /// [`MetaStore::put`].
    Put,
    /// [`MetaStore::put_many`], matched by its first key.
    PutMany,
    /// [`MetaStore::delete`].
    Delete,
    /// [`MetaStore::settle`].
    Settle,
}

/// The point in a call at which a failpoint triggers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum When {
    /// Before the operation runs.
    Before,
    /// After the operation, before it returns.
    After,
}

/// A [`MetaStore`] wrapper with failpoints, for one node.
#[derive(Debug)]
pub struct FailpointStore {
    inner: Arc<dyn MetaStore>,
    stops: Mutex<Vec<ArmedFailpoint>>,
    /// If false, `settle` returns false, so callers must list instead.
    settles: bool,
    /// If set, replaces the engine's watches with ones that never yield.
    silent: Option<MetaFeeds>,
}

#[derive(Debug)]
struct ArmedFailpoint {
    when: When,
    call: Call,
    prefix: String,
    reached: oneshot::Sender<()>,
    resume_signal: oneshot::Receiver<Resume>,
}

/// The way a paused call resumes.
#[derive(Debug)]
enum Resume {
    On,
    /// The caller gets a timeout error.
    Unanswered,
    /// The write is applied when `land` fires. With `now` it is also applied immediately. Otherwise the
    /// caller gets a timeout error.
    DelayedWrite {
        now: bool,
        land: oneshot::Receiver<()>,
        landed: oneshot::Sender<Result<Written>>,
    },
}

/// A handle to a call that pauses at a failpoint.
#[derive(Debug)]
pub struct Failpoint {
    reached: Option<oneshot::Receiver<()>>,
    resume_signal: oneshot::Sender<Resume>,
}

/// A write that is still in flight after its call has returned.
#[derive(Debug)]
pub struct DelayedWrite {
    land: oneshot::Sender<()>,
    landed: oneshot::Receiver<Result<Written>>,
}

impl DelayedWrite {
    /// Applies the write and returns its result.
    pub async fn land(self) -> Result<Written> {
        self.land.send(()).expect("it is under way");
        self.landed.await.expect("it has landed or was refused")
    }
}

impl Failpoint {
    /// Waits until the call reaches the failpoint.
    pub async fn reached(&mut self) {
        if let Some(reached) = self.reached.take() {
            let waited = tokio::time::timeout(Duration::from_secs(10), reached).await;
            waited.expect("the call comes").expect("the stop is there");
        }
    }

    /// Resumes the call.
    pub fn go(self) {
        let _ = self.resume_signal.send(Resume::On);
    }

    /// Fails the call as unanswered. Any effect that it already had remains.
    pub fn lose(self) {
        let _ = self.resume_signal.send(Resume::Unanswered);
    }

    /// Fails a [`Call::PutMany`] that paused before writing, and keeps its write to apply later.
    pub fn delay(self) -> DelayedWrite {
        self.late(false)
    }

    /// Applies a paused [`Call::PutMany`] now, and keeps a duplicate to apply later, as after a retry.
    pub fn repeat(self) -> DelayedWrite {
        self.late(true)
    }

    fn late(self, now: bool) -> DelayedWrite {
        let (land, may_land) = oneshot::channel();
        let (landed, has_landed) = oneshot::channel();
        let _ = self.resume_signal.send(Resume::DelayedWrite { now, land: may_land, landed });
        DelayedWrite { land, landed: has_landed }
    }
}

impl FailpointStore {
    /// Wraps an engine without changing its watches.
    pub fn over(inner: Arc<dyn MetaStore>) -> Arc<Self> {
        Arc::new(FailpointStore { inner, stops: Mutex::default(), settles: true, silent: None })
    }

    /// Wraps an engine so that [`MetaStore::settle`] always returns false.
    pub fn unsettled(inner: Arc<dyn MetaStore>) -> Arc<Self> {
        Arc::new(FailpointStore { inner, stops: Mutex::default(), settles: false, silent: None })
    }

    /// Like [`FailpointStore::unsettled`], with watches that never yield a change.
    pub fn silent(inner: Arc<dyn MetaStore>) -> Arc<Self> {
        Arc::new(FailpointStore {
            inner,
            stops: Mutex::default(),
            settles: false,
            silent: Some(MetaFeeds::default()),
        })
    }

    /// Pauses the next call of this kind on a key that starts with `prefix`.
    pub fn stop(&self, when: When, call: Call, prefix: &str) -> Failpoint {
        let (reached, was_reached) = oneshot::channel();
        let (resume_signal, resume_receiver) = oneshot::channel();
        let stop =
            ArmedFailpoint { when, call, prefix: prefix.to_owned(), reached, resume_signal: resume_receiver };
        self.stops.lock().push(stop);
        Failpoint { reached: Some(was_reached), resume_signal }
    }

    async fn at(&self, when: When, call: Call, key: &str) -> Result<()> {
        match self.resume_signal(when, call, key).await {
            Resume::On => Ok(()),
            Resume::Unanswered => Err(unanswered()),
            Resume::DelayedWrite { .. } => panic!("only `put_many` can be delayed, before it writes"),
        }
    }

    async fn resume_signal(&self, when: When, call: Call, key: &str) -> Resume {
        let stop = {
            let mut stops = self.stops.lock();
            let at = stops
                .iter()
                .position(|stop| stop.when == when && stop.call == call && key.starts_with(&stop.prefix));
            at.map(|at| stops.remove(at))
        };
        let Some(stop) = stop else { return Resume::On };
        let _ = stop.reached.send(());
        stop.resume_signal.await.unwrap_or(Resume::On)
    }
}

fn unanswered() -> StoreError {
    StoreError::Unreachable("no answer came".into())
}

#[async_trait]
impl MetaStore for FailpointStore {
    async fn get(&self, key: &str) -> Result<Option<Versioned>> {
        self.at(When::Before, Call::Get, key).await?;
        let answer = self.inner.get(key).await;
        self.at(When::After, Call::Get, key).await?;
        answer
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, Versioned)>> {
        self.at(When::Before, Call::List, prefix).await?;
        let answer = self.inner.list(prefix).await;
        self.at(When::After, Call::List, prefix).await?;
        answer
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect) -> Result<u64> {
        self.at(When::Before, Call::Put, key).await?;
        let answer = self.inner.put(key, value, expect).await;
        self.at(When::After, Call::Put, key).await?;
        answer
    }

    async fn put_many(&self, values: Vec<(String, Bytes)>, guard: Option<Guard>) -> Result<Written> {
        let first = values.first().map(|(key, _)| key.clone()).unwrap_or_default();
        match self.resume_signal(When::Before, Call::PutMany, &first).await {
            Resume::On => {}
            Resume::Unanswered => return Err(unanswered()),
            Resume::DelayedWrite { now, land, landed } => {
                let inner = self.inner.clone();
                let again = (values.clone(), guard.clone());
                background::spawn(async move {
                    if land.await.is_ok() {
                        let _ = landed.send(inner.put_many(again.0, again.1).await);
                    }
                });
                if !now {
                    return Err(unanswered());
                }
                return self.inner.put_many(values, guard).await.map(|_| Written::PerhapsAgain);
            }
        }
        let answer = self.inner.put_many(values, guard).await;
        self.at(When::After, Call::PutMany, &first).await?;
        answer
    }

    async fn delete(&self, key: &str, expect: Expect) -> Result<()> {
        self.at(When::Before, Call::Delete, key).await?;
        let answer = self.inner.delete(key, expect).await;
        self.at(When::After, Call::Delete, key).await?;
        answer
    }

    fn watch(&self, prefix: &str) -> MetaWatch {
        self.silent.as_ref().map_or_else(|| self.inner.watch(prefix), |silent| silent.watch(prefix))
    }

    async fn settle(&self) -> Result<bool> {
        self.at(When::Before, Call::Settle, "").await?;
        Ok(self.inner.settle().await? && self.settles)
    }
}
