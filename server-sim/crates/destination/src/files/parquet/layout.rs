//! The columns of a file, and the conversion of a record into a row.

use super::{
    types::{ColumnTypes, type_name},
    value,
};
use crate::{
    catalog::{Mode, Stream},
    files::{
        fields::{Fields, UNCHANGED_COLUMN},
        options::{MAX_PRECISION, Options},
        partition::Partitioning,
        positions::RecordId,
    },
    schema::ColumnKind,
};
use hstreamdb_proto::change::field::{CHANGE, ORDER, RECORD_ID};
use std::{borrow::Cow, collections::HashMap, io::Write as _, ops::Range};

/// The column with a JSON object of the fields that have no column, if the columns are fixed.
pub const EXTRA: &str = "_hstream_extra";
/// The column with the append time.
const TIME: &str = "_hstream_time";
/// The length that marks a cell as NULL.
pub const NULL: u32 = u32::MAX;
const MAX_COLUMNS: usize = 2000;
/// The text before the name of a field that a partition folder would hide.
const RENAMED: &str = "_hstream_field_";

/// The values of the columns that are not fields of the record.
#[derive(Debug, Clone, Copy)]
pub struct Added {
    pub append_ms: i64,
    /// The shard's highest append time and the record's id, unless the record has an [`ORDER`] field.
    pub order: Option<(i64, RecordId)>,
}

#[derive(Debug, Clone)]
pub struct Layout {
    /// The field and the type of each column.
    columns: Vec<(String, ColumnKind)>,
    positions: HashMap<String, usize>,
    /// The type of numbers without a declared precision.
    numbers: ColumnKind,
    /// The fields that identify a row.
    key: Vec<String>,
    types: ColumnTypes,
    partitioning: Partitioning,
    time: usize,
    order: Option<usize>,
    fixed_types: bool,
    /// The position of [`EXTRA`], if no columns are added.
    extra: Option<usize>,
    /// Whether any file has rows.
    has_rows: bool,
    /// The first field that went into [`EXTRA`].
    first_extra: Option<String>,
    /// The values of the current record in the order of its fields, and the value of each column.
    values: Vec<u8>,
    cells: Vec<Option<Range<usize>>>,
}

impl Layout {
    /// Creates the declared columns, followed by those that HStream adds. `earlier` describes the existing files.
    pub fn new(
        stream: &Stream,
        declared: &[(String, ColumnKind)],
        options: &Options,
        earlier: &ColumnTypes,
    ) -> Layout {
        let mut key: Vec<String> = stream.key_fields.iter().map(|(name, _)| name.clone()).collect();
        if let Mode::Latest { key: primary_key, .. } = &stream.mode {
            key.extend_from_slice(primary_key);
        }
        let mut layout = Layout {
            columns: Vec::new(),
            positions: HashMap::new(),
            numbers: options.numbers,
            key,
            types: earlier.clone(),
            partitioning: options.partitioning.clone(),
            time: 0,
            order: None,
            fixed_types: options.fixed_types,
            extra: None,
            has_rows: !earlier.is_empty(),
            first_extra: None,
            values: Vec::new(),
            cells: Vec::new(),
        };
        let is_fixed = options.fixed_types && !options.has_schema_folders();
        let declared = declared.iter().map(|(name, kind)| (name.as_str(), *kind));
        let declared =
            declared.filter(|(name, _)| !is_fixed || earlier.is_empty() || earlier.get(name).is_some());
        // A column that is no longer declared stays, because some readers need it in every file.
        let kept = earlier.iter().filter(|_| options.fixed_types || options.has_schema_folders());
        let mut has_order = false;
        for (name, kind) in declared.chain(kept) {
            has_order |= name == CHANGE || name == ORDER;
            let is_own = [RECORD_ID, ORDER, TIME].contains(&name) || (is_fixed && name == EXTRA);
            if !is_own {
                layout.add(name, kind);
            }
        }
        layout.extra = is_fixed.then(|| layout.add(EXTRA, ColumnKind::Json));
        layout.order = has_order.then(|| layout.add(ORDER, ColumnKind::Text));
        layout.add(RECORD_ID, ColumnKind::Text);
        layout.time = layout.add(TIME, ColumnKind::Timestamp);
        layout
    }

    pub fn columns(&self) -> &[(String, ColumnKind)] {
        &self.columns
    }

    pub fn first_extra(&self) -> Option<&str> {
        self.first_extra.as_deref()
    }

    pub fn types(&self) -> &ColumnTypes {
        &self.types
    }

    /// Returns the name and the type of each column in the file.
    pub fn file_columns(&self) -> impl Iterator<Item = (Cow<'_, str>, ColumnKind)> {
        self.columns.iter().map(|(field, kind)| {
            let is_hidden = self.partitioning.hides(field, *kind);
            (if is_hidden { self.other_name(field).into() } else { field.as_str().into() }, *kind)
        })
    }

    /// Returns the name of the column for a field that a partition folder would hide.
    pub fn other_name(&self, field: &str) -> String {
        let mut name = format!("{RENAMED}{field}");
        while self.positions.contains_key(&name) {
            name.push('_');
        }
        name
    }

    /// Returns the type of the column for a field whose values are of this kind.
    fn choose(&mut self, name: &str, kind: ColumnKind) -> ColumnKind {
        if let Some(fixed) = self.types.get(name).filter(|_| self.fixed_types) {
            return fixed;
        }
        let is_key = self.key.iter().any(|key| key == name);
        let wanted = match kind {
            // If a double became text later, readers would take 1.0 and 1 for different keys.
            ColumnKind::Number if is_key && self.numbers == ColumnKind::Number => ColumnKind::Text,
            ColumnKind::Number => self.numbers,
            ColumnKind::Decimal(precision, _) if precision > MAX_PRECISION => ColumnKind::Text,
            kind => kind,
        };
        self.types.choose(name, wanted)
    }

