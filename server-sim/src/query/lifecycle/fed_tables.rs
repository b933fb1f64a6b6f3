//! Compares the columns and the key of a query's results with those of the tables that apply them.

use crate::auth::Principal;
use crate::query::definitions::definition::Definition;
use crate::query::running::manager::Queries;
use hstream_query::engine::SchemaColumn;
use hstreamdb_proto::sql_value::Type;
use hstreamdb_proto::sql_value::declared::ColumnType;
use std::sync::Arc;

/// Returns the kind of a type without its size, and its array levels.
fn kind_of(column: &SchemaColumn) -> Option<(Type, u8)> {
    ColumnType::parse(&column.data_type).ok().map(|parsed| (parsed.scalar.kind(), parsed.levels))
}

/// Whether a column takes values of a kind, unless they are too large.
fn takes((column, levels): (Type, u8), (value, value_levels): (Type, u8)) -> bool {
    match (column, value) {
        (Type::Json, _) => levels <= value_levels,
        _ if levels != value_levels => false,
        (Type::Float | Type::Decimal, Type::Integer | Type::Float | Type::Decimal)
        | (Type::Timestamp, Type::Date) => true,
        (Type::Text, _) => !matches!(value, Type::Json | Type::Bytes),
        _ => column == value,
    }
}

/// Explains why a table's column cannot follow its field from `old` to `new`.
fn misfit(column: &SchemaColumn, old: &SchemaColumn, new: Option<&SchemaColumn>) -> Option<String> {
    let name = &column.name;
    let Some(new) = new else {
        return Some(format!("the new results lack its column {name}"));
    };
    let kind = kind_of(new).filter(|kind| Some(*kind) != kind_of(old))?;
    (!takes(kind_of(column)?, kind))
        .then(|| format!("the new type {} does not fit its column {name}", new.data_type))
}

impl Queries {
    /// Lists the tables that apply the results of a query.
    fn fed_tables(&self, query: &Definition) -> Vec<Arc<Definition>> {
        let catalog = self.context.catalog.read();
        let readers = catalog.readers_of(query.result.stream);
        readers.filter(|one| !query.is_view && one.is_table && !one.is_deleted()).cloned().collect()
    }

    /// Lists the tables that would lose values through the replacement of a query, each with a cause.
    pub(super) fn misfit_tables(
        &self,
        before: &Definition,
        after: &Definition,
    ) -> Vec<(Arc<Definition>, String)> {
        // The definition is not final yet, so it must not cache its columns.
        let after = after.clone();
        let misfits = self.fed_tables(before).into_iter().filter_map(|table| {
            let (old, new) = (self.schema_of(before).ok()??, self.schema_of(&after).ok()??);
            let schema = self.schema_of(&table).ok()??;
            let cause = schema.columns.iter().find_map(|one| misfit(one, old.clash(one)?, new.clash(one)))?;
            Some((table, cause))
        });
        misfits.collect()
    }

    /// Returns a warning for each of the [`Queries::misfit_tables`].
    pub(super) fn misfit_warnings(
        &self,
        caller: &Principal,
        before: &Definition,
        after: &Definition,
    ) -> Vec<String> {
        let warning = |(table, cause): (Arc<Definition>, String)| match table.check_see_columns(caller) {
            Ok(()) => format!(
                "{} loses values or rows, because {cause}; restore that column in the results, or change the table \
                 and refresh the query",
                table.reader_id()
            ),
            Err(_) => "the new results do not fit a table that this token cannot list".to_owned(),
        };
        self.misfit_tables(before, after).into_iter().map(warning).collect()
    }

    /// Returns the warning for a table or a query, if an update of a result can change its primary key in the table.
    /// It names only the stream and its fields, because the caller may not see the other of the two.
    pub(super) fn changing_key(&self, new: &Definition) -> Option<String> {
        if !new.is_table {
            return self.fed_tables(new).iter().find_map(|table| self.key_warning(new, table));
        }
        let writers = self.context.catalog.read().writers_of(new).to_vec();
        writers.iter().find_map(|query| self.key_warning(query, new))
    }

    fn key_warning(&self, query: &Definition, table: &Definition) -> Option<String> {
        let (select, context) = self.stored(query).ok()?;
        let info = self.context.table_info(&table.sql)?;
        let changes = self.context.engine().withdrawal(&select, &context)?;
        // Such a table applies no deletions at all.
        if table.own_stream().is_none() && info.change_column.as_ref() != Some(&changes.column) {
            return None;
        }
        let stable = if changes.change_key.is_empty() { &changes.result_key } else { &changes.change_key };
        let results = self.schema_of(query).ok()??;
        let key = info.schema.columns.iter().filter(|one| info.schema.primary_key.contains(&one.name));
        let key = Vec::from_iter(key.filter_map(|one| Some(results.clash(one)?.name.clone())));
        let column = key.iter().find(|name| !stable.contains(name))?;
        let names = Vec::from_iter(key.iter().map(|name| format!("'{}'", name.replace('\'', "''"))));
        Some(format!(
            "if {column} changes in a result, a table with {column} in its primary key also keeps the previous row; \
             to delete that row, give the query that writes to {} the option CHANGE_KEY = [{}]",
            query.result.name,
            names.join(", ")
        ))
    }
}
