//! Writes the records of one stream into the files of their partitions.

use super::{
    commit::Committer,
    fields::{self, Fields},
    names,
    options::{Format, Options},
    parquet::{Added, ColumnHistory, Layout},
    partition::Partition,
    positions::{Positions, RecordId},
    spool::{Encoder, SpoolFile},
    warnings::Warnings,
};
use crate::catalog::{EarlierRecords, Stream};
use hstream_airbyte::failure::{Failure, Result};
use hstreamdb_proto::change::{
    field::{ORDER, RECORD_ID},
    payload::Input,
};
use std::collections::{BTreeMap, btree_map::Entry};

/// Memory for the records of all partitions that are not in their spool files yet.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
/// Maximum number of files in one commit.
const MAX_FILES: usize = 2000;
/// Maximum number of column chunks in unfinished Parquet files, whose metadata stays in memory.
const MAX_CHUNKS: usize = 30_000;
/// Maximum size of all unfinished files, as a multiple of `file_size`.
const MAX_SPOOLED_FILES: u64 = 8;

/// The result of writing a record.
pub enum Outcome {
    Written,
    /// The record is in a file already.
    Redelivered,
    Unfit {
        id: Option<String>,
        failure: Failure,
    },
}

pub struct Export<'a> {
    stream: &'a Stream,
    options: &'a Options,
    committer: Committer,
    input: Input,
    /// The columns, if the format is Parquet.
    layout: Option<Layout>,
    /// The positions including the unfinished files.
    positions: Positions,
    files: BTreeMap<Partition, SpoolFile>,
    usage: Usage,
    /// The current record in the form that `SpoolFile` buffers.
    row: Vec<u8>,
    warnings: Warnings<'a>,
}

/// The resources that the unfinished files take.
#[derive(Default)]
struct Usage {
    buffered: usize,
    spooled: u64,
    largest: u64,
    chunks: usize,
}

impl<'a> Export<'a> {
    /// Fails if the stream cannot be written.
    pub fn check(stream: &Stream) -> Result<()> {
        if stream.older != EarlierRecords::Stay {
            return Err(Failure::config(format!(
                "published files are never replaced, so the stream {stream} cannot be overwritten; choose append"
            )));
        }
        Ok(())
    }

    /// Sends the warnings that the declared columns cause.
    pub fn warn(stream: &Stream, input: Input, options: &Options) -> Result<()> {
        Warnings::new(stream, options)
            .about_names(layout(stream, input, options, &ColumnHistory::default()).as_ref())
    }