    /// Adds a column unless it exists, and returns its position.
    fn add(&mut self, name: &str, kind: ColumnKind) -> usize {
        if let Some(position) = self.positions.get(name) {
            return *position;
        }
        let position = self.columns.len();
        let kind = self.choose(name, kind);
        self.positions.insert(name.to_owned(), position);
        self.columns.push((name.to_owned(), kind));
        position
    }

    /// Returns a layout that holds all values of a record. New fields that are not `declared` are text.
    ///
    /// # Errors
    /// The reason why a field cannot get a column, or does not fit its fixed type.
    pub fn widened(&self, fields: &Fields<'_>, declared: &[(String, ColumnKind)]) -> Result<Layout, String> {
        let mut wider = self.clone();
        let is_added = |name: &str| self.extra.is_none() || (name == CHANGE && !self.has_rows);
        if !self.positions.contains_key(CHANGE) && fields.get(CHANGE).is_some() && is_added(CHANGE) {
            wider.add(UNCHANGED_COLUMN, ColumnKind::Json);
            wider.order = Some(wider.add(ORDER, ColumnKind::Text));
        }
        for (name, json) in fields.iter().filter(|(name, json)| *json != "null" && *name != TIME) {
            if !is_added(name) && !wider.positions.contains_key(name) {
                continue;
            }
            let kind =
                declared.iter().find(|(known, _)| known == name).map_or(ColumnKind::Text, |(_, kind)| *kind);
            let position = wider.add(name, kind);
            if position >= MAX_COLUMNS {
                return Err(format!(
                    "the files would have more than {MAX_COLUMNS} columns; set \"schema\" to \"single_column\", or \"format\" to \"jsonl\""
                ));
            }
            let fits = |kind| value::encode(kind, json, &mut Vec::new()).is_some();
            let mut kind = wider.columns[position].1;
            if self.fixed_types && !fits(kind) {
                return Err(format!(
                    "the column {name:?} has the fixed type {}, which cannot hold its value; \"error_stream\" skips such records, and a \"schema\" with a new \"path\" changes the type",
                    type_name(kind)
                ));
            }
            if kind == ColumnKind::Integer && !fits(kind) {
                kind = wider.choose(name, ColumnKind::Number);
            }
            if !fits(kind) {
                kind = wider.choose(name, ColumnKind::Text);
            }
            wider.columns[position].1 = kind;
        }
        if wider.columns == self.columns {
            return Err("it has text that is not valid Unicode".to_owned());
        }
        Ok(wider)
    }

    /// Appends the cells of a record to `row`. Returns `false`, and appends nothing, if it needs a wider layout.
    pub fn encode(&mut self, fields: &Fields<'_>, added: Added, row: &mut Vec<u8>) -> bool {
        let Layout { columns, positions, values, cells, .. } = self;
        values.clear();
        cells.clear();
        cells.resize(columns.len(), None);
        let mut next = 0;
        let mut has_extra = false;
        for (name, json) in fields.iter() {
            // Most records have their fields in the order of the columns.
            let is_next = columns.get(next).is_some_and(|(column, _)| column == name);
            let position = match if is_next { Some(next) } else { positions.get(name).copied() } {
                Some(position) if Some(position) != self.extra => position,
                _ if json == "null" => continue,
                // The first record decides whether fixed columns describe changes.
                _ if self.extra.is_none() || (name == CHANGE && !self.has_rows) => return false,
                _ => {
                    has_extra = true;
                    continue;
                }
            };
            next = position + 1;
            let start = values.len();
            let kind = columns[position].1;
            cells[position] = match json {
                "null" => None,
                _ if position == self.time => None,
                _ if value::encode(kind, json, values).is_some() => Some(start..values.len()),
                _ => return false,
            };
        }
        if let Some(position) = self.extra.filter(|_| has_extra) {
            let start = values.len();
            let is_extra = |name| name == EXTRA || !positions.contains_key(name);
            for (name, json) in fields.iter().filter(|(name, json)| *json != "null" && is_extra(*name)) {
                self.first_extra.get_or_insert_with(|| name.to_owned());
                values.push(if values.len() == start { b'{' } else { b',' });
                // Writing to a `Vec` cannot fail.
                let _ = serde_json::to_writer(&mut *values, name);
                let _ = write!(values, ":{json}");
            }
            values.push(b'}');
            cells[position] = Some(start..values.len());
        }
        self.has_rows = true;
        let start = values.len();
        values.extend_from_slice(&added.append_ms.saturating_mul(1000).to_le_bytes());
        cells[self.time] = Some(start..values.len());
        if let (Some(position), Some((latest_ms, RecordId { batch, index, .. }))) = (self.order, added.order)
        {
            let start = values.len();
            // This is the form that the server sends for streams with a primary key. Writing to a `Vec` cannot fail.
            let _ = write!(values, "{latest_ms:013}-{batch:019}-{index:010}");
            cells[position] = Some(start..values.len());
        }
        for cell in cells {
            // The limit of an input line keeps lengths below `NULL`.
            row.extend_from_slice(&cell.as_ref().map_or(NULL, |range| range.len() as u32).to_le_bytes());
            row.extend_from_slice(&values[cell.take().unwrap_or_default()]);
        }
        true
    }
}
