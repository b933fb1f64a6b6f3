//! Native streaming and polled readers, and stream positions.

use hstreamdb::{
    PolledReader, ReadGap, Reader, StreamPosition,
    bindings::{CancelSafe, PendingDelivery},
};
use napi::bindgen_prelude::{BigInt, BigUint64Array, Env, Result};
use napi_derive::napi;

use crate::batch::{Batch, unflatten};
use crate::errors::to_napi;
use crate::port::{Limits, Port};
use crate::value::{fields, unsigned};

#[napi]
pub struct NativeReader {
    source: Source,
    port: Port,
}

#[derive(Clone)]
pub enum Source {
    Streaming(CancelSafe<Reader>),
    Polled(CancelSafe<PolledReader>),
}

impl Source {
    async fn read(self, max_batches: u32) -> PendingDelivery {
        match self {
            Source::Streaming(reader) => reader.read(max_batches).await,
            Source::Polled(reader) => reader.read(max_batches).await,
        }
    }
}

impl NativeReader {
    pub fn new(source: Source, port: Port) -> Self {
        NativeReader { source, port }
    }
}

#[napi]
impl NativeReader {
    /// Responds with up to `max_batches` batches; none at the end, or if a poll found nothing.
    #[napi]
    pub fn read(&self, env: &Env, to: f64, limits: Option<&Limits>, max_batches: u32) -> Result<()> {
        let source = self.source.clone();
        let read = async move {
            let handed = source.read(max_batches).await;
            match handed.result() {
                Ok(batches) => Ok((batches.iter().map(Batch::decode).collect::<Vec<_>>(), handed)),
                Err(error) => {
                    let error = error.clone();
                    handed.arrived();
                    Err(error)
                }
            }
        };
        self.port.run(env, to, limits, read, |(batches, handed)| {
            handed.arrived();
            batches
        })
    }

    /// The position after the last batch read, as text.
    #[napi(getter)]
    pub fn position(&self) -> String {
        match &self.source {
            Source::Streaming(reader) => reader.position().to_string(),
            Source::Polled(reader) => reader.position().to_string(),
        }
    }

    /// The skipped gaps, as text.
    #[napi(getter)]
    pub fn gaps(&self) -> String {
        let gaps = match &self.source {
            Source::Streaming(reader) => reader.source().gaps(),
            Source::Polled(reader) => reader.source().gaps(),
        };
        let gap = |gap: ReadGap| {
            let (first, last) = gap.batches.unzip();
            fields([
                ("shard_id", gap.shard_id.into()),
                ("kind", gap.kind.name().into()),
                ("first_batch", first.into()),
                ("last_batch", last.into()),
            ])
        };
        serde_json::Value::from_iter(std::iter::once("list".into()).chain(gaps.into_iter().map(gap)))
            .to_string()
    }

    #[napi(getter)]
    pub fn gap_count(&self) -> f64 {
        match &self.source {
            Source::Streaming(reader) => reader.source().gap_count() as f64,
            Source::Polled(reader) => reader.source().gap_count() as f64,
        }
    }

    /// The current server-side id of a polled reader.
    #[napi(getter)]
    pub fn reader_id(&self) -> Option<String> {
        match &self.source {
            Source::Streaming(_) => None,
            Source::Polled(reader) => reader.source().reader_id(),
        }
    }

    /// Idempotent; a pending `read` ends.
    #[napi]
    pub fn close(&self, env: &Env, to: f64) -> Result<()> {
        let source = self.source.clone();
        let close = async move {
            match source {
                Source::Streaming(reader) => {
                    reader.close();
                    reader.source().close();
                    Ok(())
                }
                Source::Polled(reader) => {
                    reader.close();
                    reader.source().close().await
                }
            }
        };
        self.port.run(env, to, None, close, |()| ())
    }
}

/// A reader's position.
#[napi]
pub struct NativePosition(StreamPosition);

#[napi]
impl NativePosition {
    #[napi(constructor)]
    pub fn new(text: String) -> Result<Self> {
        text.parse().map(NativePosition).map_err(|error| to_napi(&error))
    }

    #[napi(getter)]
    pub fn text(&self) -> String {
        self.0.to_string()
    }

    #[napi(getter)]
    pub fn shards(&self) -> Vec<BigInt> {
        self.0.shards().map(BigInt::from).collect()
    }

    /// Returns the id of the last record read from a shard, as text.
    #[napi]
    pub fn last_read(&self, shard_id: BigInt) -> Result<Option<String>> {
        Ok(self.0.last_read(unsigned(&shard_id, "shard id")?).map(|id| id.to_string()))
    }

    #[napi]
    pub fn advance(&mut self, ids: BigUint64Array) -> Result<()> {
        unflatten(&ids)?.into_iter().for_each(|id| self.0.advance(id));
        Ok(())
    }
}
