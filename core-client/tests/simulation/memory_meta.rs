//! A metadata store in memory. The embedded one has a thread, which simulated time would not wait for.

use async_trait::async_trait;
use bytes::Bytes;
use hstream_server::store::{
    Expect, Guard, MetaChange, MetaFeeds, MetaStore, MetaWatch, Result, StoreError, Versioned, Written,
};
use parking_lot::Mutex;
use std::{collections::BTreeMap, time::Duration};

/// Applies a write at once, and confirms it after `latency`.
#[derive(Debug, Default)]
pub struct MemoryMeta {
    latency: Duration,
    table: Mutex<Table>,
    feeds: MetaFeeds,
}

#[derive(Debug, Default)]
struct Table {
    values: BTreeMap<String, Versioned>,
    version: u64,
}

impl MemoryMeta {
    pub fn new(latency: Duration) -> MemoryMeta {
        MemoryMeta { latency, ..MemoryMeta::default() }
    }

    /// Applies `changes` if `key` meets `expect`, and returns the last version.
    async fn write(&self, key: &str, expect: Expect, changes: Vec<(String, Option<Bytes>)>) -> Result<u64> {
        let version = {
            let mut table = self.table.lock();
            let found = table.values.get(key).map(|found| found.version);
            if expect != Expect::Any && expect != found.map_or(Expect::Absent, Expect::Version) {
                return Err(StoreError::Conflict { key: key.to_owned() });
            }
            for (key, value) in changes {
                table.version += 1;
                let version = table.version;
                match value.clone() {
                    Some(value) => table.values.insert(key.clone(), Versioned { value, version }),
                    None => table.values.remove(&key),
                };
                self.feeds.publish(&[MetaChange { key, value, version }]);
            }
            table.version
        };
        tokio::time::sleep(self.latency).await;
        Ok(version)
    }
}

#[async_trait]
impl MetaStore for MemoryMeta {
    async fn get(&self, key: &str) -> Result<Option<Versioned>> {
        Ok(self.table.lock().values.get(key).cloned())
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, Versioned)>> {
        let table = self.table.lock();
        let found = table.values.iter().filter(|(key, _)| key.starts_with(prefix));
        Ok(found.map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect) -> Result<u64> {
        self.write(key, expect, vec![(key.to_owned(), Some(value))]).await
    }

    async fn put_many(&self, values: Vec<(String, Bytes)>, guard: Option<Guard>) -> Result<Written> {
        let (key, expect) =
            guard.map_or((String::new(), Expect::Any), |guard| (guard.key, Expect::Version(guard.version)));
        let changes = values.into_iter().map(|(key, value)| (key, Some(value))).collect();
        self.write(&key, expect, changes).await.map(|_| Written::Once)
    }

    async fn delete(&self, key: &str, expect: Expect) -> Result<()> {
        self.write(key, expect, vec![(key.to_owned(), None)]).await.map(drop)
    }

    fn watch(&self, prefix: &str) -> MetaWatch {
        self.feeds.watch(prefix)
    }

    async fn settle(&self) -> Result<bool> {
        Ok(true)
    }
}
