//! Derives the columns that identify a row of a view.

use super::implied::equated;
use super::top::{ColumnLimit, limit};
use super::windowing::find_top;
use crate::binding::{self, Purpose};
use crate::expressions::Expression;
use crate::expressions::window::Shape;
use crate::logical::operator_plans::OverFunction;
use crate::logical::query::{Block, Blocks, FIRST_CALL, Rows, Table};
use crate::logical::select::Item;
use crate::values::record::Column;
use hstream_query::engine::{Context, Source};

/// Returns the key columns of a result, or `None` if it has no key or does not select all of it.
pub(crate) fn key_columns(blocks: &Blocks, context: &Context) -> Option<Vec<String>> {
    match &blocks.table {
        Some(table) => Some(table.schema.primary_key.clone()),
        None => of_block((blocks, context), &blocks.root, &[]),
    }
}

/// `limits` come from the query around the block.
fn of_block(query: (&Blocks, &Context), block: &Block, limits: &[ColumnLimit]) -> Option<Vec<String>> {
    let own = || of_groups(block).or_else(|| of_ranking(block, limits));
    own().or_else(|| of_table(query, block))
}

/// The `GROUP BY` values, and a bound of the window.
fn of_groups(block: &Block) -> Option<Vec<String>> {
    let grouping = block.select.grouping.as_ref()?;
    let name = |column| name_of(block, &Expression::Column(column));
    let values = grouping.by.len();
    let mut key: Vec<String> =
        (0..values).map(|key| name(grouping.column_of_key(key))).collect::<Option<_>>()?;
    if let Some(window) = &grouping.window {
        // The end of a session moves with each update.
        let has_fixed_end = !matches!(window.shape, Shape::Session { .. });
        key.push(name(values).or_else(|| name(values + 1).filter(|_| has_fixed_end))?);
    }
    Some(key)
}

/// The partition of a `ROW_NUMBER`, and the number unless only the first row is kept.
fn of_ranking(block: &Block, limits: &[ColumnLimit]) -> Option<Vec<String>> {
    let index = block.calls.iter().position(|call| matches!(call.function, OverFunction::RowNumber))?;
    let partition = block.calls.get(index)?.partition.iter();
    let mut key: Vec<String> = partition.map(|value| name_of(block, value)).collect::<Option<_>>()?;
    let top = find_top(&block.select, &block.calls, block.qualify.as_ref(), limits);
    if !top.is_some_and(|(call, max, _)| call == index && max == 1) {
        key.push(name_of(block, &Expression::Column(FIRST_CALL + index))?);
    }
    Some(key)
}

/// The key of a single subquery, view or table, if the block only filters and renames its rows.
fn of_table((blocks, context): (&Blocks, &Context), block: &Block) -> Option<Vec<String>> {
    let ([Table { rows, join: None, .. }], None) = (&block.tables[..], &block.select.grouping) else {
        return None;
    };
    let columns = &block.select.columns;
    let conditions = block.select.filter.iter().flat_map(|(condition, _)| condition.clone().conjuncts());
    let limits = conditions.filter_map(|condition| {
        let (column, max, _) = limit(&condition)?;
        Some(ColumnLimit { name: columns.get(column)?.name().to_owned(), max, is_used: false })
    });
    let inner = of_rows((blocks, context), rows, &limits.collect::<Vec<_>>())?;
    let renamed =
        |name: String| match columns.iter().position(|column| *column == Column::Field(name.clone())) {
            Some(column) => name_of(block, &Expression::Column(column)),
            None => is_starred(block, &name).then_some(name),
        };
    inner.into_iter().map(renamed).collect()
}

fn of_rows(
    (blocks, context): (&Blocks, &Context),
    rows: &Rows,
    limits: &[ColumnLimit],
) -> Option<Vec<String>> {
    match rows {
        Rows::Blocks(members) if members.len() == 1 => {
            of_block((blocks, context), blocks.subqueries.get(members[0])?, limits)
        }
        Rows::Source(source) => match context.sources.get(*source)? {
            Source::View { query, context } | Source::TableLog { query, context, .. } => {
                key_columns(&binding::blocks(query, context, Purpose::View).ok()?, context)
            }
            _ => None,
        },
        _ => None,
    }
}

/// Returns the columns by which reads find the rows of a view. Those of a join need not be unique.
pub(crate) fn index_columns(blocks: &Blocks, context: &Context) -> Option<Vec<String>> {
    key_columns(blocks, context).or_else(|| of_join((blocks, context), &blocks.root))
}

