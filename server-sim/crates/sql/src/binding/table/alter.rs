//! Binds `ALTER TABLE` to the table's new definition.

use super::definition::{bind, plan, with_definition};
use super::source_options::tail;
use crate::binding::scope::Binder;
use crate::logical::assignment::{Widening, widening};
use crate::logical::table::TablePlan;
use crate::syntax::columns::ColumnDefinition;
use crate::syntax::table::Alteration;
use crate::syntax::table_change::Target;
use crate::values::declared::{ColumnType, DeclaredColumn, Scalar};
use hstream_query::engine::{Action, Lineage, Schema, SchemaColumn, SqlError, TableChange, ZoneUse};
use hstreamdb_proto::sql_error::Fault;
use std::collections::BTreeMap;

impl Binder<'_> {
    /// `stored` is the current definition.
    pub(super) fn alter_table(
        &mut self,
        target: &Target,
        stored: &str,
        alterations: &[Alteration],
    ) -> Result<Action, SqlError> {
        let (old, mut defaults) = with_definition(stored, |table, source| {
            let default =
                |column: &ColumnDefinition| Some(source.text(&column.default.as_ref()?.tokens).to_owned());
            Ok((bind(table, source)?.0, Vec::from_iter(table.columns.columns.iter().map(default))))
        })?;
        if let Some(why) = obstacle(&old, alterations) {
            return Err(self.error(target.at, why));
        }
        let mut schema = Schema::clone(&old.schema);
        let mut renames = BTreeMap::new();
        let mut dropped: Vec<String> = Vec::new();
        let mut widened = Vec::new();
        for alteration in alterations {
            match alteration {
                Alteration::Add { column, if_not_exists: true }
                    if schema.position(&column.name, column.is_quoted).is_some() => {}
                Alteration::Add { column, .. } => {
                    if dropped.iter().any(|name| name.eq_ignore_ascii_case(&column.name)) {
                        return Err(self.error(column.at, "drop a column and add it again in two statements"));
                    }
                    schema.add(self.added_column(column)?).map_err(|why| self.error(column.at, why))?;
                    defaults.push(
                        column.default.as_ref().map(|value| self.source.text(&value.tokens).to_owned()),
                    );
                }
                Alteration::Drop { column, if_exists: true }
                    if schema.position(&column.name, column.is_quoted).is_none() => {}
                Alteration::Drop { column, .. } => {
                    let index = self.target_column(&target.name, &schema, column)?;
                    if schema.primary_key.contains(&schema.columns[index].name) {
                        return Err(self.error(column.at, "a column of the primary key cannot be dropped"));
                    }
                    defaults.remove(index);
                    dropped.push(schema.columns.remove(index).name);
                }
                Alteration::Rename(old, new) => {
                    let index = self.target_column(&target.name, &schema, old)?;
                    let column = SchemaColumn {
                        name: new.name.clone(),
                        is_quoted: new.is_quoted,
                        ..schema.columns[index].clone()
                    };
                    schema.add(column).map_err(|why| self.error(new.at, why))?;
                    let old = schema.columns.swap_remove(index).name;
                    schema
                        .primary_key
                        .iter_mut()
                        .filter(|name| **name == old)
                        .for_each(|name| name.clone_from(&new.name));
                    renames.insert(old, new.name.clone());
                }
                Alteration::FollowSource => {}
                Alteration::Type(name, tokens) => {
                    let index = self.target_column(&target.name, &schema, name)?;
                    let new = self.canonical_type(tokens)?;
                    let column = &mut schema.columns[index];
                    let effect = checked_widening(column, &new, schema.primary_key.contains(&column.name));
                    let effect = effect.map_err(|why| self.bind_error(tokens.start, why))?;
                    if column.data_type != new {
                        if ColumnType::parse(&new).is_ok_and(|new| new.scalar == Scalar::TimestampTz) {
                            self.note_zone(ZoneUse::LocalTime);
                        }
                        widened.push((column.name.clone(), effect == Widening::ConvertsValues));
                    }
                    column.data_type = new;
                }
            }
        }
        let mut lineage = Lineage::clone(&old.source.lineage);
        // Without the option, release 0.7 can still run the table.
        if !lineage.is_empty() || !renames.is_empty() {
            lineage.migrate(&old.schema, &schema, &renames);
        }
        let statement = with_definition(stored, |table, source| {
            let name = source.token(table.target.at);
            let columns = column_list(&schema, &defaults);
            let tail = tail(table, source, matches!(alterations, [Alteration::FollowSource]), &lineage);
            Ok(format!("CREATE TABLE {name} ({columns}) {tail}").trim_end().to_owned())
        })?;
        plan(&statement).map_err(|error| self.error(target.at, error.fault()))?;
        Ok(Action::AlterTable(TableChange {
            name: target.name.clone(),
            statement,
            previous: stored.to_owned(),
            dropped,
            widened,
        }))
    }

    /// Binds a new column, whose default is also the value in the existing rows.
    fn added_column(&mut self, written: &ColumnDefinition) -> Result<SchemaColumn, SqlError> {
        let column = self.schema_column(written)?;
        let declared = DeclaredColumn::try_from(&column).map_err(|why| self.error(written.at, why))?;
        if let Some(default) = &written.default {
            self.check_default_year(default, &declared)?;
        }
        let default =
            written.default.as_ref().map(|value| self.column_default(value, &declared)).transpose()?;
        let problem = match default {
            _ if written.primary_key.is_some() => "the primary key of a table cannot change",
            None if column.not_null => "a new NOT NULL column needs a DEFAULT for the existing rows",
            Some(default) if default.uses_now() => "the DEFAULT of a new column must be a constant",
            _ => return Ok(column),
        };
        Err(self.error(written.at, problem))
    }
}

