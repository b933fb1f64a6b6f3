//! [`Fitter`]: checks records against a declaration before they are appended, and converts them to it.

use super::{DeclaredColumn, Misfit, Target};
use crate::record::PayloadKind;
use hstreamdb_proto::sql_value::{
    Type, Value,
    change::{self, Action, Change, Fields, field},
    declared::{ColumnType, Scalar},
    pg_datetime::has_short_year,
    struct_codec,
};
use std::{collections::BTreeMap, sync::Arc};

/// The origin of records, which determines the meaning of a string in a `JSON` or array column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputKind {
    /// JSON objects. A string is a string.
    Objects,
    /// The rows of a CSV file or a frame. A string is JSON text.
    Rows,
}

/// Reads records as SQL will. It keeps its buffers between records.
#[derive(Debug)]
pub struct Fitter {
    target: Arc<Target>,
    input: InputKind,
    converts: bool,
    layout: Layout,
    /// The misfits of the current record, after those of the layout.
    misfits: Vec<Misfit>,
    /// A raw record as a Struct.
    parsed: Vec<u8>,
    converted: Vec<u8>,
    is_converted: bool,
}

/// The match between fields and columns. Consecutive records mostly have the same.
#[derive(Debug, Default)]
struct Layout {
    names: Vec<Vec<u8>>,
    /// The indexes of a field and of its column, in the order of the stored names. One of the two can be missing.
    pairs: Vec<(Option<usize>, Option<usize>)>,
    unknown_fields: usize,
}

impl Fitter {
    /// Without `converts`, it only checks.
    pub fn new(target: Arc<Target>, input: InputKind, converts: bool) -> Self {
        let (layout, misfits, parsed, converted) = Default::default();
        Fitter { target, input, converts, layout, misfits, parsed, converted, is_converted: false }
    }

    /// Examines the next record.
    pub fn fit(&mut self, kind: PayloadKind, payload: &[u8]) {
        let mut parsed = std::mem::take(&mut self.parsed);
        self.is_converted = false;
        let fitted = match kind {
            PayloadKind::HRecord => self.fit_struct(payload),
            _ => self.parse(payload, &mut parsed).and_then(|()| self.fit_struct(&parsed)),
        };
        if let Err(reason) = fitted {
            (self.layout, self.misfits) = (Layout::default(), vec![Misfit::of_layout("", reason)]);
        }
        self.parsed = parsed;
    }

    /// The reasons why the record does not fit.
    pub fn misfits(&self) -> &[Misfit] {
        &self.misfits
    }

    /// The structured payload to store instead of the record's. Values that do not fit and unknown fields are unchanged
    /// in it.
    pub fn converted(&self) -> Option<&[u8]> {
        self.is_converted.then_some(self.converted.as_slice())
    }

    fn parse(&self, json: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        out.clear();
        let is_rounded = struct_codec::write_wanted(out, json, &|_| true);
        if is_rounded.map_err(|_| "the record is not a JSON object, or is nested too deeply")? {
            let is_exact = |name: &[u8]| self.target.column(name).is_some_and(DeclaredColumn::keeps_digits);
            struct_codec::write_exact_fields(out, json, &is_exact);
            if self.target.is_table() {
                struct_codec::write_exact_parts(out, json, &[field::KEY, field::VALUE], &is_exact);
            }
        }
        Ok(())
    }

    fn fit_struct(&mut self, record: &[u8]) -> Result<(), String> {
        let Change { fields, action } = if !self.target.is_table() {
            Change { fields: change::fields_of(record)?, action: Action::Upsert { unchanged: Vec::new() } }
        } else if change::is_truncation(&*self.target, record) {
            (self.layout, self.misfits) = Default::default();
            return Ok(());
        } else {
            Change::parse(&*self.target, record)?
        };
        self.match_columns(&fields);
        // A change in the wrapped form is only checked.
        let converts = self.converts && struct_codec::entries(record).flatten().eq(fields.iter().copied());
        self.converted.clear();
        for (field, column) in &self.layout.pairs {
            let field = field.and_then(|index| fields.get(index).copied());
            let column = column.and_then(|index| self.target.columns.get(index));
            let mut changed = None;
            if let Some(column) = column.filter(|column| self.target.reads(column, &action)) {
                match self.convert(column, field) {
                    Ok(value) => changed = value,
                    Err(misfit) => self.misfits.push(misfit),
                }
            }
            let Some((name, stored)) = field.filter(|_| converts) else { continue };
            match (column, changed) {
                (Some(column), Some(value)) => {
                    struct_codec::write_plain_field(&mut self.converted, &column.name, &value)
                        .map_err(|why| format!("column {}: {why}", column.name))?
                }
                (Some(column), None) => struct_codec::copy_member(&mut self.converted, &column.name, stored),
                (None, _) => struct_codec::copy_member(&mut self.converted, name, stored),
            }
        }
        self.is_converted = converts;
        Ok(())
    }

