//! Store wrappers that run calls on another runtime, to simulate a remote store.
//!
//! All nodes of a test cluster share one store. A call is first polled on the node's runtime, which preserves
//! call order, and then continues on the cluster's runtime. A node that freezes or dies during a call
//! therefore blocks no other node.

use crate::store::{
    Appended, Expect, Guard, LogStore, Lsn, MetaStore, MetaWatch, NewBatch, ReadChunk, ReadLimits, Result,
    ShardId, StoreError, Versioned, Written,
};
use crate::store::{Layer, Layered};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use tokio::runtime::Handle;

/// Runs calls on another runtime.
#[derive(Debug, Clone)]
struct RemoteRuntime(Handle);

impl RemoteRuntime {
    async fn run<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        // As in `background::spawn`, calls with the same output share their task code.
        let mut call: BoxFuture<'static, Result<T>> = Box::pin(call);
        let begun = poll_fn(|context| {
            let _inside = self.0.enter();
            Poll::Ready(call.as_mut().poll(context))
        });
        if let Poll::Ready(answer) = begun.await {
            return answer;
        }
        match self.0.spawn(call).await {
            Ok(answer) => answer,
            Err(error) if error.is_cancelled() => Err(StoreError::Closed),
            Err(error) => Err(StoreError::Io(format!("a call to the store died: {error}"))),
        }
    }
}

/// Runs the calls of a log on another runtime.
#[derive(Debug)]
pub(super) struct RemoteLog {
    log: Arc<dyn LogStore>,
    remote: RemoteRuntime,
}

impl RemoteLog {
    pub(super) fn over(log: Arc<dyn LogStore>, runtime: Handle) -> Arc<dyn LogStore> {
        Arc::new(Layered(RemoteLog { log, remote: RemoteRuntime(runtime) }))
    }
}

impl Layer for RemoteLog {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    async fn call<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        self.remote.run(call).await
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        let log = self.log.clone();
        self.call(async move { log.append(shard, batch).await }).await
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        let log = self.log.clone();
        self.call(async move { log.read(shard, from, limits).await }).await
    }
}

/// Runs the calls of a metadata store on another runtime.
#[derive(Debug)]
pub(super) struct RemoteMeta {
    meta: Arc<dyn MetaStore>,
    remote: RemoteRuntime,
}

impl RemoteMeta {
    pub(super) fn new(meta: Arc<dyn MetaStore>, runtime: Handle) -> Arc<Self> {
        Arc::new(RemoteMeta { meta, remote: RemoteRuntime(runtime) })
    }
}

#[async_trait]
impl MetaStore for RemoteMeta {
    async fn get(&self, key: &str) -> Result<Option<Versioned>> {
        let meta = self.meta.clone();
        let key = key.to_owned();
        self.remote.run(async move { meta.get(&key).await }).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, Versioned)>> {
        let meta = self.meta.clone();
        let prefix = prefix.to_owned();
        self.remote.run(async move { meta.list(&prefix).await }).await
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect) -> Result<u64> {
        let meta = self.meta.clone();
        let key = key.to_owned();
        self.remote.run(async move { meta.put(&key, value, expect).await }).await
    }

    async fn put_many(&self, values: Vec<(String, Bytes)>, guard: Option<Guard>) -> Result<Written> {
        let meta = self.meta.clone();
        self.remote.run(async move { meta.put_many(values, guard).await }).await
    }

    async fn delete(&self, key: &str, expect: Expect) -> Result<()> {
        let meta = self.meta.clone();
        let key = key.to_owned();
        self.remote.run(async move { meta.delete(&key, expect).await }).await
    }

    fn watch(&self, prefix: &str) -> MetaWatch {
        self.meta.watch(prefix)
    }

