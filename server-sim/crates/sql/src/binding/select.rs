//! Binds a `SELECT` to its plan.

use super::bound::Bound;
use super::from::conjuncts;
use super::grouping::{Selected, add_window_bounds, contains, has_aggregate};
use super::items::without_repeats;
use super::options::Configurable;
use super::purpose::Purpose;
use super::scope::{Aliases, Binder};
use super::visible::Visible;
use super::window::Windowed;
use crate::expressions::window::Window;
use crate::expressions::{Expression, Operation};
use crate::logical::operator_plans::TimeOptions;
use crate::logical::query::{Block, Rows, WindowCall, has_call, names};
use crate::logical::select::{Grouping, Item, Select, WINDOW};
use crate::logical::upkeep::ViewPlan;
use crate::syntax::ast::{self, Emit, Located};
use crate::values::Value;
use hstream_query::engine::{Feature, Options, Query, SqlError, feature};
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::Base;
use std::collections::HashMap;

/// A condition and its text.
type Condition = Option<(Expression, String)>;

impl Binder<'_> {
    /// Binds the clauses of a `SELECT` whose scope [`Binder::from`] has started.
    pub(super) fn select(
        &mut self,
        select: &ast::Select,
        purpose: Purpose,
        is_root: bool,
    ) -> Result<(Block, Options), SqlError> {
        self.check_clauses(select, purpose, is_root)?;
        let from = select.from.as_ref();
        self.scope.groups_by_record = super::whole_row::is_group_key(select);
        let selected = self.items(select)?;
        self.scope.preferred = from.map(|_| 0);
        let mut window =
            from.and_then(|from| from.window.as_ref()).map(|window| self.window(window)).transpose()?;
        self.scope.preferred = None;
        let mut by = self.group_by(&select.group_by, &selected, &mut window)?;
        if let Some(partition) = from.and_then(|from| from.window.as_ref()?.partition.as_ref()) {
            self.check_partition(partition, &by)?;
        }
        let (filter, window_filter) = self.filter(select.filter.as_ref(), &selected, window.as_ref())?;
        // A GROUP BY value wins over an alias of the same name.
        let is_key = |name: &str| by.iter().any(|key| self.plain_name(key) == name);
        self.aliases = self.aliases_of(&selected, Aliases::Visible, |name, _| !is_key(name));
        let having = select.having.as_ref().map(|(_, having)| self.clause(having)).transpose()?;
        if let Some((at, _)) =
            select.having.as_ref().filter(|_| having.iter().any(|(test, _)| has_call(test)))
        {
            return Err(self.error(
                *at,
                SqlState::WindowingError.fault("HAVING runs before calls with OVER: use QUALIFY"),
            ));
        }
        let mut qualify = self.qualify(select.qualify.as_ref(), &selected)?;
        let order = self.sort_keys(&select.order_by, select, &selected, &by)?;
        let distinct_on = self.sort_keys(&select.distinct_on, select, &selected, &by)?;
        if let (Some((at, _)), true) = (select.distinct_on.first(), distinct_on.is_empty()) {
            return Err(self.error(*at, "DISTINCT ON needs a value that is not constant"));
        }
        let (mut order, distinct_keys) = self.with_distinct_keys(order, distinct_on)?;
        if let Some((at, _)) = select.distinct_on.first().filter(|_| !select.order_by.is_empty()) {
            self.check_distinct_sets(*at, &order)?;
        }
        self.aliases = Aliases::Hidden;

        let is_grouped = !select.group_by.is_empty() || !self.aggregates.is_empty();
        let groups_distinct = select.distinct.filter(|_| {
            let is_late = is_grouped || !self.scope.calls.is_empty();
            purpose != Purpose::Read && !(is_late && self.try_rank(purpose, is_root, feature::LATE_DISTINCT))
        });
        match (groups_distinct, &select.having, &window) {
            (Some(at), ..) if is_grouped || !self.scope.calls.is_empty() => {
                return Err(self.error(
                    at,
                    "in a continuous query, DISTINCT together with GROUP BY, aggregates or OVER needs a subquery",
                ));
            }
            (_, Some((at, _)), _) if !is_grouped => {
                return Err(self.error(*at, "HAVING needs a GROUP BY; use WHERE to filter rows"));
            }
            (Some(at), ..) => by = self.keys_of_items(at, &selected)?,
            (None, _, Some(window)) if !is_grouped && select.distinct.is_none() => {
                return Err(self.error(window.at, format!("{} needs a GROUP BY", window.name)));
            }
            _ => {}
        }
        let is_distinct = groups_distinct.is_some();
        selected.iter().filter(|_| select.distinct.is_some()).for_each(|item| _ = self.note_key(item.types));
        // The options of a DISTINCT query are valid before it is known whether it will run continuously.
        let mut grouping = (is_grouped || select.distinct.is_some()).then(|| Grouping {
            by,
            is_distinct,
            ..Grouping::default()
        });
        let is_view = purpose == Purpose::View;
        let is_source = |table: &Visible| matches!(table.table.rows, Rows::Source(_));
        let is_compound =
            self.scope.is_joined || !self.scope.calls.is_empty() || !self.scope.tables.iter().all(is_source);
        let mut shared = TimeOptions::default();
        let options = self.options(
            &select.options,
            Configurable {
                grouping: grouping.as_mut(),
                window: window.as_mut(),
                is_view,
                shared: is_compound.then_some(&mut shared),
            },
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
                let mut calls = std::mem::take(&mut self.scope.calls);
                for expression in calls.iter_mut().flat_map(WindowCall::expressions).chain(&mut qualify) {
                    *expression = self.grouped(select.tokens.start, expression, grouping)?;
                }
                self.scope.calls = calls;
                items
            }
        };
        let query = Query {
            text: self.source.text(&select.tokens).to_owned(),
            sources: self.sources.clone(),
            is_grouped: grouping.is_some(),
            is_view,
        };
        let plan = Select {
            query,
            rules: self.rules,
            // `subquery_table` treats the repeats of a subquery, whose columns may count by position.
            items: if is_root { without_repeats(items) } else { items },
            filter,
            grouping,
            is_distinct: select.distinct.is_some() && !is_distinct,
            order: order.into_iter().map(|(_, key)| key).collect(),
            distinct_keys,
            offset: self.row_count(("OFFSET", SqlState::InvalidOffset), select.offset.as_ref())?.unwrap_or(0),
            limit: self.row_count(("LIMIT", SqlState::InvalidLimit), select.limit.as_ref())?,
            columns: Vec::new(),
            view: ViewPlan::default(),
        };
        Ok((self.finish(select, plan, qualify, shared)?, options))
    }

    /// Ends the scope of a `SELECT`.
    fn finish(
        &mut self,
        written: &ast::Select,
        select: Select,
        qualify: Option<Expression>,
        options: TimeOptions,
    ) -> Result<Block, SqlError> {
        let mut block = Block {
            select,
            tables: Vec::new(),
            owners: Vec::new(),
            starred: std::mem::take(&mut self.scope.starred),
            shared: std::mem::take(&mut self.scope.shared),
            calls: std::mem::take(&mut self.scope.calls),
            qualify,
            options,
            keep: self.scope.keep,
            uses: 1,
        };
        let joins = self.scope.tables.iter().filter_map(|table| table.table.join.as_ref());
        joins.flat_map(|join| &join.conditions).try_for_each(|condition| self.check_known(condition))?;
        block.row_expressions().into_iter().try_for_each(|expression| self.check_known(expression))?;
        if let Some(name) =
            self.change_column.as_ref().filter(|name| names(&block.select.items).contains(name))
        {
            let message = format!("CHANGE_COLUMN adds the column {name}, which the select list has already");
            return Err(self.error(written.tokens.start, message));
        }
        let mut scope = std::mem::take(&mut self.scope);
        block.select.columns = self.take_columns();
        block.owners = (0..block.select.columns.len()).map(|column| scope.owners.remove(&column)).collect();
        block.tables = scope.tables.into_iter().map(|table| table.table).collect();
        (self.qualifiers, self.no_columns) = (None, None);
        Ok(block)
    }

    fn qualify(
        &mut self,
        qualify: Option<&Located>,
        items: &[Selected],
    ) -> Result<Option<Expression>, SqlError> {
        let Some(qualify) = qualify else { return Ok(None) };
        let is_field =
            |name: &str, expression: &Expression| !has_call(expression) && self.reads_field(items, name);
        self.aliases =
            self.aliases_of(items, Aliases::Visible, |name, expression| !is_field(name, expression));
        let (condition, _) = self.clause(qualify)?;
        match self.scope.calls.is_empty() {
            true => {
                Err(self
                    .error(qualify.tokens.start, "QUALIFY needs a call with OVER; use WHERE to filter rows"))
            }
            false => Ok(Some(condition)),
        }
    }

    /// Whether the select list reads a field of this name.
    fn reads_field(&self, items: &[Selected], name: &str) -> bool {
        items
            .iter()
            .filter_map(Selected::expression)
            .any(|item| contains(item, &|part| self.field_name(part) == Some(name)))
    }

    /// Uses a clause that withdraws results, if a continuous `SELECT` may. Those of a view or of a subquery can be
    /// withdrawn.
    fn try_rank(&self, purpose: Purpose, is_root: bool, feature: Feature) -> bool {
        (purpose == Purpose::View || !is_root)
            && !self.rules.view_is_one_grouping
            && self.features.try_use(feature)
    }

    /// Refuses the clauses that a continuous query cannot have.
    fn check_clauses(&self, select: &ast::Select, purpose: Purpose, is_root: bool) -> Result<(), SqlError> {
        let start = |value: &Located| value.tokens.start;
        let has_count = select.offset.is_some() || select.limit.is_some();
        let is_ranked = has_count || !select.order_by.is_empty() || !select.distinct_on.is_empty();
        let (at, message) = match (purpose, select.order_by.first(), &select.offset, &select.limit) {
            (Purpose::Read, ..) => return Ok(()),
            _ if is_root && (select.from.is_none() || self.sources.is_empty()) => {
                (select.tokens.start, "a continuous query needs a FROM clause with a stream or a view")
            }
            _ if is_ranked && self.try_rank(purpose, is_root, feature::RANKING) => {
                return Ok(());
            }
            _ if !select.distinct_on.is_empty() => (
                select.tokens.start,
                "DISTINCT ON is not supported in a continuous query: use it in a view, or GROUP BY with LAST or MAX_BY",
            ),
            (_, Some((at, _)), ..) => (
                *at,
                "ORDER BY is not supported in a continuous query: use it in a view, or ROW_NUMBER for a Top-N",
            ),
            (_, _, Some(offset), _) => {
                (start(offset), "OFFSET is not supported in a continuous query: use it in a view")
            }
            (Purpose::View, .., Some(limit)) => {
                (start(limit), "LIMIT is not supported in the query of a view: use it when you read the view")
            }
            (.., Some(limit)) if !is_root => (
                start(limit),
                "LIMIT is not supported in a continuous subquery: filter by ROW_NUMBER() OVER (ORDER BY …)",
            ),
            _ => return Ok(()),
        };
        Err(self.error(at, SqlState::Unsupported.fault(message)))
    }

    /// The result columns that a clause can refer to by name.
    pub(super) fn aliases_of(
        &self,
        items: &[Selected],
        meaning: fn(HashMap<String, Bound>) -> Aliases,
        is_wanted: impl Fn(&str, &Expression) -> bool,
    ) -> Aliases {
        let aliases = items.iter().filter_map(|selected| match &selected.item {
            Item::Field(name, expression) if is_wanted(name, expression) => {
                Some((name.clone(), selected.bound()?))
            }
            _ => None,
        });
        if self.rules.clauses_see_aliases { meaning(aliases.collect()) } else { Aliases::Hidden }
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
        let is_alias = |name: &str, expression: &Expression| {
            !has_aggregate(expression)
                && (uses(expression, &|_| true) || has_call(expression))
                && !self.reads_field(items, name)
        };
        self.aliases = self.aliases_of(items, Aliases::Fallback, is_alias);
        self.no_aggregates = Some("aggregates are not allowed in WHERE; use HAVING");
        // The joins of `from` apply the tests with subqueries.
        let (tests, others): (Vec<_>, Vec<_>) =
            conjuncts(&filter.expr).into_iter().partition(|one| self.is_joined_test(one));
        let (condition, text) = match tests.is_empty() {
            true => self.clause(filter)?,
            false => {
                let others =
                    others.into_iter().map(|one| self.condition(at, one).map(|bound| bound.expression));
                let all = Expression::all(others.collect::<Result<_, _>>()?);
                (
                    all.unwrap_or(Expression::Constant(Value::Boolean(true))),
                    self.source.text(&filter.tokens).to_owned(),
                )
            }
        };
        (self.aliases, self.no_aggregates) = (Aliases::Hidden, None);
        if has_call(&condition) {
            return Err(self.bind_error(
                at,
                SqlState::WindowingError
                    .fault("WHERE runs before calls with OVER: use QUALIFY, or a subquery"),
            ));
        }

        let is_bound = |part: &Expression| self.field_name(part).is_some_and(|name| WINDOW.contains(&name));
        // The rows of another windowed query have fields with these names.
        let has_fields = |window: &Windowed| {
            window.time.as_ref().is_some_and(|time| contains(&time.expression, &is_bound))
        };
        let is_qualified = filter
            .tokens
            .clone()
            .any(|token| self.source.token(token) == "." && WINDOW.contains(&self.source.token(token + 1)));
        let window = window.filter(|window| {
            self.rules.where_sees_window_bounds && !has_fields(window) && contains(&condition, &is_bound)
        });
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

    /// Completes a grouping, and returns the select list in terms of its groups.
    fn group(
        &mut self,
        grouping: &mut Grouping,
        window: Option<Windowed>,
        selected: Vec<Selected>,
    ) -> Result<Vec<Item>, SqlError> {
        if let Some(Windowed { at, spec, time, .. }) = window {
            grouping.window = Some(Window::new(spec, self.rules).map_err(|why| self.error(at, why))?);
            grouping.time = time;
            // Windowed groups always have these columns.
            grouping.by.retain(|key| !WINDOW.contains(&self.plain_name(key)));
        }
        self.resolve_aliases(grouping, &selected);
        grouping.aggregates = std::mem::take(&mut self.aggregates);
        let items = selected.into_iter().map(|Selected { item, tokens, .. }| match item {
            Item::All if grouping.is_distinct => Err(self.error(
                tokens.start,
                SqlState::Unsupported
                    .fault("DISTINCT * is not supported in a continuous query: list the columns"),
            )),
            Item::All => {
                Err(self.error(tokens.start, "* is not allowed in a grouped query: list the columns"))
            }
            Item::Key(expression) => self.grouped(tokens.start, &expression, grouping).map(Item::Key),
            Item::Field(name, expression) => {
                Ok(Item::Field(name, self.grouped(tokens.start, &expression, grouping)?))
            }
        });
        let mut items = items.collect::<Result<Vec<_>, _>>()?;
        if grouping.window.is_some() {
            add_window_bounds(&mut items, grouping.by.len());
        }
        Ok(items)
    }

    fn row_count(
        &mut self,
        (clause, state): (&str, SqlState),
        count: Option<&Located>,
    ) -> Result<Option<u64>, SqlError> {
        let Some(count) = count else { return Ok(None) };
        self.expect(&count.expr, || Some(Base::Int8.into()));
        match self.evaluated(count)? {
            Value::Null => Ok(None),
            Value::Text(text) if self.rules.session.literals && text.parse::<u64>().is_ok() => {
                Ok(text.parse().ok())
            }
            value => match value.as_integer().and_then(|count| u64::try_from(count).ok()) {
                None => Err(self.error(
                    count.tokens.start,
                    state.fault(format!("{clause} must be a whole number of 0 or more")),
                )),
                count => Ok(count),
            },
        }
    }
}
