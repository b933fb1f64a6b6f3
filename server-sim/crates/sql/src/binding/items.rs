//! Binds the select list, and names its columns.

use super::bound::Bound;
use super::grouping::Selected;
use super::scope::Binder;
use super::session_json::refuse_null;
use super::visible::{Known, Using};
use crate::expressions::Expression;
use crate::expressions::typing::Types;
use crate::logical::select::{Item, Select};
use crate::syntax::Source;
use crate::syntax::ast::{self, Located};
use crate::values::record::Column;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{AccessExpr, Expr, Ident};
use std::collections::{HashMap, HashSet};

impl Binder<'_> {
    pub(super) fn items(&mut self, select: &ast::Select) -> Result<Vec<Selected>, SqlError> {
        let mut items: Vec<Selected> = Vec::new();
        for item in &select.items {
            let selected = match item {
                ast::Item::All { at, .. } if select.from.is_none() => {
                    return Err(self.error(*at, "* needs a FROM clause"));
                }
                ast::Item::All { at, qualifier } => {
                    for selected in self.star(*at, qualifier.as_deref(), select, &items)? {
                        self.add_item(&mut items, selected)?;
                    }
                    continue;
                }
                ast::Item::Key(value) => self.selected(value, Item::Key)?,
                ast::Item::Named { value, alias } => {
                    self.note_selected(&value.expr);
                    let label =
                        self.rules.session.column_labels.then(|| self.label(select, value, alias.as_deref()));
                    let name = column_name(value, alias.as_deref().or(label.as_deref()), self.source);
                    let mut selected = self.selected(value, |expression| Item::Field(name, expression))?;
                    self.note_selected_null(&selected.item);
                    selected.label = label;
                    if alias.is_none() {
                        self.respell(&mut selected.item);
                        if let (Item::Field(name, _), Some(label)) = (&selected.item, &mut selected.label) {
                            let inherited = self.inherited_label(name);
                            // A column that is selected in lower case is returned so.
                            if *label != inherited.to_ascii_lowercase() {
                                *label = inherited;
                            }
                        }
                        self.qualify_repeat(&items, &mut selected.item);
                    }
                    selected
                }
            };
            self.add_item(&mut items, selected)?;
        }
        if let Some(value) = &select.partition_by {
            let key = self.selected(value, Item::Key)?;
            self.add_item(&mut items, key)?;
        }
        if self.is_postgres {
            number_repeats(items.iter_mut().map(|selected| &mut selected.item));
        }
        self.result.clear();
        for Selected { item, types, label, .. } in &items {
            let Item::Field(name, expression) = item else { continue };
            self.result.push(Known {
                label: label.clone(),
                ..Known::new(name, *types, self.is_declared(expression))
            });
            if self.is_postgres {
                self.scope
                    .selected
                    .insert(name.clone(), Bound { expression: expression.clone(), types: *types });
            }
        }
        Ok(items)
    }

    /// Gives an item that copies a declared column the declared spelling.
    fn respell(&self, item: &mut Item) {
        let Item::Field(name, expression) = item else { return };
        let spelling = expression.columns().first().and_then(|column| self.scope.declared.get(column));
        if let Some(spelling) = spelling.filter(|spelling| spelling.eq_ignore_ascii_case(name)) {
            name.clone_from(spelling);
        }
    }

    /// Binds `*` or `table.*`. It stands for the known columns, and stays one item for the tables with unknown ones.
    fn star(
        &mut self,
        at: usize,
        qualifier: Option<&str>,
        select: &ast::Select,
        earlier: &[Selected],
    ) -> Result<Vec<Selected>, SqlError> {
        qualifier.iter().try_for_each(|name| self.is_qualifier(name, at, false).map(drop))?;
        let mut tables: Vec<usize> = match qualifier {
            Some(qualifier) => self.scope.table_named(qualifier).into_iter().collect(),
            None => {
                (0..self.scope.tables.len()).filter(|table| self.scope.tables[*table].is_listed).collect()
            }
        };
        // Beside a stream, only declared columns are listed, because they need their conversion.
        let has_stream = tables.iter().any(|table| self.scope.tables[*table].table.columns.is_none());
        if has_stream {
            let open: Vec<usize> =
                tables.extract_if(.., |table| !self.scope.tables[*table].is_declared).collect();
            self.scope.starred.extend(open);
        }
        // An item with an alias replaces the column of that name.
        let is_replaced = |name: &str| {
            select
                .items
                .iter()
                .any(|item| matches!(item, ast::Item::Named { alias: Some(alias), .. } if alias == name))
        };
        let all = has_stream.then(|| Selected {
            item: Item::All,
            types: Types::ANY,
            tokens: at..at + 1,
            label: None,
        });
        let mut items: Vec<Selected> = all.into_iter().collect();
        for (_, name, Bound { mut expression, types }) in
            self.starred_columns(at, &tables, qualifier.is_none())?
        {
            if self.parameters.is_written {
                refuse_null(&mut expression);
            }
            if (self.rules.session.column_labels && self.is_postgres) || !is_replaced(&name) {
                let label = self.rules.session.column_labels.then(|| self.inherited_label(&name));
                let mut item = Item::Field(name, expression);
                self.qualify_repeat(earlier, &mut item);
                self.qualify_repeat(&items, &mut item);
                items.push(Selected { item, types, tokens: at..at + 1, label });
            }
        }
        Ok(items)
    }

    /// The table, name and value of each column of some tables. With `merges`, the two columns of a `USING` have one
    /// value.
    fn starred_columns(
        &mut self,
        at: usize,
        tables: &[usize],
        merges: bool,
    ) -> Result<Vec<(usize, String, Bound)>, SqlError> {
        let mut columns = Vec::new();
        for &table in tables {
            for Known { name, .. } in self.scope.tables[table].known.clone() {
                let bound = match self.scope.merged.get(&name) {
                    Some(both)
                        if merges && !self.scope.lists_shared_first && self.scope.shared.contains(&name) =>
                    {
                        both.clone()
                    }
                    _ => self.column_of(at, table, Column::Field(name.clone()))?,
                };
                columns.push((table, name, bound));
            }
        }
        for Using { tables, columns: shared } in
            self.scope.using.iter().filter(|_| merges && self.scope.lists_shared_first)
        {
            let is_shared =
                |name: &str| shared.iter().any(|(shared, _)| self.is_spelling(&Ident::new(name), shared));
            columns.retain(|(table, name, _)| !(tables.contains(table) && is_shared(name)));
            let first = columns.partition_point(|(table, ..)| *table < tables.start);
            columns.splice(
                first..first,
                shared.iter().map(|(name, both)| (tables.start, name.clone(), both.clone())),
            );
        }
        Ok(columns)
    }

    /// Names a column of a join `table.name` if an earlier, different item has its name.
    fn qualify_repeat(&self, earlier: &[Selected], item: &mut Item) {
        let is_taken = earlier.iter().any(|other| has_same_target(&other.item, item) && other.item != *item);
        if let (true, Item::Field(name, Expression::Column(column))) = (is_taken, item)
            && self.scope.owners.contains_key(column)
        {
            self.columns[*column].name().clone_into(name);
        }
    }

    fn selected(
        &mut self,
        value: &Located,
        item: impl FnOnce(Expression) -> Item,
    ) -> Result<Selected, SqlError> {
        let Bound { mut expression, types } = self.located(value)?;
        if self.parameters.is_written {
            refuse_null(&mut expression);
        }
        Ok(Selected { item: item(expression), types, tokens: value.tokens.clone(), label: None })
    }

    /// Checks an item against the earlier ones. A repeated item stays in the list until the end, since positions count
    /// it.
    fn add_item(&self, items: &mut Vec<Selected>, selected: Selected) -> Result<(), SqlError> {
        let clash = items.iter().find_map(|earlier| match (&earlier.item, &selected.item) {
            (earlier, item) if !has_same_target(earlier, item) || earlier == item => None,
            (Item::Field(..), _) if self.is_postgres => None,
            (Item::Field(name, _), _) => Some(
                SqlState::DuplicateColumn.fault(format!("two columns are called {name}: rename one with AS")),
            ),
            _ => Some("a query can set @key only once".into()),
        });
        match clash {
            Some(message) => return Err(self.error(selected.tokens.start, message)),
            None => items.push(selected),
        }
        Ok(())
    }
}

