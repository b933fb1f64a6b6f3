//! Binds a whole query: the queries of `WITH`, subqueries and `UNION`, each to a block.

use super::bound::Bound;
use super::coercion::common_types;
use super::items::{number_repeats, without_repeats};
use super::purpose::Purpose;
use super::scope::Binder;
use super::tuple_functions::{TUPLE_COLUMNS, gives_tuples};
use super::visible::{Known, Named, Resolved};
use crate::expressions::Expression;
use crate::logical::query::{Block, Blocks, Rows, names};
use crate::logical::select::Item;
use crate::syntax::ast::{self, Emit, Located};
use crate::values::declared::ColumnType;
use crate::values::{Value, record};
use hstream_query::engine::{Options, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use std::collections::HashSet;

/// Maximum number of streams and views that a continuous query names. It is part of the stored format.
pub(crate) const MAX_SOURCES: usize = 16;
/// Maximum number of subqueries in a continuous query.
const MAX_SUBQUERIES: usize = 64;

/// The limit for this kind of query. One that runs once stores no state, and may be four times as large.
fn limit_for(purpose: Purpose, continuous: usize) -> usize {
    if purpose == Purpose::Read { 4 * continuous } else { continuous }
}

impl Binder<'_> {
    pub(super) fn query(
        &mut self,
        select: &ast::Select,
        purpose: Purpose,
    ) -> Result<(Blocks, Options), SqlError> {
        self.choose_rules(select);
        let (mut root, options) = self.block(select, purpose, true)?;
        self.name_results(&mut root)?;
        let change_key = self.take_change_key(&root)?;
        let (subqueries, root) = self.without_placeholders(root, purpose)?;
        let change_column = self.change_column.take();
        let newest_function = self.newest_function.get();
        let features = self.features.clone();
        let surprises = self.surprises.take();
        let table = None;
        let blocks = Blocks {
            subqueries,
            root,
            change_column,
            change_key,
            newest_function,
            features,
            surprises,
            table,
        };
        self.note_result(&blocks);
        Ok((blocks, options))
    }

    fn block(
        &mut self,
        select: &ast::Select,
        purpose: Purpose,
        is_root: bool,
    ) -> Result<(Block, Options), SqlError> {
        let outer = self.named.len();
        for table in &select.with {
            let name = table.alias.clone().unwrap_or_default();
            if self.named[outer..].iter().any(|known| known.name == name) {
                return Err(self.bind_error(
                    table.at,
                    SqlState::DuplicateAlias.fault(format!("WITH defines {name} twice")),
                ));
            }
            let resolved = self.resolve(table, purpose)?;
            self.count_uses(&resolved.0, -1);
            self.named.push(Named { name, resolved });
        }
        self.from(select, purpose)?;
        self.named.truncate(outer);
        let (block, options) = self.select(select, purpose, is_root)?;
        self.check_aggregates(select.tokens.start, &block)?;
        self.check_set_functions(select.tokens.start, &block)?;
        self.check_selected_series(select.tokens.start, &block)?;
        Ok((self.expand_sets(select, block, purpose)?, options))
    }

    fn count_uses(&mut self, rows: &Rows, uses: isize) {
        if let Rows::Blocks(blocks) = rows {
            for block in blocks {
                let block = &mut self.subqueries[*block];
                block.uses = block.uses.saturating_add_signed(uses);
            }
        }
    }

    /// Binds what a table reads. The array of an `UNNEST` is left to the scope of its `SELECT`.
    pub(super) fn resolve(&mut self, table: &ast::Table, purpose: Purpose) -> Result<Resolved, SqlError> {
        if let Some(resolved) = self.catalog_table(table, purpose)? {
            return Ok(resolved);
        }
        match &table.rows {
            ast::Rows::Named(name) if table.has_schema => self.source_table(table.at, name, purpose),
            ast::Rows::Named(name) => self.named_table(table.at, name, purpose),
            ast::Rows::Selects(selects) => self.subquery_table(selects, &table.columns, purpose),
            ast::Rows::Values(rows) => self.values(table, rows),
            // These columns get their names once the call is bound.
            ast::Rows::Unnest { has_ordinal, array, is_call: true, .. } if gives_tuples(&array.expr) => {
                let columns = TUPLE_COLUMNS.map(str::to_owned)[..=usize::from(*has_ordinal)].to_vec();
                Ok((Rows::Values(Vec::new(), Vec::new()), Some(columns)))
            }
            ast::Rows::Unnest { has_ordinal, is_series, .. } => {
                let function = if *is_series { "generate_series" } else { "unnest" };
                let defaults = [table.alias.as_deref().unwrap_or(function), "ordinality"].map(str::to_owned);
                let columns =
                    self.renamed(table.at, &defaults[..1 + usize::from(*has_ordinal)], &table.columns)?;
                Ok((Rows::Values(Vec::new(), Vec::new()), Some(columns)))
            }
        }
    }

    fn named_table(&mut self, at: usize, name: &str, purpose: Purpose) -> Result<Resolved, SqlError> {
        let in_any_case =
            || self.named.iter().rfind(|known| self.is_postgres && known.name.eq_ignore_ascii_case(name));
        if let Some(Named { resolved: (rows, columns), .. }) =
            self.named.iter().rfind(|known| known.name == name).or_else(in_any_case)
        {
            let rows = rows.clone();
            let columns = columns.clone();
            self.count_uses(&rows, 1);
            return Ok((rows, columns));
        }
        self.source_table(at, name, purpose)
    }

    fn source_table(&mut self, at: usize, name: &str, purpose: Purpose) -> Result<Resolved, SqlError> {
        let index = self.sources.iter().position(|known| known == name).unwrap_or(self.sources.len());
        let max = limit_for(purpose, MAX_SOURCES);
        if index == max {
            return Err(self.error(at, format!("a query reads at most {max} streams and views")));
        } else if index == self.sources.len() {
            self.sources.push(name.to_owned());
        }
        Ok((Rows::Source(index), self.source_names(index)))
    }

    /// Binds a subquery, or the members of a `UNION`, whose columns correspond by position.
    pub(super) fn subquery_table(
        &mut self,
        selects: &[ast::Select],
        names: &[String],
        purpose: Purpose,
    ) -> Result<Resolved, SqlError> {
        let blocks =
            selects.iter().map(|select| self.subquery(select, purpose)).collect::<Result<Vec<_>, _>>()?;
        for block in &blocks {
            let items = &mut self.subqueries[*block].select.items;
            if (blocks.len() > 1 || !names.is_empty()) && !items.contains(&Item::All) {
                number_repeats(items.iter_mut());
            }
            if let Some(result) = self.results.get_mut(block) {
                let names = crate::logical::query::names(items);
                let mut seen = HashSet::new();
                let columns = std::mem::take(result).into_iter().zip(names);
                result
                    .extend(columns.filter(|(_, name)| seen.insert(name.clone())).map(|(column, _)| column));
            }
            *items = without_repeats(std::mem::take(items));
        }
        let columns: Option<Vec<_>> = blocks.iter().map(|block| self.subqueries[*block].columns()).collect();
        let at = selects.first().map_or(self.at, |select| select.tokens.start);
        let Some((first, all)) = columns.as_ref().and_then(|all| Some((all.first()?, all))) else {
            let has_all = |block: &usize| self.subqueries[*block].columns().is_none();
            return match names.is_empty() && blocks.iter().all(has_all) {
                true => Ok((Rows::Blocks(blocks), None)),
                false => {
                    Err(self
                        .bind_error(at, "the columns of a stream have no positions: list them instead of *"))
                }
            };
        };
        if let Some((select, other)) = selects.iter().zip(all).find(|(_, other)| other.len() != first.len()) {
            let message = format!(
                "the members of a UNION, INTERSECT or EXCEPT have {} and {} columns",
                first.len(),
                other.len()
            );
            return Err(self.bind_error(select.tokens.start, message));
        }
        let columns = self.renamed(at, first, names)?;
        for block in &blocks {
            let names = self.subqueries[*block].select.items.iter_mut().filter_map(|item| match item {
                Item::Field(name, _) => Some(name),
                Item::All | Item::Key(_) => None,
            });
            names.zip(&columns).for_each(|(name, new)| name.clone_from(new));
        }
        if blocks.len() > 1 {
            (0..columns.len()).try_for_each(|column| self.unify_column(at, &blocks, column))?;
        }
        Ok((Rows::Blocks(blocks), Some(columns)))
    }

    /// Gives a column of a `UNION` one type in all members if it is declared in all of them, and otherwise no known
    /// type.
    fn unify_column(&mut self, at: usize, members: &[usize], column: usize) -> Result<(), SqlError> {
        let value = |member: &usize| {
            let known = self.results.get(member)?.get(column).filter(|known| known.is_declared)?;
            let mut values = self.subqueries[*member].select.items.iter().filter_map(|item| match item {
                Item::Field(_, expression) => Some(expression),
                Item::All | Item::Key(_) => None,
            });
            Some(Bound { expression: values.nth(column)?.clone(), types: known.types })
        };
        let mut common = None;
        if let Some(values) = members.iter().map(value).collect::<Option<Vec<_>>>() {
            let values = self.unified(at, values)?;
            let typed = values.iter().filter(|value| value.expression != Expression::Constant(Value::Null));
            common = Some(common_types(typed.map(|value| value.types)));
            for (member, value) in members.iter().zip(values) {
                let items = self.subqueries[*member].select.items.iter_mut();
                if let Some(Item::Field(_, expression)) =
                    items.filter(|item| matches!(item, Item::Field(..))).nth(column)
                {
                    *expression = value.expression;
                }
            }
        }
        if let Some(known) = members.first().and_then(|first| self.results.get_mut(first)?.get_mut(column)) {
            (known.types, known.is_declared) = (common.unwrap_or(known.types), common.is_some());
        }
        Ok(())
    }

    fn subquery(&mut self, select: &ast::Select, purpose: Purpose) -> Result<usize, SqlError> {
        let purpose = if purpose == Purpose::Read { purpose } else { Purpose::Stream };
        if let Some((at, Emit::Changes)) = select.emit {
            return Err(self.error(at, "EMIT CHANGES belongs at the end of the statement"));
        }
        let (block, options) = self.block(select, purpose, false)?;
        if options != Options::default() || self.change_column.is_some() {
            let at = select.options.first().map_or(self.at, |setting| setting.at);
            return Err(
                self.error(at, "a subquery takes only options about time: move the others to the end")
            );
        }
        let max = limit_for(purpose, MAX_SUBQUERIES);
        if self.subqueries.len() >= max {
            return Err(self.error(select.tokens.start, format!("a statement has at most {max} subqueries")));
        }
        // A windowed query may have added the bounds of its windows.
        let added = names(&block.select.items).into_iter().skip(self.result.len());
        let added: Vec<Known> =
            added.map(|name| Known::new(&name, self.result_types(&name), self.is_postgres)).collect();
        self.results.insert(self.subqueries.len(), [std::mem::take(&mut self.result), added].concat());
        self.subqueries.push(block);
        Ok(self.subqueries.len() - 1)
    }

    /// Replaces the leading column names with those of an alias.
    pub(super) fn renamed(
        &self,
        at: usize,
        columns: &[String],
        names: &[String],
    ) -> Result<Vec<String>, SqlError> {
        let Some(rest) = columns.get(names.len()..) else {
            let message = format!("there are {} column names for {} columns", names.len(), columns.len());
            return Err(self.bind_error(at, message));
        };
        let columns = [names, rest].concat();
        match names.iter().find(|name| columns.iter().filter(|other| other == name).count() > 1) {
            Some(name) => Err(self
                .bind_error(at, SqlState::DuplicateColumn.fault(format!("two columns are called {name}")))),
            None => Ok(columns),
        }
    }

    fn values(&mut self, table: &ast::Table, rows: &[(usize, Vec<Located>)]) -> Result<Resolved, SqlError> {
        let count = rows.first().map_or(0, |(_, values)| values.len());
        let defaults: Vec<String> = (1..=count).map(|number| format!("column{number}")).collect();
        let columns = self.renamed(table.at, &defaults, &table.columns)?;
        let mut cells = vec![Vec::new(); count];
        for (at, values) in rows {
            if values.len() != count {
                let message = format!("this row has {} values, and the first has {count}", values.len());
                return Err(self.error(*at, message));
            }
            for (column, value) in cells.iter_mut().zip(values) {
                column.push(self.evaluated_with_type(value)?);
            }
        }
        let mut types = Vec::new();
        for column in cells.iter_mut().filter(|_| self.is_postgres) {
            let bounds = column.iter().map(|(value, declared)| {
                let bound = Bound::constant(value.clone());
                Bound { types: declared.map_or(bound.types, ColumnType::types), ..bound }
            });
            let unified = self.unified(table.at, bounds.collect())?;
            let common = common_types(unified.iter().map(|bound| bound.types));
            for (_, values) in rows {
                self.expect(&values[types.len()].expr, || ColumnType::of_types(common).map(Into::into));
            }
            types.push(common);
            for ((cell, _), Bound { expression, .. }) in column.iter_mut().zip(unified) {
                *cell = expression.evaluate(&[]).map_err(|why| self.bind_error(table.at, why))?.into_owned();
            }
        }
        let records = rows.iter().enumerate().map(|(row, (at, _))| {
            let fields: Vec<_> = columns
                .iter()
                .zip(&cells)
                .map(|(name, column)| (name.clone(), column[row].0.borrowed()))
                .collect();
            record::of_fields("", &fields)
                .map(|row| row.record)
                .map_err(|error| self.error(*at, error.to_string()))
        });
        Ok((Rows::Values(records.collect::<Result<_, _>>()?, types), Some(columns)))
    }
}
