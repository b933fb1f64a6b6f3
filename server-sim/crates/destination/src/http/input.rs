//! Reads stdin on its own thread, and groups the records into the batches of requests.

use super::{
    body::{Format, Record},
    config::Config,
};
use crate::{
    catalog::Catalog,
    write::{self, Store},
};
use futures::Stream;
use hstream_airbyte::failure::{Failure, Result};
use hstreamdb_proto::change::field::CHANGE;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::{Instant, timeout_at},
};

/// Limits for the messages that are read ahead. A larger record waits alone.
const QUEUE_MESSAGES: usize = 256;
const QUEUE_BYTES: usize = 1 << 20;
/// Maximum size of a batch of several records. Many web servers refuse larger bodies by default.
const BATCH_BYTES: usize = 1_000_000;
/// Maximum number of states that wait in one batch.
const BATCH_STATES: usize = 1000;

/// The records of one request, if any, and the states that may be echoed after it and all earlier ones.
#[derive(Debug, Default)]
pub struct Batch {
    pub records: Vec<Record>,
    pub states: Vec<Vec<u8>>,
}

enum Item {
    Record(Record, Option<OwnedSemaphorePermit>),
    State(Vec<u8>),
    Failed(Failure),
}

/// Starts reading, and returns the batches in order.
pub fn batches(config: &Config, catalog: &Catalog) -> impl Stream<Item = Result<Batch>> + use<> {
    let (sender, items) = mpsc::channel(QUEUE_MESSAGES);
    let catalog = catalog.clone();
    let mut queue = Queue {
        sender: sender.clone(),
        room: Arc::new(Semaphore::new(QUEUE_BYTES)),
        format: config.format(),
        views: catalog
            .streams
            .iter()
            .map(|stream| stream.fields.iter().any(|(name, _)| name == CHANGE))
            .collect(),
    };
    // The thread is not joined, because a failed run must end while stdin is still open.
    std::thread::spawn(move || {
        let mut echo = |state: &[u8]| send(&sender, Item::State(state.to_vec()));
        if let Err(failure) = write::run(&catalog, &mut queue, std::io::stdin().lock(), &mut echo) {
            // If the receiver is gone, the run has already failed.
            let _ = send(&sender, Item::Failed(failure));
        }
    });
    let batcher = Batcher { items, held: None, size: config.batch_size, wait: config.batch_wait };
    futures::stream::unfold(batcher, async |mut batcher| Some((batcher.next().await?, batcher)))
}

fn send(sender: &mpsc::Sender<Item>, item: Item) -> Result<()> {
    sender.blocking_send(item).map_err(|_| Failure::system("the delivery has ended"))
}

/// Passes records on to the delivery. States take the same way, so it has nothing to commit.
struct Queue {
    sender: mpsc::Sender<Item>,
    room: Arc<Semaphore>,
    format: Format,
    /// For each stream, whether it has the changes of a view.
    views: Vec<bool>,
}

impl Store for Queue {
    fn write(&mut self, stream: usize, data: &str) -> Result<()> {
        let record = self.format.record(data, self.views.get(stream) == Some(&true));
        let record = record.map_err(|_| Failure::system("the data of a record is not a JSON object"))?;
        let bytes = record.content.len().min(QUEUE_BYTES) as u32;
        let permit = futures::executor::block_on(self.room.clone().acquire_many_owned(bytes));
        send(&self.sender, Item::Record(record, permit.ok()))
    }

    fn commit(&mut self) -> Result<()> {
        Ok(())
    }

    fn replaces(&self, _: usize) -> bool {
        false
    }
}

struct Batcher {
    items: mpsc::Receiver<Item>,
    /// The item that did not fit into the last batch.
    held: Option<Item>,
    size: usize,
    wait: Duration,
}

impl Batcher {
    async fn next(&mut self) -> Option<Result<Batch>> {
        let mut item = match self.held.take() {
            Some(item) => item,
            None => self.items.recv().await?,
        };
        let mut batch = Batch::default();
        let mut bytes = 1;
        let due = Instant::now() + self.wait;
        loop {
            let is_first = batch.records.is_empty();
            match item {
                Item::State(state) => batch.states.push(state),
                Item::Record(record, _permit) if is_first || bytes + record.content.len() < BATCH_BYTES => {
                    bytes += record.content.len() + 1;
                    batch.records.push(record);
                }
                Item::Failed(failure) if is_first => return Some(Err(failure)),
                later => {
                    self.held = Some(later);
                    break;
                }
            }
            if batch.records.is_empty()
                || batch.records.len() == self.size
                || batch.states.len() == BATCH_STATES
            {
                break;
            }
            let Ok(Some(next)) = timeout_at(due, self.items.recv()).await else { break };
            item = next;
        }
        Some(Ok(batch))
    }
}
