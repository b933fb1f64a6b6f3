//! Writes the fields of a projection's results, including those that `*` stands for.

use crate::expressions::Expression;
use crate::expressions::evaluator::Evaluated;
use crate::logical::operator_plans::{Encoding, Star};
use crate::logical::select::Item;
use crate::operators::results::{NO_ROW, Refusal, write_field};
use crate::operators::select_list::{SelectList, Source};
use crate::values::Value;
use crate::values::record::{self, Column, Columns, HIDDEN, Records};
use crate::values::struct_codec::{self, FieldIndex, Name};
use hashbrown::{HashMap, HashSet};

/// The key and the fields of each result.
#[derive(Debug)]
pub(super) struct Shape {
    fields: SelectList,
    /// Marks the declared columns that the scan has converted for the condition. In a strict query, these are all.
    is_scanned: Vec<bool>,
    /// The other selected columns whose values are decoded.
    decoded: Columns,
    /// The selected columns whose bytes are copied, by the names of their fields. Results with type labels have none.
    encoded: FieldIndex,
    /// For each column, its index in `encoded`.
    encoded_indexes: Vec<Option<usize>>,
    /// Set for `*`, with the names of the other items.
    star: Option<(Star, FieldIndex)>,
    encoding: Encoding,
}

/// The selected columns of one row, and buffers for writing it.
#[derive(Default)]
pub(super) struct Scratch<'r> {
    decoded: Vec<Value<'r>>,
    encoded: Vec<Option<&'r [u8]>>,
    names: HashSet<&'r str>,
    name: String,
}

/// The values of a chunk's expressions, and the index of a row among them.
type Computed<'e> = (&'e Evaluated<'e>, usize);

impl Shape {
    /// Compiles a select list, and returns the expressions that must be evaluated.
    pub(super) fn new(
        columns: &[Column],
        filter: Option<&Expression>,
        mut items: Vec<Item>,
        star: Star,
        encoding: Encoding,
    ) -> (Shape, Vec<Expression>) {
        // A field is read into one column, even if several have its name. A declared column is always decoded, which
        // converts it.
        let mut first_columns = HashMap::new();
        for expression in items.iter_mut().filter_map(Item::expression) {
            if let Expression::Column(column) = expression
                && !matches!(columns[*column], Column::Declared(_))
                && let Some(field) = columns[*column].field()
            {
                *column = *first_columns.entry(field).or_insert(*column);
            }
        }
        let (fields, expressions) = SelectList::new(items, columns.len());
        let mut decoded = fields.copied.clone();
        let mut encoded = Vec::new();
        let mut encoded_indexes = vec![None; columns.len()];
        for (field, column) in first_columns.into_iter().filter(|_| encoding != Encoding::Labelled) {
            (decoded[column], encoded_indexes[column]) = (fields.is_key(column), Some(encoded.len()));
            encoded.push((field, encoded.len()));
        }
        let mut is_scanned = vec![false; columns.len()];
        filter.into_iter().for_each(|filter| filter.mark(&mut is_scanned));
        for (index, column) in columns.iter().enumerate() {
            is_scanned[index] &= matches!(column, Column::Declared(_));
            decoded[index] &= !is_scanned[index];
        }
        let named = || FieldIndex::new(fields.iter().map(|(name, _)| (name.to_owned(), 0)));
        let star = fields.has_all.then(|| (star, named()));
        let decoded = Columns::new(columns, &decoded);
        let encoded = FieldIndex::new(encoded);
        (Shape { fields, is_scanned, decoded, encoded, encoded_indexes, star, encoding }, expressions)
    }

    pub(super) fn has_star(&self) -> bool {
        self.star.is_some()
    }