    /// Updates the layout, and leaves only its misfits.
    fn match_columns(&mut self, fields: &Fields<'_>) {
        let names = fields.iter().map(|(name, _)| *name);
        let columns = &self.target.columns;
        if !self.layout.pairs.is_empty() && names.clone().eq(self.layout.names.iter().map(Vec::as_slice)) {
            self.misfits.truncate(self.layout.unknown_fields);
            return;
        }
        // Of two fields with the same name, the later one counts.
        let mut pairs: BTreeMap<&[u8], _> =
            names.clone().enumerate().map(|(index, name)| (name, (Some(index), None))).collect();
        for (index, column) in columns.iter().enumerate() {
            let field = column.field(fields.iter().copied()).and_then(|(name, _)| pairs.remove(name)?.0);
            pairs.insert(column.name.as_bytes(), (field, Some(index)));
        }
        let has_unknown = pairs.values().any(|(_, column)| column.is_none());
        self.misfits = if has_unknown { self.target.unknown_fields(names.clone()) } else { Vec::new() };
        self.layout = Layout {
            names: names.map(<[u8]>::to_vec).collect(),
            pairs: pairs.into_values().collect(),
            unknown_fields: self.misfits.len(),
        };
    }

    /// Returns the value of a column, unless its field can stay as it is.
    fn convert<'r>(
        &self,
        column: &DeclaredColumn,
        field: Option<(&'r [u8], &'r [u8])>,
    ) -> Result<Option<Value<'r>>, Misfit> {
        let name = &column.name;
        let data_type = column.data_type.unwrap_or(Scalar::Json.into());
        let misfit = |reason: &str| Misfit::of_layout(name, format!("column {name}: {reason}"));
        let mut value = match field {
            Some((_, stored)) => struct_codec::read(stored).ok_or_else(|| misfit("the value is damaged"))?,
            None if self.target.may_have_default(column) => return Ok(None),
            None => Value::Null,
        };
        if data_type.holds(&value) {
            return Ok(None);
        }
        if self.input == InputKind::Rows && column.data_type.is_some() && has_json_text(data_type, &value) {
            match (of_json_text(data_type, &value), self.converts) {
                (Some(parsed), true) => value = parsed,
                (Some(_), false) => {
                    return Err(misfit("JSON text is stored as a string, unless it is converted"));
                }
                (None, true) => return Err(misfit("the string is not JSON text")),
                (None, false) => {}
            }
        }
        let is_date = matches!(column.types().only(), Some(Type::Date | Type::Timestamp));
        if is_date && matches!(&value, Value::Text(text) if has_short_year(text)) {
            return Err(misfit("the date does not begin with a four-digit year, so its order is unknown"));
        }
        let is_null = value.is_null();
        let kind = value.kind().name();
        column.fit(value).map(Some).or_else(|why| {
            let takes_nan = self.target.is_table() && !self.target.is_key(column);
            column.read_non_finite(field.into_iter()).filter(|_| takes_nan).map(Some).ok_or_else(|| {
                let reason = if is_null {
                    why.to_string()
                } else {
                    format!("column {name}: the value ({kind}) does not fit {data_type}")
                };
                Misfit::of_value(name, reason, why.into())
            })
        })
    }
}

/// Whether a cell has a string where its column has JSON or an array.
fn has_json_text(data_type: ColumnType, cell: &Value<'_>) -> bool {
    match (cell, data_type.element()) {
        (Value::Text(_), element) => element.is_some() || data_type.scalar == Scalar::Json,
        (Value::Json(_), Some(element)) if element.scalar == Scalar::Json => {
            let mut items = cell.elements().unwrap_or_default().into_iter().filter_map(Value::of_json);
            items.any(|item| has_json_text(element, &item))
        }
        _ => false,
    }
}

/// Parses those strings.
fn of_json_text(data_type: ColumnType, cell: &Value<'_>) -> Option<Value<'static>> {
    match (cell, data_type.element()) {
        (Value::Text(json), _) => {
            match struct_codec::exact(json.trim_ascii(), 0).filter(|_| data_type.keeps_digits()) {
                Some(exact) => Value::of_any_json(&exact.to_json()),
                None => Value::of_any_json(json),
            }
        }
        (Value::Json(_), Some(element)) => {
            let item = |json| Some(of_json_text(element, &Value::of_json(json)?)?.to_json());
            Some(Value::array(cell.elements().ok()?.into_iter().map(item).collect::<Option<Vec<_>>>()?))
        }
        _ => Some(cell.clone().into_owned()),
    }
}
