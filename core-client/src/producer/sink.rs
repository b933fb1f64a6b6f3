//! A producer as a [`Sink`] of records.

use super::{Producer, Receipt};
use crate::{
    error::{Error, ErrorKind, Result},
    record::Record,
};
use futures::{FutureExt as _, Sink};
use std::{
    collections::VecDeque,
    future::pending,
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio_util::sync::ReusableBoxFuture;

impl Producer {
    /// Returns a [`Sink`] that appends records in order.
    ///
    /// Prefer [`append`](Self::append), unless the records come from a `Stream`.
    ///
    /// The sink fails with the error of any of its records. Flushing or closing it waits until they are stored, and
    /// leaves the producer open. `SinkExt::send` flushes each record; `forward`, `send_all` and `feed` form batches.
    ///
    /// ```no_run
    /// # async fn example(producer: hstreamdb::Producer) -> hstreamdb::Result<()> {
    /// use futures::{StreamExt, stream};
    /// use hstreamdb::Record;
    ///
    /// stream::iter(["one", "two"]).map(|text| Ok(Record::raw(text))).forward(producer.sink()).await
    /// # }
    /// ```
    // With `Sink` on `Producer` itself, `SinkExt` would shadow `flush` and `close` for a `&mut Producer`.
    pub fn sink(&self) -> impl Sink<Record, Error = Error> + Send + Unpin + use<> {
        let append = ReusableBoxFuture::new(pending());
        RecordSink { producer: self.clone(), append, is_appending: false, receipts: VecDeque::new() }
    }
}

struct RecordSink {
    producer: Producer,
    append: ReusableBoxFuture<'static, Result<Receipt>>,
    is_appending: bool,
    receipts: VecDeque<Receipt>,
}

impl RecordSink {
    fn poll_accepted(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        if self.is_appending {
            let accepted = ready!(self.append.poll(context));
            self.is_appending = false;
            self.receipts.push_back(accepted?);
        }
        Poll::Ready(Ok(()))
    }

    /// Takes the results that have arrived, and waits while more than `max_left` receipts remain.
    fn poll_stored(&mut self, context: &mut Context<'_>, max_left: usize) -> Poll<Result<()>> {
        ready!(self.poll_accepted(context))?;
        while let Some(Poll::Ready(stored)) = self.receipts.front_mut().map(|first| first.poll_unpin(context))
        {
            self.receipts.pop_front();
            stored?;
        }
        if self.receipts.len() <= max_left {
            return Poll::Ready(Ok(()));
        }
        self.producer.end_linger();
        Poll::Pending
    }
}

impl Sink<Record> for RecordSink {
    type Error = Error;

    fn poll_ready(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        // Resolved receipts collect behind that of a stalled shard.
        let max_left = self.producer.shared().settings.flow_control_records;
        self.poll_stored(context, max_left)
    }

    fn start_send(mut self: Pin<&mut Self>, record: Record) -> Result<()> {
        if std::mem::replace(&mut self.is_appending, true) {
            let error = Error::new(ErrorKind::Overloaded, "append");
            return Err(error.with_message("the sink is not ready; call poll_ready before start_send"));
        }
        let producer = self.producer.clone();
        self.append.set(async move { producer.append(record).await });
        Ok(())
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        self.poll_stored(context, 0)
    }

    fn poll_close(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        self.poll_flush(context)
    }
}
