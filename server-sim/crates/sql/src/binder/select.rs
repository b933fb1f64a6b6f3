//! Binds a `SELECT` to its plan.

use super::call::sort_key;
use super::grouping::{Selected, add_window_bounds, contains, has_aggregate, ordinal};
use super::options::Configurable;
use super::scope::{Aliases, Binder, Bound};
use super::window::Windowed;
use crate::expression::{Expression, Operation};
use crate::plan::{GroupKey, Grouping, Item, Select, SortKey, WINDOW};
use crate::syntax::Source;
use crate::syntax::ast::{self, Emit, Located};
use crate::typing::Types;
use crate::value::Value;
use crate::window::Window;
use hstream_query::engine::{Options, Query, SqlError};
use sqlparser::ast::{AccessExpr, Expr, OrderByExpr};
use std::collections::HashMap;

/// What a `SELECT` is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It runs continuously, and emits results.
    Stream,
    /// It runs continuously, and maintains a view.
    View,
    /// It runs once, over a view or without a source.
    Read,
}

/// A condition and its text.
type Condition = Option<(Expression, String)>;
/// Sort keys and their positions.
type SortKeys = Vec<(usize, SortKey)>;

impl Binder<'_> {
    pub(super) fn select(
        &mut self,
        select: ast::Select,
        purpose: Purpose,
    ) -> Result<(Select, Options), SqlError> {
        self.check_clauses(&select, purpose)?;
        let from = select.from.as_ref();
        self.qualifiers =
            Some(from.iter().flat_map(|from| from.alias.iter().chain([&from.stream])).cloned().collect());
        self.no_columns =
            from.is_none().then_some("a column needs a FROM clause; put strings in single quotes");
        let selected = self.items(&select)?;
        let mut window =
            from.and_then(|from| from.window.as_ref()).map(|window| self.window(window)).transpose()?;
        let mut by = self.group_by(&select.group_by, &selected, &mut window)?;
        if let Some(partition) = from.and_then(|from| from.window.as_ref()?.partition.as_ref()) {
            self.check_partition(partition, &by)?;
        }
        let (filter, window_filter) = self.filter(select.filter.as_ref(), &selected, window.as_ref())?;
        // A GROUP BY value wins over an alias of the same name.
        let is_key = |name: &str| by.iter().any(|key| key.text == name);
        self.aliases = self.aliases_of(&selected, Aliases::Visible, |name, _| !is_key(name));
        let having = select.having.as_ref().map(|(_, having)| self.clause(having)).transpose()?;
        let order = self.sort_keys(&select.order_by, &select, &selected, &by)?;
        let distinct_on = self.sort_keys(&select.distinct_on, &select, &selected, &by)?;
        if let (Some((at, _)), true) = (select.distinct_on.first(), distinct_on.is_empty()) {
            return Err(self.error(*at, "DISTINCT ON needs a value that is not constant"));
        }
        let (mut order, distinct_keys) = self.with_distinct_keys(order, distinct_on)?;
        self.aliases = Aliases::Hidden;

        let is_grouped = !select.group_by.is_empty() || !self.aggregates.is_empty();
        let groups_distinct = select.distinct.filter(|_| purpose != Purpose::Read);
        match (groups_distinct, &select.having, &window) {
            (Some(at), ..) if is_grouped => {
                return Err(self.error(
                    at,
                    "DISTINCT together with GROUP BY or aggregates is supported only when reading a view",
                ));
            }
            (_, Some((at, _)), _) if !is_grouped => {
                return Err(self.error(*at, "HAVING needs a GROUP BY; use WHERE to filter rows"));
            }
            (Some(at), ..) => by = self.keys_of_items(at, &selected)?,
            (None, _, Some(window)) if !is_grouped && select.distinct.is_none() => {
                return Err(self.error(window.at, &format!("{} needs a GROUP BY", window.name)));
            }
            _ => {}
        }
        let is_distinct = groups_distinct.is_some();
        // The options of a DISTINCT query are valid before it is known whether it will run continuously.
        let mut grouping = (is_grouped || select.distinct.is_some()).then(|| Grouping {
            by,
            is_distinct,
            ..Grouping::default()
        });
        let is_view = purpose == Purpose::View;
        let options = self.options(
            &select.options,
            Configurable { grouping: grouping.as_mut(), window: window.as_mut(), is_view },
        )?;
        if let (Some((at, Emit::Final)), None) = (select.emit, &window) {
            return Err(self.error(at, "only groups of time windows have final results"));
        }

        let mut grouping = grouping.filter(|_| is_grouped || is_distinct);
        let items = match &mut grouping {
            None => selected.into_iter().map(|selected| selected.item).collect(),
            Some(grouping) => {
                grouping.is_final = matches!(select.emit, Some((_, Emit::Final)));
                let items = self.group(grouping, window, selected)?;
                let at = select.having.as_ref().map_or(select.tokens.start, |(at, _)| *at);
                let having = self.both(at, window_filter, having)?;
                grouping.having = having
                    .map(|(condition, text)| {
                        Ok::<_, SqlError>((self.grouped(at, &condition, grouping)?, text))
                    })
                    .transpose()?;
                for (at, key) in &mut order {
                    key.expression = self.grouped(*at, &key.expression, grouping)?;
                }
                items
            }
        };
        let query = Query {
            text: self.source.text(&select.tokens).to_owned(),
            sources: from.iter().map(|from| from.stream.clone()).collect(),
            is_grouped: grouping.is_some(),
            is_view,
        };
        let plan = Select {
            query,
            dialect: self.dialect,
            items: without_repeats(items),
            filter,
            grouping,
            is_distinct: select.distinct.is_some() && !is_distinct,
            order: order.into_iter().map(|(_, key)| key).collect(),
            distinct_keys,
            offset: self.row_count("OFFSET", select.offset.as_ref())?.unwrap_or(0),
            limit: self.row_count("LIMIT", select.limit.as_ref())?,
            columns: std::mem::take(&mut self.columns),
        };
        Ok((plan, options))
    }

    /// Refuses the clauses that need a finite input.
    fn check_clauses(&self, select: &ast::Select, purpose: Purpose) -> Result<(), SqlError> {
        let start = |value: &Located| value.tokens.start;
        let (at, message) = match (purpose, select.order_by.first(), &select.offset, &select.limit) {
            (Purpose::Read, ..) => return Ok(()),
            _ if select.from.is_none() => (select.tokens.start, "a continuous query needs a FROM clause"),
            _ if !select.distinct_on.is_empty() => (
                select.tokens.start,
                "DISTINCT ON is not supported in a continuous query: use GROUP BY with LAST or MAX_BY",
            ),
            (_, Some((at, _)), ..) => {
                (*at, "ORDER BY is not supported in a continuous query: use it when you read a view")
            }
            (_, _, Some(offset), _) => {
                (start(offset), "OFFSET is not supported in a continuous query: use it when you read a view")
            }
            (Purpose::View, .., Some(limit)) => {
                (start(limit), "LIMIT is not supported in the query of a view: use it when you read the view")
            }
            _ => return Ok(()),
        };
        Err(self.error(at, message))
    }

    fn items(&mut self, select: &ast::Select) -> Result<Vec<Selected>, SqlError> {
        let mut items: Vec<Selected> = Vec::new();
        for item in &select.items {
            let selected = match item {
                ast::Item::All { at, .. } if select.from.is_none() => {
                    return Err(self.error(*at, "* needs a FROM clause"));
                }
                ast::Item::All { at, qualifier } => {
                    qualifier.iter().try_for_each(|name| self.is_qualifier(name, *at, false).map(drop))?;
                    Selected { item: Item::All, types: Types::ANY, tokens: *at..*at + 1 }
                }
                ast::Item::Key(value) => self.selected(value, Item::Key)?,
                ast::Item::Named { value, alias } => {
                    let name = column_name(value, alias.as_deref(), self.source);
                    self.selected(value, |expression| Item::Member(name, expression))?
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
            (Item::Member(name, _), _) => Some(format!("two columns are called {name}: rename one with AS")),
            _ => Some("a query can set @key only once".to_owned()),
        });
        match clash {
            Some(message) => return Err(self.error(selected.tokens.start, &message)),
            None => items.push(selected),
        }
        Ok(())
    }

    /// The result columns that the standard dialect lets a clause refer to by name.
    fn aliases_of(
        &self,
        items: &[Selected],
        meaning: fn(HashMap<String, Bound>) -> Aliases,
        is_wanted: impl Fn(&str, &Expression) -> bool,
    ) -> Aliases {
        let aliases = items.iter().filter_map(|selected| match &selected.item {
            Item::Member(name, expression) if is_wanted(name, expression) => {
                Some((name.clone(), selected.bound()?))
            }
            _ => None,
        });
        if self.is_standard() { meaning(aliases.collect()) } else { Aliases::Hidden }
    }

    fn clause(&mut self, condition: &Located) -> Result<(Expression, String), SqlError> {
        let bound = self.condition(condition.tokens.start, &condition.expr)?;
        Ok((bound.expression, self.source.text(&condition.tokens).to_owned()))
    }

    /// Binds `WHERE`. Returns its conditions on rows, and those on the window bounds, which apply to groups.
    fn filter(
        &mut self,
        filter: Option<&Located>,
        items: &[Selected],
        window: Option<&Windowed>,
    ) -> Result<(Condition, Condition), SqlError> {
        let Some(filter) = filter else { return Ok((None, None)) };
        let at = filter.tokens.start;
        let uses = |expression: &Expression, test: &dyn Fn(&str) -> bool| {
            contains(expression, &|part| self.column_name(part).is_some_and(test))
        };
        // A name that the select list reads as a field is known to be one.
        let is_field = |name: &str| {
            items.iter().filter_map(Selected::expression).any(|item| uses(item, &|used| used == name))
        };
        let is_alias = |name: &str, expression: &Expression| {
            !has_aggregate(expression) && uses(expression, &|_| true) && !is_field(name)
        };
        self.aliases = self.aliases_of(items, Aliases::Fallback, is_alias);
        self.no_aggregates = Some("aggregates are not allowed in WHERE; use HAVING");
        let (condition, text) = self.clause(filter)?;
        (self.aliases, self.no_aggregates) = (Aliases::Hidden, None);

        let is_bound = |part: &Expression| self.column_name(part).is_some_and(|name| WINDOW.contains(&name));
        // The rows of another windowed query have fields with these names.
        let has_fields = |window: &Windowed| {
            window.time.as_ref().is_some_and(|time| contains(&time.expression, &is_bound))
        };
        let is_qualified = filter
            .tokens
            .clone()
            .any(|token| self.source.token(token) == "." && WINDOW.contains(&self.source.token(token + 1)));
        let window = window
            .filter(|window| self.is_standard() && !has_fields(window) && contains(&condition, &is_bound));
        match window {
            None => return Ok((Some((condition, text)), None)),
            Some(Windowed { is_flink: true, .. }) => {}
            Some(_) if is_qualified => return Ok((Some((condition, text)), None)),
            Some(_) => {
                let message = "WHERE runs before rows have a window: use HAVING for window_start and window_end, \
                    or stream.window_start for a field of that name";
                return Err(self.bind_error(at, message));
            }
        }
        let conditions = match condition {
            Expression::Call { operation: Operation::And, arguments, .. } => arguments,
            other => vec![other],
        };
        let (on_groups, on_rows): (Vec<_>, Vec<_>) =
            conditions.into_iter().partition(|one| contains(one, &is_bound));
        let all = |conditions: Vec<Expression>| match conditions.is_empty() {
            true => Ok(None),
            false => Expression::call(Operation::And, conditions)
                .map(|all| Some((all, text.clone())))
                .ok_or_else(|| self.too_deep(at)),
        };
        Ok((all(on_rows)?, all(on_groups)?))
    }

    fn both(&self, at: usize, first: Condition, second: Condition) -> Result<Condition, SqlError> {
        let (Some((left, left_text)), Some((right, right_text))) = (&first, &second) else {
            return Ok(first.or(second));
        };
        let both = Expression::call(Operation::And, vec![left.clone(), right.clone()])
            .ok_or_else(|| self.too_deep(at))?;
        Ok(Some((both, format!("{left_text} AND {right_text}"))))
    }

    /// Makes the values of `DISTINCT ON` the leading sort keys, and returns their number.
    fn with_distinct_keys(
        &self,
        mut order: SortKeys,
        mut distinct: SortKeys,
    ) -> Result<(SortKeys, usize), SqlError> {
        let has = |keys: &[(usize, SortKey)], key: &SortKey| {
            keys.iter().any(|(_, other)| other.expression == key.expression)
        };
        let leading = order.iter().take_while(|(_, key)| has(&distinct, key)).count();
        distinct.retain(|(_, key)| !has(&order[..leading], key));
        if let (Some((at, _)), false) = (order.get(leading), distinct.is_empty()) {
            return Err(self.error(*at, "ORDER BY must begin with the values of DISTINCT ON"));
        }
        let count = leading + distinct.len();
        order.extend(distinct);
        Ok((order, count))
    }

    /// Binds `ORDER BY` or `DISTINCT ON`. A bare name is a result column if there is one, as in PostgreSQL.
    fn sort_keys(
        &mut self,
        written: &[(usize, OrderByExpr)],
        select: &ast::Select,
        items: &[Selected],
        by: &[GroupKey],
    ) -> Result<SortKeys, SqlError> {
        let has_all = items.iter().any(|selected| selected.item == Item::All);
        // Within an expression, a name that the select list or GROUP BY reads is a column of the source.
        let read = items.iter().filter_map(Selected::expression).chain(by.iter().map(|key| &key.expression));
        let is_column =
            |name: &str| read.clone().any(|one| contains(one, &|part| self.column_name(part) == Some(name)));
        if !written.is_empty() {
            self.aliases = self.aliases_of(items, Aliases::Visible, |name, _| !is_column(name));
        }
        let mut keys = Vec::new();
        for (at, key) in written {
            let named = |name: &str| {
                items.iter().find(|one| matches!(&one.item, Item::Member(known, _) if known == name))
            };
            let item = match (ordinal(&key.expr), &key.expr) {
                // Only the executor knows the columns that `*` stands for.
                (Some(number), _) if has_all => {
                    keys.push((*at, sort_key(key, Expression::Constant(Value::Integer(number as i64)))));
                    continue;
                }
                (Some(number), _) => Some(self.item_at(*at, "ORDER BY", number, items)?),
                (None, Expr::Identifier(name)) => named(&name.value),
                (None, _) => None,
            };
            self.at = *at;
            let Bound { expression, .. } = match item.and_then(Selected::bound) {
                Some(bound) => self.copy(*at, &bound)?,
                None => self.bind(&key.expr)?,
            };
            let is_selected = has_all || items.iter().any(|item| item.expression() == Some(&expression));
            match expression {
                Expression::Constant(_) if item.is_some() => {}
                Expression::Constant(_) => {
                    return Err(self.error(
                        *at,
                        "ORDER BY a constant has no effect: name a column, without single quotes",
                    ));
                }
                _ if select.distinct.is_some() && !is_selected => {
                    return Err(
                        self.error(*at, "with DISTINCT, each ORDER BY value must be in the select list")
                    );
                }
                expression => keys.push((*at, sort_key(key, expression))),
            }
        }
        Ok(keys)
    }

    /// Completes a grouping, and returns the select list in terms of its groups.
    fn group(
        &mut self,
        grouping: &mut Grouping,
        window: Option<Windowed>,
        selected: Vec<Selected>,
    ) -> Result<Vec<Item>, SqlError> {
        if let Some(Windowed { at, spec, time, .. }) = window {
            grouping.window = Some(Window::new(spec, self.dialect).map_err(|why| self.error(at, &why))?);
            grouping.time = time;
            // Windowed groups always have these columns.
            grouping.by.retain(|key| !WINDOW.contains(&key.text.as_str()));
        }
        self.resolve_aliases(grouping, &selected);
        let items = selected.into_iter().map(|Selected { item, tokens, .. }| match item {
            Item::All if grouping.is_distinct => Err(self
                .error(tokens.start, "DISTINCT * is not supported in a continuous query: list the columns")),
            Item::All => {
                Err(self.error(tokens.start, "* is not allowed in a grouped query: list the columns"))
            }
            Item::Key(expression) => self.grouped(tokens.start, &expression, grouping).map(Item::Key),
            Item::Member(name, expression) => {
                Ok(Item::Member(name, self.grouped(tokens.start, &expression, grouping)?))
            }
        });
        let mut items = items.collect::<Result<Vec<_>, _>>()?;
        if grouping.window.is_some() {
            add_window_bounds(&mut items, grouping.by.len());
        }
        grouping.aggregates = std::mem::take(&mut self.aggregates);
        Ok(items)
    }

    fn row_count(&mut self, clause: &str, count: Option<&Located>) -> Result<Option<u64>, SqlError> {
        let Some(count) = count else { return Ok(None) };
        match self.evaluated(count)? {
            Value::Null => Ok(None),
            value => {
                match value.as_integer().and_then(|count| u64::try_from(count).ok()) {
                    None => Err(self
                        .error(count.tokens.start, &format!("{clause} must be a whole number of 0 or more"))),
                    count => Ok(count),
                }
            }
        }
    }
}

/// Whether two items set the same part of a result.
fn has_same_target(one: &Item, other: &Item) -> bool {
    match (one, other) {
        (Item::Member(name, _), Item::Member(other, _)) => name == other,
        _ => matches!((one, other), (Item::All, Item::All) | (Item::Key(_), Item::Key(_))),
    }
}

/// Removes items that repeat an earlier one.
fn without_repeats(items: Vec<Item>) -> Vec<Item> {
    items.into_iter().fold(Vec::new(), |mut kept, item| {
        if !kept.iter().any(|earlier| has_same_target(earlier, &item)) {
            kept.push(item);
        }
        kept
    })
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
        Item::Member(name, _) => Some(name.as_str()),
        Item::Key(_) => None,
    });
    names.map(|name| (name.to_owned(), texts.get(name).copied().unwrap_or(name).to_owned())).collect()
}
