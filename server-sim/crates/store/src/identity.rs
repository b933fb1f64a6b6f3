//! The persistent identity of a store.

use super::{Expect, MetaStore, Result, StoreError};
use bytes::Bytes;
use std::fmt;

const KEY: &str = "store-id";
/// Holds the identity of a store that runs as a copy: 32 hexadecimal digits, a space and the copy's name.
const COPY_KEY: &str = "store-copy";

/// A random id that a store gets on first use and keeps for ever.
///
/// Nodes with different store ids never form a cluster, even if their cluster names match.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StoreId(pub u128);

impl StoreId {
    /// Returns the store's id, creating it on first use. Concurrent callers get the same id.
    ///
    /// # Errors
    /// Returns any store error, or [`StoreError::Corrupt`] if the stored id is malformed.
    pub async fn of(meta: &dyn MetaStore) -> Result<StoreId> {
        loop {
            if let Some(found) = meta.get(KEY).await? {
                return StoreId::parse(&found.value);
            }
            let new = StoreId(rand::random());
            match meta.put(KEY, Bytes::from(new.to_string()), Expect::Absent).await {
                Ok(_) => return Ok(new),
                // Another node created it first.
                Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the id by which clients identify the cluster.
    ///
    /// This is the store's id, unless the store was ever started as a named copy. A copy has its own id.
    /// `copy` is the name configured on this node. All nodes on the store get the same id, including those
    /// without a name.
    ///
    /// # Errors
    /// As [`StoreId::of`].
    pub async fn for_clients(meta: &dyn MetaStore, copy: Option<&str>) -> Result<StoreId> {
        loop {
            let found = meta.get(COPY_KEY).await?;
            let known = found.as_ref().map(|found| parse_copy(&found.value)).transpose()?;
            match (known, copy) {
                (Some((id, _)), None) => return Ok(id),
                (Some((id, name)), Some(copy)) if name == copy => return Ok(id),
                (None, None) => return StoreId::of(meta).await,
                (_, Some(copy)) => {
                    let new = StoreId(rand::random());
                    let expect =
                        found.as_ref().map_or(Expect::Absent, |found| Expect::Version(found.version));
                    match meta.put(COPY_KEY, Bytes::from(format!("{new} {copy}")), expect).await {
                        Ok(_) => return Ok(new),
                        // Another node was first.
                        Err(StoreError::Conflict { .. }) => {}
                        Err(error) => return Err(error),
                    }
                }
            }
        }
    }

    /// Returns whether [`StoreId::for_clients`] has yet to give the store an identity under this name.
    ///
    /// # Errors
    /// As [`StoreId::of`].
    pub async fn is_new_copy(meta: &dyn MetaStore, name: &str) -> Result<bool> {
        let Some(found) = meta.get(COPY_KEY).await? else { return Ok(true) };
        Ok(parse_copy(&found.value)?.1 != name)
    }

    fn parse(value: &[u8]) -> Result<StoreId> {
        let text = std::str::from_utf8(value).ok().filter(|text| text.len() == 32);
        let id = text.and_then(|text| u128::from_str_radix(text, 16).ok());
        id.map(StoreId).ok_or_else(|| StoreError::Corrupt(format!("{KEY:?} does not hold a valid store id")))
    }
}

/// Parses the id and name of a copy.
fn parse_copy(value: &[u8]) -> Result<(StoreId, &str)> {
    let parts = std::str::from_utf8(value).ok().and_then(|text| text.split_once(' '));
    let (id, name) = parts.ok_or_else(|| {
        StoreError::Corrupt(format!("{COPY_KEY:?} does not hold a valid id and name of a store copy"))
    })?;
    Ok((StoreId::parse(id.as_bytes())?, name))
}

/// 32 hexadecimal digits.
impl fmt::Display for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, FaultDisk};
    use crate::embedded::{EmbeddedOptions, EmbeddedStore};
    use std::sync::Arc;

    async fn open(disk: &FaultDisk) -> EmbeddedStore {
        let disk = Arc::new(disk.clone()) as Arc<dyn Disk>;
        let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
        EmbeddedStore::open(disk, options).await.unwrap()
    }

    #[tokio::test]
    async fn a_store_keeps_the_identity_that_the_first_node_gave_it() {
        let disk = FaultDisk::new();
        let store = open(&disk).await;
        let meta = store.meta();
        let nodes = (0..8).map(|_| {
            let meta = Arc::clone(&meta);
            tokio::spawn(async move { StoreId::of(&*meta).await.unwrap() })
        });
        let ids: Vec<StoreId> =
            futures::future::join_all(nodes).await.into_iter().map(|id| id.unwrap()).collect();
        assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
        store.close().await;
        let again = open(&disk.crash()).await;
        assert_eq!(StoreId::of(&*again.meta()).await.unwrap(), ids[0]);
        let other = open(&FaultDisk::new()).await;
        assert_ne!(StoreId::of(&*other.meta()).await.unwrap(), ids[0]);
    }

    #[tokio::test]
    async fn a_copy_has_an_identity_of_its_own_once_it_was_given_a_name() {
        let store = open(&FaultDisk::new()).await;
        let meta = store.meta();
        let reported = async |copy| StoreId::for_clients(&*meta, copy).await.unwrap();
        let original = reported(None).await;
        assert_eq!(original, StoreId::of(&*meta).await.unwrap());
        let nodes = (0..8).map(|_| reported(Some("staging")));
        let copies = futures::future::join_all(nodes).await;
        assert!(copies.iter().all(|copy| *copy == copies[0] && *copy != original), "{copies:?}");
        assert_eq!(reported(None).await, copies[0], "the store remembers it");
        let copy_of_the_copy = reported(Some("tests")).await;
        assert!(copy_of_the_copy != copies[0] && copy_of_the_copy != original);
        assert_eq!(StoreId::of(&*meta).await.unwrap(), original, "nodes still know their store");
    }

    #[tokio::test]
    async fn an_identity_is_written_as_hexadecimal_digits_and_never_overwritten() {
        assert_eq!(StoreId(0xab).to_string(), format!("{}ab", "0".repeat(30)));
        let store = open(&FaultDisk::new()).await;
        let meta = store.meta();
        meta.put(KEY, Bytes::from_static(b"something else"), Expect::Any).await.unwrap();
        assert!(matches!(StoreId::of(&*meta).await, Err(StoreError::Corrupt(_))));
    }
}
