//! The streams that a run writes.

use super::append::Appender;
use super::checkpoint::{Checkpoint, DiscoveredStreams};
use super::deletions;
use super::target::Targets;
use crate::airbyte::{AirbyteStream, ConfiguredStream, StreamRef};
use crate::error_stream::{self, ErrorStream};
use crate::fencing::Fencing;
use crate::process::MAX_LINE;
use crate::run::{Failure, Run};
use crate::task_log::Level;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum characters of a key that a message quotes.
pub(super) const MAX_KEY_CHARS: usize = 100;

/// The reason why a record cannot be stored.
#[derive(Debug, Clone, Copy)]
pub(super) enum Defect<'a> {
    /// A batch with only this record would have this size.
    TooLarge(usize),
    /// Its line has this size, and only the start was read.
    TooLong(u64),
    /// The source cannot convert the row, for this reason.
    Rejected(&'a str),
}

/// A record that cannot be stored.
#[derive(Debug, Clone, Copy)]
pub(super) struct BadRecord<'a> {
    pub stream: StreamRef<'a>,
    /// The partition key.
    pub key: &'a str,
    pub data: &'a str,
    pub defect: Defect<'a>,
}

/// The target streams and the error stream of a run.
pub(super) struct Output<'r> {
    run: &'r Run,
    pub targets: Targets,
    pub appender: Appender<'r>,
    pub fencing: Arc<Fencing>,
    notes: ErrorStream,
    /// The declarations that are not stored yet, by the position of their target.
    declared: BTreeMap<usize, AirbyteStream>,
}

impl<'r> Output<'r> {
    pub fn new(run: &'r Run, fencing: Arc<Fencing>, targets: Targets) -> Output<'r> {
        let streams = run.streams.clone();
        let name = run.settings.error_stream.clone();
        let notes = ErrorStream::open(fencing.clone(), streams, name, run.name.as_str(), run.claim.clone());
        Output { run, targets, appender: Appender::new(run), fencing, notes, declared: BTreeMap::new() }
    }

    /// Opens the target of a stream that the source has gained during the run, and returns its position.
    pub async fn add_target(&mut self, stream: &AirbyteStream) -> Result<usize, Failure> {
        let run = self.run;
        let mut runs = Checkpoint::load(&run.saved).await?;
        let name = runs.names.name(&stream.name);
        run.saved.put_with_retry(vec![runs.change()]).await?;
        DiscoveredStreams::replace(&run.saved, vec![stream.clone()]).await?;
        let configured = ConfiguredStream::discovered(stream.clone(), u64::from(run.number));
        let target = self.targets.add(run, &configured, &name).await?;
        self.fencing.enter(target.stream.shards.iter().map(|shard| shard.id).collect()).await?;
        Ok(target.position)
    }

    /// Takes the declarations of selected streams. Call [`Output::store_declarations`] before the next record.
    pub fn declare(&mut self, streams: Vec<AirbyteStream>) {
        for stream in streams {
            if let Some(target) = self.targets.exact(stream.name.borrowed())
                && target.declaration != stream.text
            {
                target.declaration.clone_from(&stream.text);
                self.declared.insert(target.position, stream);
            }
        }
    }

    /// Stores the changed declarations, so that a sink finds the columns of later records.
    ///
    /// This rewrites the whole catalog, so a source that declares all its tables at its start gets one write.
    pub async fn store_declarations(&mut self) -> Result<(), Failure> {
        if !self.declared.is_empty() {
            let streams = std::mem::take(&mut self.declared).into_values().collect();
            Box::pin(DiscoveredStreams::replace(&self.run.saved, streams)).await?;
        }
        Ok(())
    }

    /// Reports a record that is skipped, or fails the run if no setting allows that.
    ///
    /// `continues` is the setting `on_table_error` of a capture source, and `None` for other sources.
    pub async fn skip(&self, record: BadRecord<'_>, continues: Option<bool>) -> Result<(), Failure> {
        let run = self.run;
        let stream = record.stream;
        let key: String = record.key.chars().take(MAX_KEY_CHARS).collect();
        let subject = format!("a record of stream {stream} with the key {:?}", run.log.mask(&key));
        let with_notes = "an \"error_stream\" for the connector, which gets a note in place of such records";
        let (reason, what, remedy, note) = match record.defect {
            Defect::TooLarge(bytes) => (
                "too large",
                format!("{subject} takes {bytes} bytes, and a batch may have {}", run.max_record_size),
                format!("set a larger max-record-size for the servers or {with_notes}"),
                json!({"key": key, "bytes": bytes}),
            ),
            Defect::TooLong(bytes) => (
                "too large",
                format!("{}: it is a record of stream {stream}", long_line(bytes)),
                format!("set {with_notes}"),
                json!({"key": null, "bytes": bytes, "is_cut": true}),
            ),
            Defect::Rejected(why) => (
                "rejected",
                format!("{subject} cannot be converted: {}", run.log.mask(why)),
                "omit the column".to_owned(),
                json!({"key": key, "detail": run.log.mask(why)}),
            ),
        };
        let is_excused = self.notes.are_kept() && !matches!(record.defect, Defect::Rejected(_));
        if !is_excused && continues != Some(true) {
            let option = "; or set \"on_table_error\" to \"continue\", which skips the row and reports its table as stale";
            return Err(Failure::lasting(format!("{what}; {remedy}{}", continues.map_or("", |_| option))));
        }
        deletions::distrust(run, &self.targets, stream.name).await?;
        if let (Value::Object(mut note), true) = (note, self.notes.are_kept()) {
            note.insert("namespace".to_owned(), stream.namespace.into());
            note.insert("stream".to_owned(), stream.name.into());
            error_stream::repeat(&mut note, record.data.as_bytes());
            self.notes.put(reason, note).await.map_err(Failure::passing)?;
            run.progress.note(format!("some records were {reason}; the error stream has a note for each"));
        }
        run.log.line(Level::WARN, &what);
        Ok(())
    }
}

/// Describes a line that exceeds the length limit.
pub(super) fn long_line(bytes: u64) -> String {
    format!("the source has printed a line of {bytes} bytes, and at most {MAX_LINE} are read")
}