/// The reason why a table does not take these actions.
fn obstacle(table: &TablePlan, alterations: &[Alteration]) -> Option<&'static str> {
    let needs_stream =
        alterations.iter().any(|one| matches!(one, Alteration::Rename(..) | Alteration::FollowSource));
    match alterations {
        _ if needs_stream && table.follows.is_none() => {
            Some("RENAME COLUMN and FOLLOW SOURCE are for a table with FROM")
        }
        [_, _, ..] if needs_stream => Some("RENAME COLUMN and FOLLOW SOURCE need a statement of their own"),
        [Alteration::FollowSource] => None,
        _ => table
            .source
            .is_followed
            .then_some("this table takes its columns from its source: alter the table in the database"),
    }
}

fn checked_widening(column: &SchemaColumn, new: &str, is_key: bool) -> Result<Widening, Fault> {
    let name = &column.name;
    let from = ColumnType::parse(&column.data_type)?;
    let to = ColumnType::parse(new)?;
    match widening(from, to) {
        // A date has another row id than its midnight.
        Some(Widening::ConvertsValues) if is_key && from.scalar == Scalar::Date => {
            Err(format!("column {name} is part of the primary key, so it must stay a DATE").into())
        }
        Some(effect) => Ok(effect),
        None => Err(format!(
            "the type of column {name} can only be widened, and {to} does not include {from}: add a column, and fill it with UPDATE"
        ).into()),
    }
}

fn column_list(schema: &Schema, defaults: &[Option<String>]) -> String {
    let columns = schema.columns.iter().zip(defaults).map(|(column, default)| match default {
        Some(default) => format!("{column} DEFAULT {default}"),
        None => column.to_string(),
    });
    let key = schema
        .primary_key
        .iter()
        .filter_map(|name| schema.columns.iter().find(|column| column.name == *name));
    let key: Vec<String> = key.map(SchemaColumn::spelling).collect();
    format!("{}, PRIMARY KEY ({})", columns.collect::<Vec<_>>().join(", "), key.join(", "))
}
