//! The `write` command, which stores records and echoes each state once its records are committed.

use crate::{
    catalog::{Catalog, EarlierRecords},
    input::{Event, read_messages},
    message::{Control, Message, Snapshot, state_of},
    snapshot::Bound,
};
use hstream_airbyte::failure::{Failure, Result};
use hstreamdb_proto::change::field::TRUNCATE_RECORD;
use std::io::BufRead;

/// A transactional target for records.
pub trait Store {
    /// Adds a record, as JSON text, to the stream with this index in the catalog. It is not visible
    /// before the commit.
    fn write(&mut self, stream: usize, record: &str) -> Result<()>;

    /// Begins or ends a snapshot, whose beginning stands for the record `truncation`.
    fn snapshot(&mut self, stream: usize, bound: Bound, truncation: &str) -> Result<()> {
        if bound == Bound::Begin { self.write(stream, truncation) } else { Ok(()) }
    }

    /// Prepares a commit, which includes the runtime's `state` if the store keeps its position. Returns false if the
    /// commit must wait for the end of a snapshot.
    fn prepare(&mut self, _state: Option<&str>) -> Result<bool> {
        Ok(true)
    }

    /// Atomically makes all writes since the last commit durable.
    fn commit(&mut self) -> Result<()>;

    /// Returns whether the next commit also deletes the stream's records from earlier runs.
    fn replaces(&self, stream: usize) -> bool;

    /// Is called whenever a read of the input times out.
    fn idle(&mut self) -> Result<()> {
        Ok(())
    }
}

/// The status of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Running,
    Complete,
    /// The runtime reported that it did not send the whole stream.
    Incomplete,
}

struct Run<'a> {
    catalog: &'a Catalog,
    store: &'a mut dyn Store,
    echo: &'a mut dyn FnMut(&[u8]) -> Result<()>,
    progress: Vec<Progress>,
    /// Streams with records since the last commit.
    written: Vec<bool>,
    /// States that wait for the commit: the newest of each stream, with the stream's name.
    held: Vec<(String, String)>,
}

/// Processes messages until the end of input. Passes each state unchanged to `echo`, once the store
/// has committed all records before it.
pub fn run(
    catalog: &Catalog,
    store: &mut dyn Store,
    input: impl BufRead,
    echo: &mut dyn FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let streams = catalog.streams.len();
    let mut run = Run {
        catalog,
        store,
        echo,
        progress: vec![Progress::Running; streams],
        written: vec![false; streams],
        held: Vec::new(),
    };
    read_messages(input, |event| match event {
        Event::Message { message, line, number } => run.take(message, line, number),
        Event::Idle => run.store.idle(),
    })?;
    run.finish()
}

impl Run<'_> {
    fn take(&mut self, message: Message<'_>, line: &str, number: u64) -> Result<()> {
        let find = |namespace: Option<&str>, name: &str| {
            self.catalog.find(namespace, name).ok_or_else(|| {
                Failure::system(format!(
                    "line {number} of the input is a record of the stream {name:?}, which the catalog does not have"
                ))
            })
        };
        match message {
            Message::Record(record) => {
                let stream = find(record.namespace.as_deref(), &record.stream)?;
                self.store.write(stream, record.data.get())?;
                self.written[stream] = true;
            }
            Message::Control(Control::Snapshot(Snapshot { stream_descriptor, bound, data })) => {
                let stream = find(stream_descriptor.namespace.as_deref(), &stream_descriptor.name)?;
                self.store.snapshot(stream, bound, data.map_or(TRUNCATE_RECORD, |data| data.get()))?;
                self.written[stream] = true;
            }
            Message::State(stream) => {
                self.held.retain(|(other, _)| *other != stream);
                self.held.push((stream, line.to_owned()));
                if self.replacing().next().is_none() {
                    self.commit()?;
                }
            }
            Message::Ended(stream, complete) => {
                if let Some(stream) = self.catalog.find(stream.namespace.as_deref(), &stream.name) {
                    self.progress[stream] = if complete { Progress::Complete } else { Progress::Incomplete };
                }
            }
            Message::Control(_) | Message::Other => {}
        }
        Ok(())
    }

    /// Returns the streams whose old records a commit would delete before all new ones have
    /// arrived.
    fn replacing(&self) -> impl Iterator<Item = usize> {
        (0..self.progress.len())
            .filter(|stream| self.progress[*stream] != Progress::Complete && self.store.replaces(*stream))
    }

    fn commit(&mut self) -> Result<()> {
        if !self.store.prepare(self.held.last().map(|(_, line)| state_of(line)))? {
            return Ok(());
        }
        self.store.commit()?;
        self.written.fill(false);
        for (_, state) in self.held.drain(..) {
            (self.echo)(state.as_bytes())?;
        }
        Ok(())
    }

    /// Handles the end of input, which may also mean that the runtime has died.
    fn finish(mut self) -> Result<()> {
        for stream in self.replacing() {
            let described = &self.catalog.streams[stream];
            match (self.progress[stream], described.older) {
                // The runtime knows this and will resend the whole stream.
                (Progress::Incomplete, _) => return Ok(()),
                // For a runtime without generations, the end of input is the only sign of
                // completion.
                (_, EarlierRecords::Go) => {}
                _ => {
                    return Err(Failure::transient(format!(
                        "the input ended before the stream {described} was complete, so its older records stay and the new ones are dropped"
                    )));
                }
            }
        }
        // The runtime resends an interrupted stream's records after its last state.
        let written = (0..self.written.len()).filter(|stream| self.written[*stream]);
        let wanted = written
            .map(|stream| self.progress[stream] != Progress::Incomplete)
            .reduce(|one, other| one || other);
        // A stored position would not cover those of any stream.
        if wanted == Some(false) || self.catalog.extension.keep_position {
            return Ok(());
        }
        self.commit()
    }
}
