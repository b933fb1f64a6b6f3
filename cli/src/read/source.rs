//! Selects the records to read by stream, key or shard.

use anyhow::{Result, bail};
use clap::Args;
use hstreamdb::{Client, Offset, ReadFrom, Reader, ReceivedBatch, ReceivedRecord};

#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Stream to read
    stream: String,
    /// Only records with this partition key
    #[arg(long, short)]
    key: Option<String>,
    /// Only records of this shard
    #[arg(long, value_name = "ID", conflicts_with = "key")]
    shard: Option<u64>,
}

/// A resolved selection from which readers can be opened.
#[derive(Debug, Default)]
pub(super) struct Source {
    pub stream: String,
    shard: Option<u64>,
    key: Option<String>,
}

impl Selection {
    /// Resolves the selection. A record id implies its shard. A key is read through an index that ends at the newest
    /// record, so following a key reads its shard instead.
    ///
    /// # Errors
    /// The stream or the key's shard cannot be looked up, or the ids belong to different shards.
    pub(super) async fn source(&self, client: &Client, ends: [Option<Offset>; 2]) -> Result<Source> {
        let mut shard = self.shard;
        for offset in ends.into_iter().flatten() {
            if let Offset::Record(id) = offset {
                if shard.is_some_and(|shard| shard != id.shard_id) {
                    bail!("record {id} is not in shard {}", shard.unwrap_or_default());
                }
                shard = Some(id.shard_id);
            }
        }
        if let Some(key) = &self.key {
            shard = Some(client.shard_for_key(&self.stream, key).await?.id);
        }
        Ok(Source { stream: self.stream.clone(), shard, key: self.key.clone() })
    }
}

impl Source {
    /// # Errors
    /// The client cannot open the reader.
    pub async fn open(&self, client: &Client, from: ReadFrom, until: Option<Offset>) -> Result<Reader> {
        let reader = match (&self.key, self.shard) {
            (Some(key), _) if until.is_some() => client.key_reader(&self.stream, key),
            (_, Some(shard)) => client.shard_reader(&self.stream, shard),
            _ => client.stream_reader(&self.stream),
        };
        let reader = reader.from(from);
        Ok(match until {
            Some(until) => reader.until(until).open().await?,
            None => reader.open().await?,
        })
    }

    /// The selected records of a batch.
    ///
    /// # Errors
    /// The batch cannot be decoded.
    pub fn records<'a>(
        &'a self,
        batch: &'a ReceivedBatch,
    ) -> Result<impl Iterator<Item = &'a ReceivedRecord>> {
        let records = batch.decoded()?.iter();
        Ok(records.filter(|record| self.key.as_ref().is_none_or(|key| *key == record.key)))
    }
}
