//! Binds the select list, and names its columns.

use super::bound::Bound;
use super::grouping::Selected;
use super::scope::Binder;
use crate::expressions::Expression;
use crate::expressions::typing::Types;
use crate::logical::query::names;
use crate::logical::select::{Item, Select};
use crate::syntax::Source;
use crate::syntax::ast::{self, Located};
use crate::values::record::Column;
use hstream_query::engine::SqlError;
use sqlparser::ast::{AccessExpr, Expr};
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
                    let name = column_name(value, alias.as_deref(), self.source);
                    let mut selected = self.selected(value, |expression| Item::Field(name, expression))?;
                    if alias.is_none() {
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
        Ok(items)
    }

    /// Binds `*` or `table.*`. If the columns of all its tables are known, it stands for those. Otherwise it stays one item.
    fn star(
        &mut self,
        at: usize,
        qualifier: Option<&str>,
        select: &ast::Select,
        earlier: &[Selected],
    ) -> Result<Vec<Selected>, SqlError> {
        qualifier.iter().try_for_each(|name| self.is_qualifier(name, at, false).map(drop))?;
        let tables: Vec<usize> = match qualifier {
            Some(qualifier) => self.table_named(qualifier).into_iter().collect(),
            None => {
                (0..self.scope.tables.len()).filter(|table| self.scope.tables[*table].is_listed).collect()
            }
        };
        let columns = tables.iter().map(|table| self.scope.tables[*table].table.columns.clone());
        let Some(columns) = columns.collect::<Option<Vec<_>>>() else {
            self.scope.starred.extend(tables);
            return Ok(vec![Selected { item: Item::All, types: Types::ANY, tokens: at..at + 1 }]);
        };
        // An item with an alias replaces the column of that name.
        let is_replaced = |name: &str| {
            select
                .items
                .iter()
                .any(|item| matches!(item, ast::Item::Named { alias: Some(alias), .. } if alias == name))
        };
        let mut items: Vec<Selected> = Vec::new();
        for (table, name) in tables
            .into_iter()
            .zip(columns)
            .flat_map(|(table, names)| names.into_iter().map(move |name| (table, name)))
        {
            let Bound { expression, types } = match self.scope.merged.get(&name) {
                Some(both) if qualifier.is_none() && self.scope.shared.contains(&name) => both.clone(),
                _ => self.column_of(at, table, Column::Field(name.clone()))?,
            };
            if !is_replaced(&name) {
                let mut item = Item::Field(name, expression);
                self.qualify_repeat(earlier, &mut item);
                self.qualify_repeat(&items, &mut item);
                items.push(Selected { item, types, tokens: at..at + 1 });
            }
        }
        Ok(items)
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
        let Bound { expression, types } = self.located(value)?;
        Ok(Selected { item: item(expression), types, tokens: value.tokens.clone() })
    }

    /// Checks an item against the earlier ones. A repeated item stays in the list until the end, since positions count it.
    fn add_item(&self, items: &mut Vec<Selected>, selected: Selected) -> Result<(), SqlError> {
        let clash = items.iter().find_map(|earlier| match (&earlier.item, &selected.item) {
            (earlier, item) if !has_same_target(earlier, item) || earlier == item => None,
            (Item::Field(name, _), _) => Some(format!("two columns are called {name}: rename one with AS")),
            _ => Some("a query can set @key only once".to_owned()),
        });
        match clash {
            Some(message) => return Err(self.error(selected.tokens.start, &message)),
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
pub(super) fn number_repeats(items: &mut [Item]) {
    let (mut taken, mut seen): (HashSet<String>, _) = (names(items).into_iter().collect(), HashSet::new());
    for (position, item) in (1..).zip(items) {
        if let Item::Field(name, _) = item
            && !seen.insert(name.clone())
        {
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
