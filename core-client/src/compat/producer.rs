//! [`Producer`]: the half of a producer that waits for all records to complete.

pub use super::settings::{FlushSettings, FlushSettingsBuilder};

use crate::producer;
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// Called for every batch with whether it was stored, its number of records and its encoded size in bytes.
pub type FlushCallback = Arc<dyn Fn(bool, usize, usize) + Send + Sync>;

/// Timeout for closing the producer. After the flush, all records already have a result.
const END: Duration = Duration::from_secs(5);

/// Sends the records of its [`Appender`](super::Appender)s. They keep working if it is dropped.
#[derive(Debug)]
pub struct Producer {
    producer: producer::Producer,
    appenders: mpsc::Receiver<Infallible>,
}

impl Producer {
    pub(super) fn new(producer: producer::Producer, appenders: mpsc::Receiver<Infallible>) -> Self {
        Producer { producer, appenders }
    }

    /// Waits until all appenders are dropped and all their records have a result. The wait for the last record is
    /// limited by the delivery timeout (120 s).
    pub async fn start(mut self) {
        // Nothing is ever sent, so this returns when the last appender is dropped.
        if let Some(never) = self.appenders.recv().await {
            match never {}
        }
        // Failures are reported through each record's result.
        let _ = self.producer.flush().await;
        match self.producer.close(END).await {
            Ok(report) if report.failed + report.unresolved == 0 => {}
            Ok(report) => tracing::warn!(
                stream = self.producer.stream(),
                failed = report.failed,
                unresolved = report.unresolved,
                "some records were not stored; see their append results"
            ),
            Err(error) => {
                tracing::warn!(stream = self.producer.stream(), %error, "the producer did not close cleanly")
            }
        }
    }
}
