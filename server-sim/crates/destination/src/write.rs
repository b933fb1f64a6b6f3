//! The command `write`: records into a place, and states back once it holds what came before them.

use crate::{
    catalog::{Catalog, EarlierRecords},
    failure::{Failure, Result},
    message::Message,
};
use std::io::{BufRead, Read as _};

/// No record is longer than this. PostgreSQL takes no row above 1 GiB.
const MAX_LINE: u64 = 256 << 20;

/// A place that keeps records.
pub trait Store {
    /// Adds a record, the text of a JSON object, to a stream of the catalog. Nothing of it is visible before the commit.
    fn write(&mut self, stream: usize, record: &str) -> Result<()>;

    /// Makes everything written since the last commit durable, at once.
    fn commit(&mut self) -> Result<()>;

    /// Whether the next commit also takes away what earlier runs have written to the stream.
    fn replaces(&self, stream: usize) -> bool;
}

/// How far a stream has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Running,
    Complete,
    /// The runtime has said that it did not send all of it.
    Incomplete,
}

struct Run<'a> {
    catalog: &'a Catalog,
    store: &'a mut dyn Store,
    echo: &'a mut dyn FnMut(&[u8]) -> Result<()>,
    progress: Vec<Progress>,
    /// Streams with records since the last commit.
    written: Vec<bool>,
    /// States that wait for the commit: the newest of each stream, with the name of the stream.
    held: Vec<(String, Vec<u8>)>,
}

/// Reads messages to the end of input. Each state goes through `echo`, as it came, when the store has committed every record
/// before it.
pub fn run(
    catalog: &Catalog,
    store: &mut dyn Store,
    mut input: impl BufRead,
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
    let mut line = Vec::new();
    for number in 1_u64.. {
        line.clear();
        let read = input.by_ref().take(MAX_LINE).read_until(b'\n', &mut line);
        let read = read.map_err(|error| Failure::system(format!("cannot read the records: {error}")))?;
        if read as u64 == MAX_LINE {
            let limit = MAX_LINE >> 20;
            return Err(Failure::config(format!(
                "line {number} of the input is longer than {limit} MiB; leave this record out"
            )));
        }
        let text = line.trim_ascii();
        if !text.is_empty() {
            run.take(number, text)?;
        }
        if !line.ends_with(b"\n") {
            break;
        }
    }
    run.finish()
}

impl Run<'_> {
    fn take(&mut self, number: u64, line: &[u8]) -> Result<()> {
        // Its text is not repeated: it may hold anything.
        let broken = |why: String| {
            Failure::system(format!(
                "line {number} of the input is no message of the Airbyte protocol: {why}"
            ))
        };
        let text = std::str::from_utf8(line).map_err(|error| broken(error.to_string()))?;
        let message = Message::parse(text).map_err(|error| {
            broken(format!(
                "{} at column {}",
                if error.is_eof() { "it is cut off" } else { "it cannot be read" },
                error.column()
            ))
        })?;
        match message {
            Message::Record(record) => {
                let stream = self.catalog.find(record.namespace.as_deref(), &record.stream).ok_or_else(|| {
                    Failure::system(format!("line {number} of the input is a record of the stream {:?}, which the catalog does not have", record.stream))
                })?;
                self.store.write(stream, record.data.get())?;
                self.written[stream] = true;
            }
            Message::State(stream) => {
                self.held.retain(|(other, _)| *other != stream);
                self.held.push((stream, line.to_vec()));
                if self.replacing().next().is_none() {
                    self.commit()?;
                }
            }
            Message::Ended(stream, complete) => {
                if let Some(stream) = self.catalog.find(stream.namespace.as_deref(), &stream.name) {
                    self.progress[stream] = if complete { Progress::Complete } else { Progress::Incomplete };
                }
            }
            Message::Other => {}
        }
        Ok(())
    }

    /// Streams whose old records the next commit would take away although not all new ones are there.
    fn replacing(&self) -> impl Iterator<Item = usize> {
        (0..self.progress.len())
            .filter(|stream| self.progress[*stream] != Progress::Complete && self.store.replaces(*stream))
    }

    fn commit(&mut self) -> Result<()> {
        self.store.commit()?;
        self.written.fill(false);
        for (_, state) in self.held.drain(..) {
            (self.echo)(&state)?;
        }
        Ok(())
    }

    /// The input has ended: because everything was sent, or because the runtime died.
    fn finish(mut self) -> Result<()> {
        for stream in self.replacing() {
            let described = &self.catalog.streams[stream];
            match (self.progress[stream], described.older) {
                // The runtime knows, and sends all of it again.
                (Progress::Incomplete, _) => return Ok(()),
                // Runtimes without generations have no other way to say that it is complete.
                (_, EarlierRecords::Go) => {}
                _ => {
                    return Err(Failure::transient(format!(
                        "the input ended before the stream {described} was complete, so its older records stay and the new ones are dropped"
                    )));
                }
            }
        }
        // What an interrupted stream has sent behind its last state comes again.
        let written = (0..self.written.len()).filter(|stream| self.written[*stream]);
        let wanted = written
            .map(|stream| self.progress[stream] != Progress::Incomplete)
            .reduce(|one, other| one || other);
        if wanted == Some(false) {
            return Ok(());
        }
        self.commit()
    }
}
