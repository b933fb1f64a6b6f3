//! Derives the columns of a table from the declaration of a capture source, and follows its migrations.

use super::definition::{bind, with_definition};
use super::source_options::{FOLLOW_SOURCE, is_managed, setting_text, tail};
use crate::binding::scope::Binder;
use crate::logical::table::TablePlan;
use crate::syntax::ast::Setting;
use crate::values::Type;
use crate::values::decimal::MAX_DIGITS;
use crate::values::declared::{ColumnType, Scalar};
use hstream_query::engine::{
    Action, Cause, Lineage, Schema, SchemaColumn, SchemaKind, SourceTables, SqlError, TableSchema,
    quoted_name,
};
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// The member of a JSON Schema that has the database's own description.
const SOURCE: &str = "hstream_source";

impl Binder<'_> {
    /// Binds `CREATE TABLE` without columns, or `CREATE TABLES`. The statement of each table checks the table options.
    pub(super) fn source_tables(
        &mut self,
        mut tables: SourceTables,
        settings: &[Setting],
    ) -> Result<Action, SqlError> {
        let mut options = Vec::new();
        for setting in settings {
            match &mut tables {
                SourceTables::All { prefix, .. } if setting.name.eq_ignore_ascii_case("PREFIX") => {
                    *prefix = self.word(setting, "a string")?;
                }
                _ if is_managed(setting) => {
                    return Err(self.error(
                        setting.at,
                        "a table without a column list always follows its source: omit this option",
                    ));
                }
                _ => options.push(setting_text(setting, self.source)),
            }
        }
        options.push(format!("{FOLLOW_SOURCE} = TRUE"));
        Ok(Action::CreateTables(tables, options))
    }
}

/// The name and the JSON Schema of each column, in the order of the source's table.
fn columns(source: &TableSchema) -> Vec<(&String, &Json)> {
    let mut columns = Vec::from_iter(source.columns());
    columns.sort_by_key(|(_, column)| column["hstream_position"].as_u64());
    columns
}

/// The widest type for the form that a column's values have in records. An array is JSON, because its dimensions can
/// vary.
fn type_of_values(column: &Json) -> Scalar {
    let has = |kind: &str| {
        column["type"] == kind
            || column["type"].as_array().is_some_and(|all| all.iter().any(|one| one == kind))
    };
    let named = column["hstream_type"].as_str().and_then(|name| ColumnType::parse(name).ok());
    match (named.map(|named| named.scalar), column["format"].as_str()) {
        // The source may allow more digits before the point.
        (Some(Scalar::Decimal { precision, .. }), _) if u32::from(precision) == MAX_DIGITS => Scalar::Numeric,
        (Some(named), _) => named,
        (None, Some("date")) => Scalar::Date,
        (None, Some("time")) => Scalar::Time,
        (None, Some("date-time")) if column["airbyte_type"] == "timestamp_without_timezone" => {
            Scalar::Timestamp
        }
        (None, Some("date-time")) => Scalar::TimestampTz,
        _ if has("boolean") => Scalar::Boolean,
        _ if has("integer") => Scalar::BigInt,
        _ if has("number") => Scalar::Numeric,
        _ if has("string") => Scalar::Text,
        _ => Scalar::Json,
    }
}

fn column_type(column: &Json, is_key: bool) -> ColumnType {
    let widest = type_of_values(column);
    let name = column[SOURCE]["base_type"].as_str().or(column[SOURCE]["type"].as_str()).unwrap_or_default();
    let own =
        ColumnType::parse(name).ok().filter(|own| own.levels == 0 && own.scalar.kind() == widest.kind());
    match (widest.kind(), own) {
        (Type::Interval, _) if is_key => Scalar::Text.into(),
        (_, Some(ColumnType { scalar: Scalar::Char(_), .. })) if !name.contains('(') => widest.into(),
        (Type::Integer | Type::Float | Type::Text, Some(own)) => own,
        _ => widest.into(),
    }
}

