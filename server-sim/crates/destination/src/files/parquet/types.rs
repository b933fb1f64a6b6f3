//! Chooses column types such that readers can combine a new file with the earlier ones.

use crate::{files::options::MAX_PRECISION, schema::ColumnKind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The type that each field has in the newest file with a column for it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ColumnTypes(BTreeMap<String, Stored>);

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Stored(#[serde(with = "StoredKind")] ColumnKind);

#[derive(Serialize, Deserialize)]
#[serde(remote = "ColumnKind", rename_all = "snake_case")]
enum StoredKind {
    Text,
    Boolean,
    Integer,
    Number,
    Decimal(u8, u8),
    Float,
    Timestamp,
    LocalTimestamp,
    Date,
    Time,
    Interval,
    Bytes,
    Json,
}

impl ColumnTypes {
    pub fn get(&self, field: &str) -> Option<ColumnKind> {
        self.0.get(field).map(|Stored(kind)| *kind)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, ColumnKind)> {
        self.0.iter().map(|(field, Stored(kind))| (field.as_str(), *kind))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Describes one of these columns that has another type in the earlier files.
    pub fn type_change(&self, columns: &[(String, ColumnKind)]) -> Option<String> {
        columns.iter().find_map(|(field, kind)| {
            let before = type_name(self.get(field)?);
            let now = type_name(*kind);
            (before != now).then(|| format!("the column {field:?} has changed from {before} to {now}"))
        })
    }

    /// Describes a column that only these columns or only the earlier files have, if there are any files.
    pub fn column_change(&self, columns: &[(String, ColumnKind)]) -> Option<String> {
        let added = columns.iter().find(|(field, _)| !self.is_empty() && self.get(field).is_none());
        added.map(|(field, _)| format!("the column {field:?} was added")).or_else(|| {
            let kept: BTreeSet<&String> = columns.iter().map(|(field, _)| field).collect();
            self.0
                .keys()
                .find(|field| !kept.contains(field))
                .map(|field| format!("the column {field:?} was removed"))
        })
    }

    /// Records and returns the type of a field in the next files, which holds the values of `wanted`.
    pub fn choose(&mut self, field: &str, wanted: ColumnKind) -> ColumnKind {
        let kind = self.0.get(field).map_or(wanted, |Stored(earlier)| successor(*earlier, wanted));
        self.0.insert(field.to_owned(), Stored(kind));
        kind
    }
}

/// Returns the Parquet type as DuckDB shows it.
pub fn type_name(kind: ColumnKind) -> String {
    let name = match kind {
        ColumnKind::Decimal(precision, scale) => return format!("DECIMAL({precision},{scale})"),
        ColumnKind::Text | ColumnKind::Interval => "VARCHAR",
        ColumnKind::Boolean => "BOOLEAN",
        ColumnKind::Integer => "BIGINT",
        ColumnKind::Number | ColumnKind::Float => "DOUBLE",
        ColumnKind::Timestamp => "TIMESTAMPTZ",
        ColumnKind::LocalTimestamp => "TIMESTAMP",
        ColumnKind::Date => "DATE",
        ColumnKind::Time => "TIME",
        ColumnKind::Bytes => "BLOB",
        ColumnKind::Json => "JSON",
    };
    name.to_owned()
}

fn successor(earlier: ColumnKind, wanted: ColumnKind) -> ColumnKind {
    use ColumnKind::{Date, Decimal, Float, Integer, Json, LocalTimestamp, Number, Text, Timestamp};
    // The digits before and after the decimal point.
    let digits = |kind| match kind {
        Decimal(precision, scale) => (precision.saturating_sub(scale), scale),
        _ => (19, 0),
    };
    match (earlier, wanted) {
        _ if earlier == wanted => wanted,
        // JSON holds any value, and readers parse a text column as JSON if another file has that type.
        (Json, _) => Json,
        // The declaration stays an integer after a value has widened the column.
        (Number, Integer) => Number,
        (Integer | Decimal(..), Integer | Decimal(..)) => {
            let (whole, scale) = digits(earlier);
            let (other_whole, other_scale) = digits(wanted);
            let scale = scale.max(other_scale);
            let precision = whole.max(other_whole).saturating_add(scale);
            if precision <= MAX_PRECISION { Decimal(precision, scale) } else { Text }
        }
        (Integer | Decimal(..) | Number | Float, Integer | Decimal(..) | Number | Float)
        | (Date | LocalTimestamp | Timestamp, Date | LocalTimestamp | Timestamp) => wanted,
        _ => Text,
    }
}

#[cfg(test)]
mod tests {
    use super::{ColumnKind::*, ColumnTypes};

    #[test]
    fn a_type_follows_the_stored_one() {
        for (earlier, wanted, chosen) in [
            (Json, Text, Json),
            (Text, Json, Text),
            (Text, Integer, Text),
            (Integer, Date, Text),
            (Integer, Number, Number),
            (Integer, Decimal(6, 2), Decimal(21, 2)),
            (Decimal(6, 2), Decimal(20, 4), Decimal(20, 4)),
            (Decimal(38, 0), Decimal(6, 2), Text),
            (LocalTimestamp, Timestamp, Timestamp),
        ] {
            let mut types = ColumnTypes::default();
            assert_eq!(types.choose("a", earlier), earlier);
            let mut types: ColumnTypes =
                serde_json::from_slice(&serde_json::to_vec(&types).unwrap()).unwrap();
            assert_eq!(types.choose("a", wanted), chosen, "{earlier:?} {wanted:?}");
        }
    }
}
