//! Compares a continuous query with the statement that replaces it.

use crate::binding::{self, Purpose};
use crate::expressions::Expression;
use crate::expressions::adapted::as_written;
use crate::logical::select::{Aggregate, Item, Select};
use crate::operators::pipeline::CurrentResults;
use crate::planning;
use crate::syntax::words::words;
use hstream_query::engine::{Context, Query, Replacement, Schema, SchemaColumn, SchemaKind, Withdrawal};

/// Plans the withdrawal of a query's results, if it has `CHANGE_COLUMN` and no `LIMIT`.
pub(crate) fn withdrawal(query: &Query, context: &Context) -> Option<Withdrawal> {
    let blocks = binding::blocks(query, context, Purpose::Stream).ok()?;
    let column = blocks.change_column.clone().filter(|_| blocks.root.select.limit.is_none())?;
    let change_key = blocks.change_key.clone();
    let result_key = planning::key_columns(&blocks, context).unwrap_or_default();
    let operator =
        Box::new(CurrentResults::new(planning::continuous(blocks, context).ok()?.0, column.clone()));
    Some(Withdrawal { needed_tables: operator.needed_tables(), operator, column, change_key, result_key })
}

/// Returns the differences that matter for the groups of `old`.
pub(crate) fn compare(old: (&Query, &Context), new: (&Query, &Context)) -> Replacement {
    let mut replacement = Replacement { changes_types: changes_types(old, new), ..Replacement::default() };
    let single_select = |(query, context): (&Query, &Context)| {
        let blocks = binding::blocks(query, context, Purpose::Stream).ok()?;
        (!planning::is_pipeline(&blocks, context)).then_some(blocks.root.select)
    };
    if let (Some(old), Some(new)) = (single_select(old), single_select(new)) {
        compare_groups(&old, &new, &mut replacement);
    } else if old.1.is_strict != new.1.is_strict {
        let [old, new] = [old, new].map(|(query, context)| binding::canonical_text(query, context).ok());
        replacement.changes_meaning = old.is_some() && old == new;
    }
    replacement
}

fn compare_groups(old: &Select, new: &Select, replacement: &mut Replacement) {
    let (Some(before), Some(grouping)) = (&old.grouping, &new.grouping) else { return };
    // Only this format finds a stored aggregate by its text.
    let is_by_text = old.rules.state_format.identifies_by_text();
    let is_kept = |aggregate: &Aggregate| {
        let mut known = before.aggregates.iter();
        known
            .any(|known| known.identity == aggregate.identity || (is_by_text && known.text == aggregate.text))
    };
    let [(old_text, old_identity), (new_text, new_identity)] = [old, new].map(condition);
    let differ = |(one, other)| old.rules.strict != new.rules.strict && calls_other_form(one, other);
    let mut filters = old.filter.iter().zip(&new.filter).map(|(old, new)| (&old.0, &new.0));
    let has_other_condition =
        !is_by_text && old_text == new_text && (old_identity != new_identity || filters.any(differ));
    let has_other_aggregate = grouping.aggregates.iter().any(|one| {
        before.aggregates.iter().any(|known| match is_kept(one) {
            true => known.identity == one.identity && known.inputs.iter().zip(&one.inputs).any(differ),
            false => known.text == one.text,
        })
    });
    let keys = || before.by.iter().zip(&grouping.by);
    let repeats_keys = before.by.len() == grouping.by.len()
        && keys().all(|(old, new)| old.text == new.text || old.identity == new.identity);
    let has_other_key = !is_by_text
        && keys()
            .any(|(old, new)| old.identity != new.identity || differ((&old.expression, &new.expression)));
    replacement.changes_condition = old_text != new_text || has_other_condition;
    replacement.changes_meaning =
        repeats_keys && (has_other_condition || has_other_aggregate || has_other_key);
    let is_new = |column: usize| {
        Some(!is_kept(grouping.aggregates.get(column.checked_sub(grouping.first_aggregate())?)?))
    };
    let fields = new.items.iter().filter_map(|item| match item {
        Item::Field(name, expression) => Some((name.as_str(), expression)),
        Item::All | Item::Key(_) => None,
    });
    let having = grouping.having.iter().map(|(condition, _)| ("HAVING", condition));
    let uses: Vec<(&str, &Expression)> = fields.chain(having).collect();
    for (name, expression) in uses {
        let ages: Vec<bool> = expression.columns().into_iter().filter_map(is_new).collect();
        if ages.contains(&true) {
            replacement.new_columns.push(name.to_owned());
            replacement.mixes_ages |= ages.contains(&false);
        }
    }
}

/// Whether expressions with one identity call different functions of the same name, such as the `->>` of each mode.
fn calls_other_form(old: &Expression, new: &Expression) -> bool {
    let (
        Expression::Call { operation: before, arguments: old, .. },
        Expression::Call { operation: after, arguments: new, .. },
    ) = (as_written(old), as_written(new))
    else {
        return false;
    };
    before.function().zip(after.function()).is_some_and(|(before, after)| !std::ptr::eq(before, after))
        || old.iter().zip(new).any(|(old, new)| calls_other_form(old, new))
}

/// Returns the text of `WHERE` without spaces, and its identity.
fn condition(select: &Select) -> (String, String) {
    let Some((condition, text)) = &select.filter else { return Default::default() };
    (text.split_whitespace().collect(), binding::identity::of(condition, &select.columns))
}

/// Whether a stream that both queries name has got or lost its declaration, or that of a column which both may read.
fn changes_types(old: (&Query, &Context), new: (&Query, &Context)) -> bool {
    let statements = [words(&old.0.text), words(&new.0.text)];
    let is_read = |column: &&SchemaColumn| {
        statements.iter().all(|words| words.reads_all_columns || words.has(&column.name))
    };
    let read_columns = |schema: &Schema| {
        let mut columns: Vec<SchemaColumn> = schema.columns.iter().filter(is_read).cloned().collect();
        if statements.iter().any(|words| !words.reads_all_columns) {
            columns.sort_by(|one, other| one.name.cmp(&other.name));
        }
        columns
    };
    old.0.sources.iter().filter(|name| new.0.sources.contains(name)).any(|name| {
        let [before, after] = [old.1, new.1].map(|context| {
            let schema = context.schemas.get(name).filter(|schema| schema.kind == SchemaKind::Stream);
            schema.map(|schema| read_columns(schema))
        });
        before != after
    })
}
