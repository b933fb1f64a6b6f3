//! Binds a whole query: the queries of `WITH`, subqueries and `UNION`, each to a block.

use super::items::{number_repeats, without_repeats};
use super::purpose::Purpose;
use super::scope::Binder;
use super::visible::{Named, Resolved};
use crate::logical::query::{Block, Blocks, Rows};
use crate::logical::select::Item;
use crate::syntax::ast::{self, Emit, Located};
use crate::values::record;
use hstream_query::engine::{Options, SqlError};

/// Maximum number of streams and views that a query names.
pub(crate) const MAX_SOURCES: usize = 16;
/// Maximum number of subqueries in a statement.
const MAX_SUBQUERIES: usize = 64;

impl Binder<'_> {
    pub(super) fn query(
        &mut self,
        select: &ast::Select,
        purpose: Purpose,
    ) -> Result<(Blocks, Options), SqlError> {
        let (root, options) = self.block(select, purpose, true)?;
        let (subqueries, change_column) = (std::mem::take(&mut self.subqueries), self.change_column.take());
        let (newest_function, plan_version) = (self.newest_function.get(), self.plan_version.clone());
        Ok((Blocks { subqueries, root, change_column, newest_function, plan_version }, options))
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
                return Err(self.bind_error(table.at, &format!("WITH defines {name} twice")));
            }
            let resolved = self.resolve(table, purpose)?;
            self.count_uses(&resolved.0, -1);
            self.named.push(Named { name, resolved });
        }
        self.from(select, purpose)?;
        self.named.truncate(outer);
        self.select(select, purpose, is_root)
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
        match &table.rows {
            ast::Rows::Named(_) if !table.columns.is_empty() => {
                Err(self.error(table.at, "a column list is supported only for a subquery, VALUES or UNNEST"))
            }
            ast::Rows::Named(name) => self.named_table(table.at, name),
            ast::Rows::Selects(selects) => self.subquery_table(selects, &table.columns, purpose),
            ast::Rows::Values(rows) => self.values(table, rows),
            ast::Rows::Unnest { has_ordinal, .. } => {
                let defaults = [table.alias.as_deref().unwrap_or("unnest"), "ordinality"].map(str::to_owned);
                let columns =
                    self.renamed(table.at, &defaults[..1 + usize::from(*has_ordinal)], &table.columns)?;
                Ok((Rows::Values(Vec::new()), Some(columns)))
            }
        }
    }

    fn named_table(&mut self, at: usize, name: &str) -> Result<Resolved, SqlError> {
        if let Some(Named { resolved: (rows, columns), .. }) =
            self.named.iter().rfind(|known| known.name == name)
        {
            let (rows, columns) = (rows.clone(), columns.clone());
            self.count_uses(&rows, 1);
            return Ok((rows, columns));
        }
        let index = self.sources.iter().position(|known| known == name).unwrap_or(self.sources.len());
        if index == MAX_SOURCES {
            return Err(self.error(at, &format!("a query reads at most {MAX_SOURCES} streams and views")));
        } else if index == self.sources.len() {
            self.sources.push(name.to_owned());
        }
        Ok((Rows::Source(index), self.source_columns.get(index).cloned().flatten()))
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
                number_repeats(items);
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
            let message = format!("the members of a UNION have {} and {} columns", first.len(), other.len());
            return Err(self.bind_error(select.tokens.start, &message));
        }
        let columns = self.renamed(at, first, names)?;
        for block in &blocks {
            let names = self.subqueries[*block].select.items.iter_mut().filter_map(|item| match item {
                Item::Field(name, _) => Some(name),
                Item::All | Item::Key(_) => None,
            });
            names.zip(&columns).for_each(|(name, new)| name.clone_from(new));
        }
        Ok((Rows::Blocks(blocks), Some(columns)))
    }

    fn subquery(&mut self, select: &ast::Select, purpose: Purpose) -> Result<usize, SqlError> {
        let purpose = if purpose == Purpose::Read { purpose } else { Purpose::Stream };
        if let Some((at, Emit::Changes)) = select.emit {
            return Err(self.error(at, "EMIT CHANGES belongs at the end of the statement"));
        }
        if let (Some(limit), Purpose::Stream) = (&select.limit, purpose) {
            let message =
                "LIMIT is not supported in a continuous subquery: filter by ROW_NUMBER() OVER (ORDER BY …)";
            return Err(self.error(limit.tokens.start, message));
        }
        let (block, options) = self.block(select, purpose, false)?;
        if options != Options::default() || self.change_column.is_some() {
            let at = select.options.first().map_or(self.at, |setting| setting.at);
            return Err(
                self.error(at, "a subquery takes only options about time: move the others to the end")
            );
        }
        if self.subqueries.len() == MAX_SUBQUERIES {
            return Err(self.error(
                select.tokens.start,
                &format!("a statement has at most {MAX_SUBQUERIES} subqueries"),
            ));
        }
        self.subqueries.push(block);
        Ok(self.subqueries.len() - 1)
    }

    /// Replaces the leading column names with those of an alias.
    fn renamed(&self, at: usize, columns: &[String], names: &[String]) -> Result<Vec<String>, SqlError> {
        let Some(rest) = columns.get(names.len()..) else {
            let message = format!("there are {} column names for {} columns", names.len(), columns.len());
            return Err(self.bind_error(at, &message));
        };
        let columns = [names, rest].concat();
        match names.iter().find(|name| columns.iter().filter(|other| other == name).count() > 1) {
            Some(name) => Err(self.bind_error(at, &format!("two columns are called {name}"))),
            None => Ok(columns),
        }
    }

    fn values(&mut self, table: &ast::Table, rows: &[(usize, Vec<Located>)]) -> Result<Resolved, SqlError> {
        let count = rows.first().map_or(0, |(_, values)| values.len());
        let defaults: Vec<String> = (1..=count).map(|number| format!("column{number}")).collect();
        let columns = self.renamed(table.at, &defaults, &table.columns)?;
        let records = rows.iter().map(|(at, values)| {
            if values.len() != count {
                return Err(self.error(
                    *at,
                    &format!("this row has {} values, and the first has {count}", values.len()),
                ));
            }
            let fields =
                columns.iter().zip(values).map(|(name, value)| Ok((name.clone(), self.evaluated(value)?)));
            let fields = fields.collect::<Result<Vec<_>, SqlError>>()?;
            record::of_members("", &fields)
                .map(|row| row.record)
                .map_err(|error| self.error(*at, &error.to_string()))
        });
        Ok((Rows::Values(records.collect::<Result<_, _>>()?), Some(columns)))
    }
}