/// Whether two items set the same part of a result.
fn has_same_target(one: &Item, other: &Item) -> bool {
    match (one, other) {
        (Item::Field(name, _), Item::Field(other, _)) => name == other,
        _ => matches!((one, other), (Item::All, Item::All) | (Item::Key(_), Item::Key(_))),
    }
}

/// Removes items that repeat an earlier one.
pub(super) fn without_repeats(items: Vec<Item>) -> Vec<Item> {
    items.into_iter().fold(Vec::new(), |mut kept, item| {
        if !kept.iter().any(|earlier| has_same_target(earlier, &item)) {
            kept.push(item);
        }
        kept
    })
}

/// Gives each repeated column a name of its own, so that it keeps its position.
pub(super) fn number_repeats<'i>(items: impl Iterator<Item = &'i mut Item>) {
    let names = (1..).zip(items).filter_map(|(position, item)| match item {
        Item::Field(name, _) => Some((position, name)),
        Item::All | Item::Key(_) => None,
    });
    let names: Vec<(usize, &mut String)> = names.collect();
    let mut taken: HashSet<String> = names.iter().map(|(_, name)| (**name).clone()).collect();
    let mut seen = HashSet::new();
    for (position, name) in names {
        if !seen.insert(name.clone()) {
            *name = format!("{name}_{position}");
            while !taken.insert(name.clone()) {
                name.push('_');
            }
        }
    }
}

/// The name of a result column: its alias, the name of the field that it copies, or its text.
fn column_name(value: &Located, alias: Option<&str>, source: &Source<'_>) -> String {
    let field = match &value.expr {
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(names) => names.last(),
        Expr::CompoundFieldAccess { access_chain, .. } => match access_chain.last() {
            Some(AccessExpr::Dot(Expr::Identifier(name))) => Some(name),
            _ => None,
        },
        _ => None,
    };
    alias
        .or(field.map(|name| name.value.as_str()))
        .map_or_else(|| source.compact(value.tokens.clone()), str::to_owned)
}

/// The name and the text of each result column of a plan.
pub(super) fn described(select: &ast::Select, source: &Source<'_>, plan: &Select) -> Vec<(String, String)> {
    let texts = select.items.iter().filter_map(|item| match item {
        ast::Item::Named { value, alias } => {
            Some((column_name(value, alias.as_deref(), source), source.text(&value.tokens)))
        }
        ast::Item::All { .. } | ast::Item::Key(_) => None,
    });
    let texts: HashMap<String, &str> = texts.collect();
    let names = plan.items.iter().filter_map(|item| match item {
        Item::All => Some("*"),
        Item::Field(name, _) => Some(name.as_str()),
        Item::Key(_) => None,
    });
    names.map(|name| (name.to_owned(), texts.get(name).copied().unwrap_or(name).to_owned())).collect()
}
