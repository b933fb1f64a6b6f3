//! Warns of folders that readers cannot open with their default settings, and of fields without a column.

use super::{
    names,
    options::Options,
    parquet::{ColumnHistory, EXTRA, Layout},
};
use crate::catalog::Stream;
use hstream_airbyte::{failure::Result, output};
use std::collections::BTreeMap;

/// The warnings about the files of one stream. A run sends each of them once.
pub struct Warnings<'a> {
    stream: &'a Stream,
    options: &'a Options,
    /// The last text about each subject.
    sent: BTreeMap<String, String>,
}

impl<'a> Warnings<'a> {
    pub fn new(stream: &'a Stream, options: &'a Options) -> Warnings<'a> {
        Warnings { stream, options, sent: BTreeMap::new() }
    }

    /// Warns of names that conflict with the partition folders. Only Parquet files have a layout.
    pub fn about_names(&mut self, layout: Option<&Layout>) -> Result<()> {
        let stream = self.stream;
        let partitioning = &self.options.partitioning;
        if partitioning.period.is_some() && partitioning.prefix.starts_with('_') {
            let text = "pyarrow and pandas skip folders that start with _; set another \"partition_prefix\"";
            self.send("prefix", text)?;
        }
        let columns = layout.map_or(&stream.fields[..], Layout::columns);
        for (name, kind) in columns.iter().filter(|(name, _)| partitioning.has_folder(name)) {
            let text = |effect: &str| {
                format!(
                    "the field {name:?} of stream {stream} has the name of the partition folders, so {effect}; to avoid this, set \"partition_prefix\" and a new \"path\""
                )
            };
            let subject = format!("field {name}");
            match (layout, partitioning.hides(name, *kind)) {
                (Some(_), false) => self.send(&subject, &text("pyarrow and pandas refuse the folder"))?,
                (Some(layout), true) => {
                    self.log(&subject, &text(&format!("its column is {:?}", layout.other_name(name))))?
                }
                (None, true) => {
                    self.log(&subject, &text("readers show it only with Hive partitioning turned off"))?
                }
                (None, false) => {}
            }
        }
        Ok(())
    }

    /// Warns of a Parquet file in the folder for records without a time.
    pub fn about_missing_time(&mut self) -> Result<()> {
        let Some(field) = &self.options.partitioning.field else { return Ok(()) };
        let text = format!(
            "records of stream {} lack the field {field:?}, and pandas refuses the partition for NULL; \"fixed_types\" and \"schema_folders\" avoid it",
            self.stream
        );
        self.send("time", &text)
    }

    /// Warns if the files of the stream's folder differ, unless the user has chosen that.
    pub fn about_folder(&mut self, history: &ColumnHistory) -> Result<()> {
        let Some(change) = history.mixed.as_ref().filter(|_| self.options.schema_folders.is_none()) else {
            return Ok(());
        };
        let text = format!(
            "the files of stream {} differ: {change}, so readers with default settings can fail or return wrong values; use a new \"path\" with \"fixed_types\" or \"schema_folders\", or read with union_by_name and set \"schema_folders\" to false",
            self.stream
        );
        self.send("columns", &text)
    }

    /// Reports on files that were just published. `change` is their difference from the earlier ones.
    pub fn about_commit(
        &mut self,
        layout: &Layout,
        history: &ColumnHistory,
        change: Option<String>,
    ) -> Result<()> {
        let stream = self.stream;
        if let Some(field) = layout.first_extra() {
            let text = format!(
                "stream {stream} has fields without a column, such as {field:?}, which are in the column {EXTRA}; a new \"path\" or \"schema_folders\" gives them columns"
            );
            self.send("extra", &text)?;
        }
        match change {
            Some(change) if self.options.has_schema_folders() => {
                let folder = format!("{}/{}", names::stream_folder(stream), history.folder(self.options));
                self.send(
                    "columns",
                    &format!("{change}, so the new files of stream {stream} are in {folder}"),
                )
            }
            Some(change) if self.options.schema_folders.is_some() => {
                self.log("columns", &format!("in the files of stream {stream}, {change}"))
            }
            _ => self.about_folder(history),
        }
    }

    /// Sends a warning to the status and the log.
    fn send(&mut self, subject: &str, text: &str) -> Result<()> {
        if self.is_new(subject, text) {
            output::warn(&format!("{} {subject}", self.stream), text)
        } else {
            Ok(())
        }
    }

    /// Sends a warning that needs no action to the log only.
    fn log(&mut self, subject: &str, text: &str) -> Result<()> {
        if self.is_new(subject, text) { output::log("WARN", text) } else { Ok(()) }
    }

    fn is_new(&mut self, subject: &str, text: &str) -> bool {
        self.sent.insert(subject.to_owned(), text.to_owned()).is_none_or(|earlier| earlier != text)
    }
}