    /// The names of the items other than `*`.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|(name, _)| name)
    }

    /// Reads the selected columns of a row, for [`Shape::key`] and [`Shape::write`].
    ///
    /// # Errors
    /// The row is damaged.
    #[inline]
    pub(super) fn read<'r>(
        &self,
        records: &'r Records<'_>,
        row: usize,
        scratch: &mut Scratch<'r>,
    ) -> Result<(), Refusal> {
        if !self.decoded.is_empty() {
            records.columns(row, &self.decoded, &mut scratch.decoded)?;
        }
        if !self.encoded.is_empty() {
            scratch.encoded.clear();
            scratch.encoded.resize(self.encoded.len(), None);
            for entry in struct_codec::entries(records.fields(row)) {
                let (name, value) = entry.ok_or_else(damaged)?;
                if let Some(index) = self.encoded.find(Name::new(name)) {
                    scratch.encoded[index] = Some(value);
                }
            }
        }
        Ok(())
    }

    /// The key of the result, if the select list has one.
    #[inline]
    pub(super) fn key(&self, computed: Computed<'_>, scratch: &Scratch<'_>) -> Option<String> {
        self.fields.key(|source| self.value(source, computed, scratch).borrowed())
    }

    /// Writes the fields of the result. `fields` are those of the row.
    ///
    /// # Errors
    /// The row is damaged, or a value is nested too deep.
    #[inline]
    pub(super) fn write<'r>(
        &self,
        out: &mut Vec<u8>,
        fields: &'r [u8],
        computed: Computed<'_>,
        scratch: &mut Scratch<'r>,
    ) -> Result<(), Refusal> {
        if let Some((star, named)) = &self.star {
            self.write_star(out, fields, (star, named), scratch)?;
        }
        if self.encoded.is_empty() {
            return (self.fields.iter()).try_for_each(|(name, source)| {
                write_field(out, name, self.value(source, computed, scratch))
            });
        }
        for (name, source) in self.fields.iter() {
            let encoded = match source {
                Source::Column(column) => self.encoded_indexes[column].map(|index| scratch.encoded[index]),
                Source::Expression(_) => None,
            };
            match encoded {
                Some(Some(bytes)) => struct_codec::copy_member(out, name, bytes),
                Some(None) if self.encoding == Encoding::Sparse => {}
                Some(None) => write_field(out, name, &Value::Null)?,
                None => write_field(out, name, self.value(source, computed, scratch))?,
            }
        }
        Ok(())
    }

    #[inline(always)]
    fn value<'v>(
        &self,
        source: Source,
        (evaluated, index): Computed<'v>,
        scratch: &'v Scratch<'_>,
    ) -> &'v Value<'v> {
        match source {
            Source::Column(column) if self.is_scanned[column] => evaluated.column(column, index),
            Source::Column(column) => &scratch.decoded[column],
            Source::Expression(expression) => evaluated.stored(expression, index),
        }
    }

    fn write_star<'r>(
        &self,
        out: &mut Vec<u8>,
        fields: &'r [u8],
        (star, named): (&Star, &FieldIndex),
        scratch: &mut Scratch<'r>,
    ) -> Result<(), Refusal> {
        if star.qualifier.is_empty() && star.prefixes.is_empty() && self.encoding != Encoding::Labelled {
            return copy_fields_except(out, fields, named);
        }
        scratch.names.clear();
        for member in struct_codec::members(fields) {
            let (full, value) = member.ok_or_else(damaged)?;
            let name = if full.starts_with(HIDDEN) && !star.copies_hidden {
                continue;
            } else if !star.qualifier.is_empty() {
                scratch.name.clear();
                scratch.name.extend([&star.qualifier, full]);
                &scratch.name
            } else if star.prefixes.is_empty() {
                full
            } else {
                let mut tables = star.prefixes.iter().enumerate();
                let Some((table, name)) =
                    tables.find_map(|(table, prefix)| Some((table, full.strip_prefix(prefix)?)))
                else {
                    continue;
                };
                let is_repeat = star.prefixes.len() > 1 && !scratch.names.insert(name);
                let is_shared = star.shared.iter().any(|shared| shared == name);
                match is_repeat {
                    true if is_shared => continue,
                    false if star.qualifies_later && table > 0 && !is_shared => full,
                    false if !star.reserved.contains(name) => name,
                    _ => full,
                }
            };
            if named.find(Name::new(name.as_bytes())).is_none() {
                self.copy(out, name, value)?;
            }
        }
        Ok(())
    }

    fn copy(&self, out: &mut Vec<u8>, name: &str, value: &[u8]) -> Result<(), Refusal> {
        if self.encoding == Encoding::Labelled {
            return write_field(out, name, &record::read_field(name, value).map_err(|why| (NO_ROW, why))?);
        }
        struct_codec::copy_member(out, name, value);
        Ok(())
    }
}

/// Copies the fields that are neither hidden nor in `named`, without decoding their names or values.
fn copy_fields_except(out: &mut Vec<u8>, fields: &[u8], named: &FieldIndex) -> Result<(), Refusal> {
    for entry in struct_codec::entries(fields) {
        let (bytes, value) = entry.ok_or_else(damaged)?;
        let name = Name::new(bytes);
        if !name.is_text() {
            return Err(damaged());
        }
        if bytes.first() != Some(&(HIDDEN as u8)) && named.find(name).is_none() {
            struct_codec::copy_member(out, bytes, value);
        }
    }
    Ok(())
}

fn damaged() -> Refusal {
    (NO_ROW, "the record is damaged".into())
}
