//! Checks that the results of `INSERT INTO … SELECT` can fit the declared columns of its target.

use super::scope::Binder;
use crate::logical::query::Blocks;
use crate::syntax::suggest::nearest;
use crate::values::Type;
use crate::values::declared::{ColumnType, DeclaredColumn, Scalar};
use hstream_query::engine::{Schema, SchemaKind, SqlError};
use hstreamdb_proto::sql_error::{Fault, SqlState};

impl Binder<'_> {
    /// Matches the results of the query that was just bound to the columns of `target`, as a reader will match the
    /// fields.
    ///
    /// # Errors
    /// A column is unknown, can never fit, or is required and missing.
    pub(super) fn check_results(&self, at: usize, target: &str, query: &Blocks) -> Result<(), SqlError> {
        let schema = self.schemas.get(target).filter(|schema| schema.is_declared());
        let (Some(schema), Some(names)) = (schema, query.root.columns()) else { return Ok(()) };
        let typed = |name: String| (ColumnType::of_types(self.result_types(&name)), name);
        let mut results: Vec<_> = names.into_iter().map(typed).collect();
        let change_column = query.change_column.clone().filter(|name| schema.position(name, false).is_some());
        results.extend(change_column.map(|name| (None, name)));
        check(target, schema, &results).map_err(|why| self.bind_error(at, why))
    }
}

fn check(name: &str, target: &Schema, results: &[(Option<ColumnType>, String)]) -> Result<(), Fault> {
    let columns = target.columns.iter().map(DeclaredColumn::try_from).collect::<Result<Vec<_>, _>>()?;
    let is_table = target.kind == SchemaKind::Table;
    for (data_type, result) in results {
        let Some(column) = columns.iter().find(|column| column.accepts_name(result.as_bytes())) else {
            // Such fields describe the change of a row.
            if is_table && result.starts_with('_') {
                continue;
            }
            let near = nearest(result, columns.iter().map(|column| column.name.as_str()));
            return Err(SqlState::UndefinedColumn.fault(format!(
                "{name} has no column {result}: results are matched by name, which AS sets{near}"
            )));
        };
        if let (Some(from), Some(to)) = (*data_type, column.data_type)
            && !may_fit(from, to)
        {
            return Err(SqlState::OutOfRange.fault(format!(
                "column {} of {name}: a value of type {from} does not fit {to}; use CAST",
                column.name
            )));
        }
    }
    // The other columns of a table may have a default.
    let is_required = |column: &&DeclaredColumn| {
        if is_table { target.primary_key.contains(&column.name) } else { column.not_null }
    };
    let is_missing =
        |column: &&DeclaredColumn| results.iter().all(|(_, result)| !column.accepts_name(result.as_bytes()));
    match columns.iter().filter(is_required).find(is_missing) {
        Some(column) => {
            Err(format!("column {} of {name} is NOT NULL, but the SELECT has no such column", column.name)
                .into())
        }
        None => Ok(()),
    }
}

/// Whether a column of type `to` accepts some values of type `from`.
fn may_fit(from: ColumnType, to: ColumnType) -> bool {
    let is_number = |kind| matches!(kind, Type::Integer | Type::Float | Type::Decimal);
    let is_instant = |kind| matches!(kind, Type::Date | Type::Timestamp);
    match (from.element(), to.element(), from.scalar.kind(), to.scalar.kind()) {
        (Some(from), Some(to), ..) => may_fit(from, to),
        // A NULL has the type TEXT.
        (None, _, Type::Json | Type::Text, _) | (_, None, _, Type::Json) => true,
        (Some(_), None, ..) | (None, Some(_), ..) => false,
        (.., Type::Bytes, Type::Text) => to.scalar == Scalar::Uuid,
        (.., Type::Text) => to.scalar != Scalar::Uuid,
        (.., from, to) if is_number(from) => is_number(to) || is_instant(to) || to == Type::Boolean,
        (.., from, to) => from == to || (is_instant(from) && is_instant(to)),
    }
}