    async fn settle(&self) -> Result<bool> {
        let meta = self.meta.clone();
        self.remote.run(async move { meta.settle().await }).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local_cluster::pause::Pause;
    use crate::local_cluster::threads::Threads;
    use crate::store::ShardSpec;
    use crate::store::disk::{Disk, FaultDisk};
    use crate::store::embedded::{EmbeddedOptions, EmbeddedStore};
    use futures::stream::{FuturesOrdered, StreamExt as _};
    use hstream_testkit::HANG_TIMEOUT;
    use std::time::Duration;

    fn shard(shard: ShardId) -> Vec<ShardSpec> {
        vec![ShardSpec { shard, retention_secs: 0, replicas: 1 }]
    }

    /// Creates a store with its runtime, and the log as a node sees it.
    async fn store(disk: &FaultDisk) -> (EmbeddedStore, Arc<dyn LogStore>, Threads) {
        let threads = Threads::start("store".into(), 2, None).unwrap();
        let runtime = threads.handle().unwrap().clone();
        let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
        let disk = Arc::new(disk.clone()) as Arc<dyn Disk>;
        let store = runtime.spawn(EmbeddedStore::open(disk, options)).await.unwrap().unwrap();
        let log = RemoteLog::over(store.log(), runtime);
        (store, log, threads)
    }

    #[tokio::test]
    async fn node_paused_during_a_call_does_not_block_other_calls() {
        let disk = FaultDisk::new();
        let (store, log, _threads) = store(&disk).await;
        let node = Threads::start("node".into(), 1, None).unwrap();
        disk.hold_syncs();
        // Calls run one at a time: the node's call after the first, and the last call after that.
        let create = |log: Arc<dyn LogStore>, number| async move { log.create_shards(&shard(number)).await };
        let first = tokio::spawn(create(store.log(), 1));
        hstream_testkit::eventually("the first is written", HANG_TIMEOUT, async || {
            (disk.waiting_syncs() > 0).then_some(())
        })
        .await;
        let (polled, waits) = tokio::sync::oneshot::channel();
        let second = node.handle().unwrap().spawn(async move {
            let mut call = Box::pin(create(log, 2));
            assert!(futures::poll!(&mut call).is_pending());
            polled.send(()).unwrap();
            call.await
        });
        waits.await.unwrap();
        let pause = Pause::default();
        pause.hold(node.handle().unwrap()).await.unwrap();
        let third = tokio::spawn(create(store.log(), 3));
        disk.release_syncs();
        first.await.unwrap().unwrap();
        let third = tokio::time::timeout(HANG_TIMEOUT, third).await.expect("it does not wait for the node");
        third.unwrap().unwrap();
        assert!(store.log().tail(2).is_ok(), "what the node had asked for has happened");
        assert!(!second.is_finished());
        pause.release();
        second.await.unwrap().unwrap();
        store.close().await;
    }

    #[tokio::test]
    async fn appends_keep_the_order_in_which_they_were_made() {
        let (store, log, _threads) = store(&FaultDisk::new()).await;
        log.create_shards(&shard(1)).await.unwrap();
        let append = |_| {
            let batch = NewBatch { bytes: Bytes::from_static(b"x"), records: 1, producer: None };
            log.append(1, batch)
        };
        let appended: Vec<Lsn> =
            (0..500).map(append).collect::<FuturesOrdered<_>>().map(|done| done.unwrap().lsn).collect().await;
        assert!(appended.is_sorted(), "{appended:?}");
        store.close().await;
    }

    #[tokio::test]
    async fn call_completes_after_its_caller_is_dropped() {
        let disk = FaultDisk::new();
        let (store, log, _threads) = store(&disk).await;
        disk.hold_syncs();
        let mut call = Box::pin(async move { log.create_shards(&shard(1)).await });
        assert!(futures::poll!(&mut call).is_pending());
        drop(call);
        disk.release_syncs();
        let deadline = tokio::time::Instant::now() + HANG_TIMEOUT;
        while store.log().tail(1).is_err() {
            assert!(tokio::time::Instant::now() < deadline);
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        store.close().await;
    }
}