/// The selected key of one table of a join. It prefers a table whose rows the join does not find by their key, because
/// the rows of such a table repeat least.
fn of_join(query: (&Blocks, &Context), block: &Block) -> Option<Vec<String>> {
    if !block.is_joined() || block.select.grouping.is_some() {
        return None;
    }
    let joins = block.tables.iter().flat_map(|table| &table.join).flat_map(|join| join.conditions.clone());
    let filter = block.select.filter.iter().flat_map(|(condition, _)| condition.clone().conjuncts());
    let conditions: Vec<Expression> = joins.chain(filter).collect();
    let pairs =
        || conditions.iter().filter_map(equated).flat_map(|[one, other]| [(one, other), (other, one)]);
    let keys = block.tables.iter().enumerate().filter_map(|(index, table)| {
        let mut key = Vec::new();
        let mut is_joined_by_key = true;
        for name in of_rows(query, &table.rows, &[]).filter(|key| !key.is_empty())? {
            let is_own =
                |(table, column): &(usize, Column)| *table == index && column.field().as_ref() == Some(&name);
            let column =
                Expression::Column(block.owners.iter().position(|owner| owner.as_ref().is_some_and(is_own))?);
            let equals = || pairs().filter(|(one, _)| **one == column).map(|(_, other)| other);
            is_joined_by_key &= equals().next().is_some();
            key.push([&column].into_iter().chain(equals()).find_map(|value| name_of(block, value))?);
        }
        Some((is_joined_by_key, key))
    });
    keys.min_by_key(|(is_joined_by_key, _)| *is_joined_by_key).map(|(_, key)| key)
}

/// Returns the result column that has the value of an expression.
fn name_of(block: &Block, value: &Expression) -> Option<String> {
    let listed = block.select.items.iter().find_map(|item| match item {
        Item::Field(name, expression) if expression == value => Some(name.clone()),
        _ => None,
    });
    listed.or_else(|| {
        let Expression::Column(column) = value else { return None };
        let Column::Field(name) = block.select.columns.get(*column)? else { return None };
        is_starred(block, name).then(|| name.clone())
    })
}

/// Whether `*` passes a field of the source on under its own name.
fn is_starred(block: &Block, field: &str) -> bool {
    let items = &block.select.items;
    items.contains(&Item::All)
        && block.select.grouping.is_none()
        && !block.is_joined()
        && !items.iter().any(|item| matches!(item, Item::Field(name, _) if name == field))
}

#[cfg(test)]
mod tests {
    use crate::Sql;
    use hstream_query::Engine as _;
    use hstream_query::engine::{Action, Context, Dialect, QueryCreation};

    fn key(select: &str) -> Option<String> {
        let context = Context::new(Dialect::STANDARD);
        let parsed = Sql.parse(&format!("CREATE VIEW v AS {select};"), &context).unwrap();
        let Action::CreateQuery(QueryCreation { query, .. }) = parsed else { panic!("{select}") };
        Sql.key_columns(&query, &context).unwrap().map(|key| key.join(" "))
    }

    #[test]
    fn a_view_that_filters_another_has_its_key() {
        let parse = |select: &str| match crate::testing::parsed(&format!("CREATE VIEW v AS {select}")) {
            Ok(Action::CreateQuery(QueryCreation { query, .. })) => query,
            other => panic!("{other:?}"),
        };
        let mut context = Context::new(Dialect::STANDARD);
        let query = parse("SELECT a, COUNT(*) AS n FROM s GROUP BY a");
        context.sources = vec![super::Source::View { query, context: context.clone() }];
        let key = |select| Sql.key_columns(&parse(select), &context).unwrap();
        assert_eq!(key("SELECT a AS b, n FROM counts WHERE n > 1"), Some(vec!["b".to_owned()]));
        assert_eq!(key("SELECT n FROM counts"), None);
    }

    #[test]
    fn the_key_of_a_view_is_its_group_or_its_rank() {
        let rank = "ROW_NUMBER() OVER (PARTITION BY line ORDER BY delay DESC)";
        for (select, expected) in [
            ("SELECT COUNT(*) AS n, b AS x, a FROM s GROUP BY a, b".to_owned(), Some("a x")),
            ("SELECT LOWER(a) AS low, COUNT(*) AS n FROM s GROUP BY LOWER(a)".into(), Some("low")),
            (
                "SELECT a, COUNT(*) AS n FROM TUMBLE(s, INTERVAL 1 HOUR) GROUP BY a".into(),
                Some("a window_start"),
            ),
            ("SELECT window_end, COUNT(*) AS n FROM TUMBLE(s, INTERVAL 1 HOUR)".into(), Some("window_end")),
            ("SELECT window_end, COUNT(*) AS n FROM SESSION(s, INTERVAL 1 HOUR)".into(), None),
            ("SELECT COUNT(*) AS n FROM s".into(), Some("")),
            ("SELECT a, COUNT(*) AS n FROM s GROUP BY a, b".into(), None),
            ("SELECT a + 1 AS next, COUNT(*) AS n FROM s GROUP BY a".into(), None),
            (format!("SELECT line, car, {rank} AS pos FROM s QUALIFY pos <= 3"), Some("line pos")),
            (format!("SELECT * FROM s QUALIFY {rank} = 1"), Some("line")),
            (format!("SELECT line, car FROM s QUALIFY {rank} <= 3"), None),
            (
                format!("SELECT line AS l, car FROM (SELECT line, car, {rank} AS pos FROM s) WHERE pos = 1"),
                Some("l"),
            ),
            ("SELECT * FROM (SELECT a, COUNT(*) AS n FROM s GROUP BY a) WHERE n > 1".into(), Some("a")),
            (
                "SELECT line, RANK() OVER (PARTITION BY line ORDER BY delay) AS pos FROM s QUALIFY pos = 1"
                    .into(),
                None,
            ),
        ] {
            assert_eq!(key(&select).as_deref(), expected, "{select}");
        }
    }
}
