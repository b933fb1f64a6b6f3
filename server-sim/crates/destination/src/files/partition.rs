//! Chooses the Hive-style folder of a record, such as `date=2026-01-05/hour=10`.

use super::{fields::Fields, time};
use crate::{json, schema::ColumnKind};
use chrono::{DateTime, Datelike as _, NaiveDate, Timelike as _};

/// The folder name that readers take for NULL.
const NULL: &str = "__HIVE_DEFAULT_PARTITION__";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Period {
    Date,
    Hour,
}

#[derive(Debug, Clone)]
pub struct Partitioning {
    /// `None` puts all files of a stream into one folder.
    pub period: Option<Period>,
    /// The field with the time. Without it, the append time counts.
    pub field: Option<String>,
    /// The text before `date=` and `hour=`.
    pub prefix: String,
    /// Avoids what pyarrow or pandas refuse: a column with the name of the date folder, and the folder for NULL.
    pub suits_all_readers: bool,
}

/// A date and an hour in UTC, or `None` for records without a time.
pub type Partition = Option<(NaiveDate, u32)>;

impl Partitioning {
    /// Returns the partition of a record.
    ///
    /// # Errors
    /// The reason why the record has none.
    pub fn of(&self, fields: &Fields<'_>, append_ms: i64) -> Result<Partition, String> {
        let Some(period) = self.period else { return Ok(None) };
        let from_ms = |ms| DateTime::from_timestamp_millis(ms).map(|time| time.naive_utc());
        let time = match self.field.as_ref().map(|name| fields.get(name)) {
            None => from_ms(append_ms),
            Some(None | Some("null")) if self.suits_all_readers => from_ms(0),
            Some(None | Some("null")) => return Ok(None),
            Some(Some(value)) if value.starts_with('"') => time::utc(&json::text(value, &mut 0)),
            // As in SQL, a smaller number is more likely to count seconds.
            Some(Some(value)) => value.parse().ok().filter(|ms| *ms >= 100_000_000_000).and_then(from_ms),
        };
        match (time.filter(|time| (1..=9999).contains(&time.year())), &self.field) {
            (Some(time), _) => Ok(Some((time.date(), if period == Period::Hour { time.hour() } else { 0 }))),
            (None, None) => Ok(None),
            (None, Some(field)) => Err(format!(
                "its field {field:?}, the \"partition_field\", is not an ISO 8601 date or timestamp, nor milliseconds since 1970"
            )),
        }
    }

    /// Returns the folders of a partition, each followed by a slash.
    pub fn folder(&self, partition: Partition) -> String {
        let (date, hour) = match partition {
            Some((date, hour)) => (date.to_string(), format!("{hour:02}")),
            None => (NULL.to_owned(), NULL.to_owned()),
        };
        let prefix = &self.prefix;
        match self.period {
            None => String::new(),
            Some(Period::Date) => format!("{prefix}date={date}/"),
            Some(Period::Hour) => format!("{prefix}date={date}/{prefix}hour={hour}/"),
        }
    }

    /// Returns whether a folder has the name of this column.
    pub fn has_folder(&self, name: &str) -> bool {
        let is = |folder: &str| name.eq_ignore_ascii_case(&format!("{}{folder}", self.prefix));
        (self.period.is_some() && is("date")) || (self.period == Some(Period::Hour) && is("hour"))
    }

    /// Returns whether this column needs another name, because readers would show a folder's value instead.
    pub fn hides(&self, name: &str, kind: ColumnKind) -> bool {
        let is_same_value = kind == ColumnKind::Date
            && self.field.as_deref() == Some(name)
            && name.to_ascii_lowercase().ends_with("date");
        self.has_folder(name) && (self.suits_all_readers || !is_same_value)
    }
}
