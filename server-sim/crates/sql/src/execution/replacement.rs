//! Compares a continuous query with the statement that replaces it.

use super::words::words;
use crate::binding::{self, Purpose};
use crate::expressions::Expression;
use crate::logical::select::{Aggregate, GroupKey, Item, Select};
use crate::planning;
use hstream_query::engine::{Context, Query};
use hstream_query::internal::{Replacement, Schema, SchemaColumn, SchemaKind};

/// Returns the differences that matter for the groups of `old`.
pub(crate) fn compare(old: (&Query, &Context), new: (&Query, &Context)) -> Replacement {
    let mut replacement = Replacement { changes_types: changes_types(old, new), ..Replacement::default() };
    let single_select = |(query, context): (&Query, &Context)| {
        let blocks = binding::blocks(query, context, Purpose::Stream).ok()?;
        (!planning::is_pipeline(&blocks, context)).then_some(blocks.root.select)
    };
    if let (Some(old), Some(new)) = (single_select(old), single_select(new)) {
        compare_groups(&old, &new, &mut replacement);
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
    let has_other_condition = !is_by_text && old_text == new_text && old_identity != new_identity;
    let is_other_aggregate =
        |one: &Aggregate| !is_kept(one) && before.aggregates.iter().any(|known| known.text == one.text);
    let is_other_key = |(old, new): (&GroupKey, &GroupKey)| {
        !is_by_text && old.text == new.text && old.identity != new.identity
    };
    replacement.changes_condition = old_text != new_text || has_other_condition;
    replacement.changes_meaning = has_other_condition
        || grouping.aggregates.iter().any(is_other_aggregate)
        || before.by.iter().zip(&grouping.by).any(is_other_key);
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
