//! Reads and changes the declared columns of streams. They are part of a stream's entry, and appends ignore them.

use super::super::Stream;
use super::Streams;
use crate::error::Result;
use hstream_records::Schema;
use std::sync::Arc;

impl Streams {
    /// Returns the declared columns of a live stream from the local mirror.
    pub fn schema(&self, stream: &Stream) -> Option<Arc<Schema>> {
        let index = self.read();
        index
            .entry(&stream.name)
            .filter(|named| named.stream.id == stream.id && named.stage.is_named())?
            .schema
            .clone()
    }

    /// Like [`Streams::schema`], for the stream with this name, and with the earlier changes of all nodes.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn current_schema(&self, name: &str) -> Result<Option<Arc<Schema>>> {
        Ok(self.entry(name).await?.filter(|named| named.stage.is_named()).and_then(|named| named.schema))
    }

    /// Changes the declared columns of a stream, and returns them. The change is durable on return.
    ///
    /// `change` runs again if another node changes the stream at the same time.
    ///
    /// # Errors
    /// [`Class::StreamNotFound`](crate::error::Class::StreamNotFound), the error of `change`, or any store error. After
    /// a store error, the change may have been applied.
    pub async fn declare(
        &self,
        name: &str,
        change: impl Fn(Option<&Schema>) -> Result<Option<Schema>> + Sync,
    ) -> Result<Option<Arc<Schema>>> {
        let named = self.update(name, |entry| {
            entry.schema = change(entry.schema.as_deref())?.map(Arc::new);
            Ok(())
        });
        Ok(named.await?.schema)
    }
}
