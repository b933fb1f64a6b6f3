//! The settings that directories and S3 share.

use super::partition::{Partitioning, Period};
use crate::schema::ColumnKind;
use hstream_airbyte::{
    failure::{Failure, Result},
    settings::Settings,
};
use serde_json::{Value, json};
use std::time::Duration;

const DEFAULT_FILE_SIZE: u64 = 128 << 20;
const DEFAULT_FILE_AGE: Duration = Duration::from_secs(60);
/// The highest precision that common readers of Parquet support.
pub const MAX_PRECISION: u8 = 38;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Parquet,
    JsonLines,
    GzipJsonLines,
}

impl Format {
    pub fn extension(self) -> &'static str {
        match self {
            Format::Parquet => "parquet",
            Format::JsonLines => "jsonl",
            Format::GzipJsonLines => "jsonl.gz",
        }
    }
}

#[derive(Debug, Clone)]
pub struct Options {
    pub format: Format,
    /// The size in bytes at which a file is complete.
    pub file_size: u64,
    /// The longest time from the arrival of a record to the commit of its file.
    pub file_age: Duration,
    pub partitioning: Partitioning,
    /// The Parquet type of numbers without a declared precision: `Number`, `Decimal` or `Text`.
    pub numbers: ColumnKind,
    /// Whether a value that does not fit its Parquet column is rejected, instead of widening it.
    pub fixed_types: bool,
    /// Whether each set of Parquet columns has its own folder. `None` if the user has not chosen.
    pub schema_folders: Option<bool>,
}

impl Options {
    pub fn parse(settings: &Settings) -> Result<Options> {
        let formats =
            [("parquet", Format::Parquet), ("jsonl", Format::JsonLines), ("jsonl.gz", Format::GzipJsonLines)];
        let file_size = settings.size("file_size")?.unwrap_or(DEFAULT_FILE_SIZE);
        if !(1000..=4 << 30).contains(&file_size) {
            return Err(Failure::config("\"file_size\" must be from 1KB to 4GiB"));
        }
        let file_age = settings.duration("file_age")?.unwrap_or(DEFAULT_FILE_AGE);
        if file_age.is_zero() || file_age > Duration::from_secs(24 * 3600) {
            return Err(Failure::config("\"file_age\" must be above zero and at most 24h"));
        }
        let periods = [("date", Some(Period::Date)), ("hour", Some(Period::Hour)), ("none", None)];
        let fixed_types = settings.boolean("fixed_types")?.unwrap_or_default();
        let schema_folders = settings.boolean("schema_folders")?;
        let is_uniform = fixed_types || schema_folders == Some(true);
        let partitioning = Partitioning {
            period: settings.choice("partition_by", &periods)?.unwrap_or(Some(Period::Date)),
            field: settings.text("partition_field")?,
            prefix: settings.text("partition_prefix")?.unwrap_or_default(),
            suits_all_readers: is_uniform,
        };
        let Partitioning { period, field, prefix, .. } = &partitioning;
        if period.is_none() && field.is_some() {
            return Err(Failure::config("\"partition_field\" needs \"partition_by\" to be date or hour"));
        }
        if prefix.len() > 64 || !prefix.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            return Err(Failure::config("\"partition_prefix\" must have at most 64 letters, digits and _"));
        }
        let numbers = match settings.text("numbers")? {
            None => ColumnKind::Number,
            Some(name) => number_kind(&name).ok_or_else(|| {
                Failure::config(
                    "\"numbers\" must be double, text, or a decimal of at most 38 digits such as decimal(38,9)",
                )
            })?,
        };
        let format = settings.choice("format", &formats)?.unwrap_or(Format::Parquet);
        if format != Format::Parquet && is_uniform {
            return Err(Failure::config("\"fixed_types\" and \"schema_folders\" need the format parquet"));
        }
        Ok(Options { format, file_size, file_age, partitioning, numbers, fixed_types, schema_folders })
    }

    pub fn has_schema_folders(&self) -> bool {
        self.schema_folders == Some(true)
    }
}

fn number_kind(name: &str) -> Option<ColumnKind> {
    match name.to_ascii_lowercase().replace(' ', "").as_str() {
        "double" => Some(ColumnKind::Number),
        "text" => Some(ColumnKind::Text),
        name => Some(ColumnKind::of(&json!({"type": "number", "hstream_type": name})))
            .filter(|kind| matches!(kind, ColumnKind::Decimal(..=MAX_PRECISION, _))),
    }
}

/// Returns the answer to `spec`. `place` has the properties that say where the files go.
pub fn spec(title: &str, place: Value, required: &[&str]) -> Value {
    let mut properties = json!({
        "format": {"type": "string", "enum": ["parquet", "jsonl", "jsonl.gz"], "default": "parquet",
            "description": "Parquet, JSON Lines, or JSON Lines compressed with gzip."},
        "file_size": {"type": ["string", "integer"], "default": "128MiB",
            "description": "Size at which a file is published."},
        "file_age": {"type": ["string", "integer"], "default": "1m",
            "description": "Time after its first record at which a file is published."},
        "partition_by": {"type": "string", "enum": ["date", "hour", "none"], "default": "date",
            "description": "Folders such as date=2026-01-05 or date=2026-01-05/hour=10, in UTC."},
        "partition_field": {"type": "string",
            "description": "Field with the date or timestamp that selects the folder. Defaults to the append time."},
        "partition_prefix": {"type": "string",
            "description": "Text before date= and hour=, for records that have fields of these names."},
        "numbers": {"type": "string", "default": "double",
            "description": "Parquet type of numbers without a declared precision: double, text or decimal(P,S)."},
        "fixed_types": {"type": "boolean", "default": false,
            "description": "Keeps the Parquet columns of the first file. A value that does not fit is rejected."},
        "schema_folders": {"type": "boolean",
            "description": "Starts a new folder whenever the Parquet columns change, so that any reader can open each folder."},
    });
    if let (Some(properties), Value::Object(place)) = (properties.as_object_mut(), place) {
        properties.extend(place);
    }
    json!({
        "supportsIncremental": true,
        "supported_destination_sync_modes": ["append", "append_dedup"],
        "hstream": {"changes": true, "check_catalog": true},
        "connectionSpecification": {
            "$schema": "http://json-schema.org/draft-07/schema#",
            "title": title,
            "type": "object",
            "required": required,
            "properties": properties,
        },
    })
}