    pub fn new(
        stream: &'a Stream,
        input: Input,
        options: &'a Options,
        mut committer: Committer,
    ) -> Result<Export<'a>> {
        let layout = layout(stream, input, options, committer.history());
        let mut warnings = Warnings::new(stream, options);
        warnings.about_names(layout.as_ref())?;
        warnings.about_folder(committer.history())?;
        Ok(Export {
            stream,
            options,
            positions: committer.positions().clone(),
            committer,
            input: if input == Input::Auto && !fields::may_have_changes(stream) {
                Input::Rows
            } else {
                input
            },
            layout,
            files: BTreeMap::new(),
            usage: Usage::default(),
            row: Vec::new(),
            warnings,
        })
    }

    /// Adds a record to the file of its partition. `fields` are the fields of `text`.
    pub fn write(&mut self, text: &str, fields: &mut Fields<'_>, append_ms: i64) -> Result<Outcome> {
        let id_text = fields.get(RECORD_ID).and_then(|id| id.strip_prefix('"')?.strip_suffix('"'));
        let id = id_text.and_then(RecordId::parse);
        let order = id.filter(|_| fields.get(ORDER).is_none());
        let added = Added { append_ms, order: order.map(|id| (self.positions.latest_ms(id, append_ms), id)) };
        if self.input != Input::Rows && (self.layout.is_some() || self.options.partitioning.field.is_some()) {
            fields.flatten(self.input);
        }
        // A redelivered record is checked too, because the runtime forgets rejections that no state has followed.
        let partition = match self.encode(text, fields, added)? {
            Ok(partition) => partition,
            Err(reason) => {
                let record = id_text.map_or_else(|| "a record".to_owned(), |id| format!("the record {id}"));
                let failure =
                    Failure::config(format!("{record} of stream {} does not fit: {reason}", self.stream));
                return Ok(Outcome::Unfit { id: id_text.map(str::to_owned), failure });
            }
        };
        if let Some(id) = id {
            if self.positions.covers(id, append_ms) {
                return Ok(Outcome::Redelivered);
            }
            let is_written = self.positions.covers_partially(id, append_ms, || self.folder("", partition));
            self.positions.advance(id, append_ms);
            if is_written {
                return Ok(Outcome::Redelivered);
            }
        }
        self.buffer(partition)?;
        Ok(Outcome::Written)
    }

    /// Fills `row`. Returns the partition, or the reason why the record does not fit.
    fn encode(
        &mut self,
        text: &str,
        fields: &Fields<'_>,
        added: Added,
    ) -> Result<std::result::Result<Partition, String>> {
        let partition = match self.options.partitioning.of(fields, added.append_ms) {
            Ok(partition) => partition,
            unfit => return Ok(unfit),
        };
        self.row.clear();
        while let Some(layout) = &mut self.layout {
            if layout.encode(fields, added, &mut self.row) {
                return Ok(Ok(partition));
            }
            let wider = match layout.widened(fields, &self.stream.fields) {
                Ok(wider) => wider,
                Err(reason) => return Ok(Err(reason)),
            };
            self.commit()?;
            self.layout = Some(wider);
            self.warnings.about_names(self.layout.as_ref())?;
        }
        self.row.extend_from_slice(text.as_bytes());
        self.row.push(b'\n');
        Ok(Ok(partition))
    }

    fn buffer(&mut self, partition: Partition) -> Result<()> {
        let file = match self.files.entry(partition) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let encoder = Encoder::new(self.options.format, self.layout.as_ref())?;
                entry.insert(SpoolFile::create(self.committer.spool_path(), encoder)?)
            }
        };
        file.push(&self.row);
        self.usage.buffered += self.row.len();
        // The size of a file is known only after encoding, so it grows in small steps.
        if file.buffered() as u64 >= (self.options.file_size / 8).min(file.batch_bytes()) {
            self.usage.flush(file)?;
        }
        if self.usage.buffered > MAX_BUFFERED_BYTES {
            let mut files: Vec<&mut SpoolFile> = self.files.values_mut().collect();
            files.sort_by_key(|file| file.buffered());
            while self.usage.buffered > MAX_BUFFERED_BYTES / 2
                && let Some(file) = files.pop()
            {
                self.usage.flush(file)?;
            }
        }
        Ok(())
    }

    /// Returns the folder of a partition below the sink's `path`, followed by a slash.
    fn folder(&self, schema_folder: &str, partition: Partition) -> String {
        format!(
            "{}/{schema_folder}{}",
            names::stream_folder(self.stream),
            self.options.partitioning.folder(partition)
        )
    }

    /// Returns whether the files must be committed before the next record.
    pub fn is_full(&self) -> bool {
        let Usage { spooled, largest, chunks, .. } = self.usage;
        largest >= self.options.file_size
            || spooled >= MAX_SPOOLED_FILES * self.options.file_size
            || chunks >= MAX_CHUNKS
            || self.files.len() >= MAX_FILES
    }

    /// Finishes and publishes all files.
    pub fn commit(&mut self) -> Result<()> {
        if self.files.is_empty() {
            return Ok(());
        }
        if self.layout.is_some() && self.files.contains_key(&None) && self.options.schema_folders.is_none() {
            self.warnings.about_missing_time()?;
        }
        let history = self.committer.history();
        let change = self.layout.as_ref().and_then(|layout| history.record(layout, self.options));
        let schema_folder = history.folder(self.options);
        let mut finished = Vec::new();
        for (partition, file) in std::mem::take(&mut self.files) {
            finished.push((file.finish()?, self.folder(&schema_folder, partition)));
        }
        self.usage = Usage::default();
        self.committer.commit(finished, self.options.format.extension(), &self.positions)?;
        let Some(layout) = &self.layout else { return Ok(()) };
        self.warnings.about_commit(layout, self.committer.history(), change)
    }
}

/// Returns the first columns of a run, if the format is Parquet.
fn layout(stream: &Stream, input: Input, options: &Options, history: &ColumnHistory) -> Option<Layout> {
    let flat = fields::change_columns(stream).filter(|_| input != Input::Rows);
    let declared = flat.as_ref().unwrap_or(&stream.fields);
    (options.format == Format::Parquet).then(|| Layout::new(stream, declared, options, &history.columns))
}

impl Usage {
    fn flush(&mut self, file: &mut SpoolFile) -> Result<()> {
        let before = file.length();
        self.buffered -= file.buffered();
        self.chunks += file.flush()?;
        self.spooled += file.length() - before;
        self.largest = self.largest.max(file.length());
        Ok(())
    }
}