/// Returns the columns for a source's table. Only the key is `NOT NULL`, because earlier records can lack any other
/// column.
pub(crate) fn source_schema(source: &TableSchema) -> Result<Schema, SqlError> {
    let mut schema = Schema { kind: SchemaKind::Table, columns: Vec::new(), primary_key: source.key.clone() };
    let columns = columns(source);
    for (name, declared) in &columns {
        let not_null = source.key.contains(name);
        let data_type = column_type(declared, not_null);
        if not_null && data_type.scalar == Scalar::Json {
            return Err(Cause::Plan
                .error(format!("column {name} is JSON or an array, which a primary key cannot have")));
        }
        let mut column = SchemaColumn::of_field(name, &data_type.to_string());
        column.is_quoted |=
            columns.iter().any(|(other, _)| other != name && other.eq_ignore_ascii_case(name));
        schema.add(SchemaColumn { not_null, ..column }).map_err(|why| Cause::Plan.error(why))?;
    }
    if source.key.is_empty() || source.key.iter().any(|name| schema.position(name, true).is_none()) {
        return Err(Cause::Plan.error("the source does not declare the columns of a primary key"));
    }
    Ok(schema)
}

/// The earlier name of each column by its later name, as far as the source identifies its columns.
fn earlier_names<'s>(before: &'s TableSchema, after: &'s TableSchema) -> BTreeMap<&'s String, &'s String> {
    let [old_table, new_table] = [before, after].map(|source| &source.json_schema[SOURCE]["table_id"]);
    let ids = |source| {
        columns(source).into_iter().filter_map(|(name, column)| Some((column[SOURCE]["id"].as_i64()?, name)))
    };
    let known = BTreeMap::from_iter(ids(before).filter(|_| old_table == new_table));
    ids(after).filter_map(|(id, name)| Some((name, *known.get(&id)?))).collect()
}

/// Enters the source's own account of the migrations, which includes those that the table has not seen.
fn add_histories(lineage: &mut Lineage, source: &TableSchema) {
    for column in source.histories() {
        let formers =
            column.former_names.iter().filter(|former| source.columns().all(|(name, _)| name != *former));
        lineage.former_names.extend(formers.map(|former| ((*former).to_owned(), column.name.to_owned())));
        lineage.fills.extend(column.fill.map(|fill| (column.name.to_owned(), fill.to_owned())));
    }
}

/// Returns the fills that still fit. The source forgets them at a snapshot, which must not change the definition.
fn kept_fills(
    old: &TablePlan,
    new: &Schema,
    earlier: &BTreeMap<&String, &String>,
) -> BTreeMap<String, String> {
    let kept = new.columns.iter().filter_map(|column| {
        let name = *earlier.get(&column.name)?;
        let fill = old.source.lineage.fills.get(name)?;
        let index = old.schema.position(name, true)?;
        (old.columns[index].default.is_some() && old.schema.columns[index].data_type == column.data_type)
            .then(|| (column.name.clone(), fill.clone()))
    });
    kept.collect()
}

/// Returns the definition of a table with the columns of `after`. `before` is the declaration that it has followed so
/// far.
pub(crate) fn migrated(
    stored: &str,
    before: Option<&TableSchema>,
    after: &TableSchema,
) -> Result<String, SqlError> {
    let new = source_schema(after)?;
    let earlier = before.map(|before| earlier_names(before, after)).unwrap_or_default();
    with_definition(stored, |table, source| {
        let plan = bind(table, source)?.0;
        let has = |schema: &Schema, name: &str| schema.columns.iter().any(|column| column.name == name);
        let renames =
            new.columns.iter().filter(|column| !has(&plan.schema, &column.name)).filter_map(|column| {
                let name = earlier.get(&column.name).copied().unwrap_or(&column.name);
                // A declared column can differ in case.
                let old = plan.columns.iter().find(|old| old.declared.accepts_name(name.as_bytes()))?;
                (!has(&new, &old.declared.name)).then(|| (old.declared.name.clone(), column.name.clone()))
            });
        let mut lineage = Lineage::clone(&plan.source.lineage);
        lineage.migrate(&plan.schema, &new, &renames.collect());
        lineage.fills = kept_fills(&plan, &new, &earlier);
        add_histories(&mut lineage, after);
        let name = quoted_name(&plan.name);
        Ok(format!("CREATE TABLE {name} {} {}", new.column_list(), tail(table, source, true, &lineage)))
    })
}
