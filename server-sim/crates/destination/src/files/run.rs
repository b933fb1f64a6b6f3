//! The `write` command. It holds each state back until the files with all earlier records are published.

use super::{
    commit::Committer,
    export::{Export, Outcome},
    fields::Fields,
    input::{Arrival, Input},
    names,
    options::Options,
    storage::Storage,
};
use crate::{catalog::Catalog, message::Message, rejected::RejectionPolicy};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use std::time::Instant;

/// The variable with an id that is new for a recreated connector.
const CONNECTOR_ID: &str = "HSTREAM_CONNECTOR_ID";

struct Run<'a> {
    catalog: &'a Catalog,
    exports: Vec<Export<'a>>,
    policy: RejectionPolicy,
    /// States that wait for the commit: the newest of each stream, with the stream's name.
    held: Vec<(String, String)>,
    /// The time at which the unpublished records must be committed, if there are any.
    deadline: Option<Instant>,
    options: &'a Options,
    lines: u64,
}

/// Processes stdin to its end. `open` returns the storage that keeps its manifest in the given folder.
pub fn run(
    catalog: &Catalog,
    options: &Options,
    open: impl Fn(&str) -> Result<Box<dyn Storage>>,
) -> Result<()> {
    let connector = std::env::var(CONNECTOR_ID).unwrap_or_else(|_| "default".to_owned());
    let mut exports = Vec::new();
    for stream in &catalog.streams {
        Export::check(stream)?;
        let committer =
            Committer::take_over(open(&names::state_folder(stream, &connector))?, stream.generation)?;
        exports.push(Export::new(stream, catalog.extension.input, options, committer)?);
    }
    let policy = RejectionPolicy::from_env();
    let mut run = Run { catalog, exports, policy, held: Vec::new(), deadline: None, options, lines: 0 };
    let input = Input::start()?;
    loop {
        match input.next(run.deadline)? {
            Arrival::Lines(lines) => run.take(&lines)?,
            Arrival::Deadline => {}
            Arrival::End => return run.commit(),
        }
        if run.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            run.commit()?;
        }
    }
}

impl Run<'_> {
    fn take(&mut self, lines: &[u8]) -> Result<()> {
        let lines = std::str::from_utf8(lines)
            .map_err(|_| Failure::system(format!("the input after line {} is not UTF-8", self.lines)))?;
        let mut fields = Fields::default();
        for line in lines.lines().map(str::trim_ascii) {
            self.lines += 1;
            if !line.is_empty() {
                self.take_line(line, &mut fields)?;
            }
        }
        Ok(())
    }

    fn take_line<'a>(&mut self, line: &'a str, fields: &mut Fields<'a>) -> Result<()> {
        let number = self.lines;
        // Do not quote the line, which may hold sensitive data.
        let broken = |what: &str| Failure::system(format!("line {number} of the input {what}"));
        match Message::parse(line).map_err(|_| broken("is not a message of the Airbyte protocol"))? {
            Message::Record(record) => {
                let stream = self.catalog.find(record.namespace.as_deref(), &record.stream);
                let stream =
                    stream.ok_or_else(|| broken("is a record of a stream that the catalog lacks"))?;
                let text = record.data.get();
                fields.read(text).map_err(|_| broken("is a record that is not a JSON object"))?;
                let append_ms = record.emitted_at.and_then(|time| time.get().parse::<f64>().ok());
                let append_ms =
                    append_ms.map_or_else(|| chrono::Utc::now().timestamp_millis(), |ms| ms as i64);
                self.write(stream, text, fields, append_ms)
            }
            Message::State(_) if self.deadline.is_none() => output::send(line.as_bytes()),
            Message::State(stream) => {
                self.held.retain(|(other, _)| *other != stream);
                self.held.push((stream, line.to_owned()));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn write(&mut self, stream: usize, text: &str, fields: &mut Fields<'_>, append_ms: i64) -> Result<()> {
        let export = &mut self.exports[stream];
        match export.write(text, fields, append_ms)? {
            Outcome::Written if export.is_full() => self.commit(),
            Outcome::Written => {
                self.deadline.get_or_insert_with(|| Instant::now() + self.options.file_age);
                Ok(())
            }
            Outcome::Redelivered => Ok(()),
            Outcome::Unfit { id, failure } => match self.policy.reject(id.as_deref(), failure) {
                Ok(()) => Ok(()),
                // The records before this one do not have to wait until the user has dealt with it.
                Err(failure) => self.commit().and(Err(failure)),
            },
        }
    }

    fn commit(&mut self) -> Result<()> {
        self.exports.iter_mut().try_for_each(Export::commit)?;
        self.deadline = None;
        self.held.drain(..).try_for_each(|(_, state)| output::send(state.as_bytes()))
    }
}
