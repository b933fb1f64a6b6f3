//! Replaces the scan of a grouped view with lookups, if `WHERE` fixes the view's key.

use super::request::Request;
use crate::logical::equalities::{candidates, stored_form};
use crate::logical::table::write_id;
use crate::operators::view_rows::{Key, Source};
use crate::values::declared::ColumnType;
use crate::values::{Types, Value};
use hashbrown::HashSet;
use hstream_query::engine::{Schema, SqlError};
use std::ops::ControlFlow;

/// The distinct keys that the rows of a result can have.
#[derive(Debug)]
pub(super) struct Lookups {
    columns: Vec<(usize, Types)>,
    keys: Vec<Vec<Value<'static>>>,
}

impl Lookups {
    /// Returns `None` if the read must visit all rows.
    pub(super) fn new(request: &Request, source: &dyn Source, schema: Option<&Schema>) -> Option<Lookups> {
        let filter = request.filter.as_ref()?;
        let Key { columns, max_lookups } = key_of(source, schema)?;
        let indexes: Vec<usize> = columns.iter().map(|(column, _)| *column).collect();
        let mut keys = Vec::<Vec<Value<'static>>>::new();
        let mut seen = HashSet::new();
        for key in candidates(filter, &indexes)? {
            let key = key.iter().zip(&columns).map(|(constant, (_, types))| stored_form(constant, *types));
            let key = key.collect::<Option<Vec<_>>>()?;
            let mut id = Vec::new();
            if keys
                .first()
                .is_some_and(|first| !first.iter().zip(&key).all(|(one, other)| is_like(one, other)))
            {
                return None;
            }
            write_id(&mut id, &key);
            keys.extend(seen.insert(id).then_some(key));
        }
        (keys.len() <= max_lookups).then_some(Lookups { columns, keys })
    }

    /// For each key, the constant of each source column.
    pub(super) fn each<'a>(
        &'a self,
        request: &'a Request,
    ) -> impl Iterator<Item = Vec<Option<&'a Value<'static>>>> {
        self.keys.iter().map(|key| {
            let mut equal = vec![None; request.needed.len()];
            self.columns.iter().zip(key).for_each(|((column, _), value)| equal[*column] = Some(value));
            equal
        })
    }

    /// Whether the lookups have found no row because a constant has another type than its column. One row reveals that,
    /// and a full scan then converts the values or counts the failures.
    ///
    /// # Errors
    /// The rows cannot be read.
    pub(super) fn may_have_missed(&self, request: &Request, source: &dyn Source) -> Result<bool, SqlError> {
        let is_unknown = self.columns.iter().any(|(_, types)| *types == Types::ANY);
        let (Some(key), mut differs) = (self.keys.first().filter(|_| is_unknown), false) else {
            return Ok(false);
        };
        source.scan(&request.needed, &vec![None; request.needed.len()], &mut |row| {
            let mut pairs = self.columns.iter().map(|(column, _)| &row[*column]).zip(key);
            differs = pairs.any(|(value, constant)| !value.is_null() && !is_like(value, constant))
                || request.filter.as_ref().is_some_and(|filter| filter.holds(row).is_err());
            ControlFlow::Break(())
        })?;
        Ok(differs)
    }
}

/// The key of a source, with the types that its schema adds.
pub(crate) fn key_of(source: &dyn Source, schema: Option<&Schema>) -> Option<Key> {
    let mut key = source.key()?;
    let names = source.columns();
    for (column, types) in key.columns.iter_mut().filter(|(_, types)| types.declared().is_none()) {
        let known = column_types(schema, names.get(*column)?);
        if *types == Types::ANY || (*types == known && known.declared().is_some()) {
            *types = known;
        }
    }
    Some(key)
}

fn is_like(one: &Value<'_>, other: &Value<'_>) -> bool {
    one.kind() == other.kind() || one.is_number() && other.is_number()
}

/// The types of a view's column, as far as its schema has them.
pub(crate) fn column_types(schema: Option<&Schema>, name: &str) -> Types {
    let column = schema.and_then(|schema| schema.columns.iter().find(|column| column.name == name));
    match column.and_then(|column| ColumnType::parse(&column.data_type).ok()) {
        Some(known) if schema.is_some_and(Schema::is_declared) => known.types(),
        // Comparisons do not follow the declared type here.
        Some(known) => known.types().or(Types::NULL),
        None => Types::ANY,
    }
}

/// The position of a column among `names`, and its [types](column_types).
pub(crate) fn find_column(
    names: &[impl AsRef<str>],
    schema: Option<&Schema>,
    name: &str,
) -> Option<(usize, Types)> {
    Some((names.iter().position(|known| known.as_ref() == name)?, column_types(schema, name)))
}
