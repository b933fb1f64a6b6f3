//! Tracks the columns of the published files, and chooses the folder for the next ones.

use super::{
    layout::Layout,
    types::{ColumnTypes, type_name},
};
use crate::files::{names, options::Options};
use serde::{Deserialize, Serialize};

/// A part of the manifest. Release 0.7 keeps only `columns`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnHistory {
    pub columns: ColumnTypes,
    /// The number and the checksum of the newest schema folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_folder: Option<(u32, u32)>,
    /// The latest change of a type, or else the first of the columns, among the files outside schema folders.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mixed: Option<String>,
}

impl ColumnHistory {
    /// Records files with this layout. Returns how they differ from the earlier ones.
    pub fn record(&mut self, layout: &Layout, options: &Options) -> Option<String> {
        let retyped = self.columns.type_change(layout.columns());
        let difference = retyped.clone().or_else(|| self.columns.column_change(layout.columns()));
        self.columns = layout.types().clone();
        if options.has_schema_folders() {
            let checksum = checksum(layout, options);
            let next = |(number, earlier): (u32, u32)| number.saturating_add((earlier != checksum).into());
            self.schema_folder = Some((self.schema_folder.map_or(1, next), checksum));
        } else if retyped.is_some() || self.mixed.is_none() {
            self.mixed.clone_from(&difference);
        }
        difference
    }

    /// Returns the schema folder of the recorded files, followed by a slash, or nothing.
    pub fn folder(&self, options: &Options) -> String {
        let folder = self.schema_folder.filter(|_| options.has_schema_folders());
        folder.map(|(number, checksum)| names::schema_folder(number, checksum)).unwrap_or_default()
    }
}

/// Separates the folders of sinks that share a path, because these do not know each other's columns.
fn checksum(layout: &Layout, options: &Options) -> u32 {
    let mut parts: Vec<String> =
        layout.file_columns().map(|(name, kind)| format!("{name} {}", type_name(kind))).collect();
    parts.sort();
    parts.push(options.partitioning.folder(None));
    xxhash_rust::xxh3::xxh3_64(parts.join("\0").as_bytes()) as u32
}
