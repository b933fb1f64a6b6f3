//! Produces the plain-text query plan for `EXPLAIN`.

use crate::binding::{self, Purpose};
use crate::logical::select::{Grouping, Item, Select};
use crate::operators::group_by;
use crate::planning;
use hstream_query::engine::{Context, Query, SqlError};

/// Describes a query. One that cannot run continuously is described as it would run once.
pub(crate) fn describe(query: &Query, context: &Context) -> Result<String, SqlError> {
    let continuous = binding::blocks(query, context, Purpose::Stream).and_then(|blocks| {
        match planning::is_pipeline(&blocks, context) {
            true => planning::continuous(blocks, context).map(|(pipeline, _)| pipeline.describe()),
            false => Ok(explain(&blocks.root.select)),
        }
    });
    let Err(error) = continuous else { return continuous };
    // A finite query reads the rows of a view, not its sources.
    let mut context = context.clone();
    context.sources.clear();
    match binding::blocks(query, &context, Purpose::Read)? {
        _ if query.is_view || binding::emits(query, &context) => Err(error),
        blocks if blocks.is_simple() => Ok(explain(&blocks.root.select)),
        _ => {
            let plan = planning::finite(query, &context)?.pipeline.describe();
            Ok(format!("{plan}\nThis query runs only over stored records: {}.", error.text))
        }
    }
}

/// One sentence per step.
fn explain(select: &Select) -> String {
    steps(select, false).join("\n")
}

/// `ends` is set if the query is known to run once.
pub(super) fn steps(select: &Select, ends: bool) -> Vec<String> {
    let mut steps = vec![match select.query.sources.first() {
        Some(source) => format!("Reads each record of {source}."),
        None => "Starts with one empty row.".to_owned(),
    }];
    if let Some((_, condition)) = &select.filter {
        steps.push(format!("Keeps the rows where {condition} is TRUE."));
    }
    if let Some(grouping) = &select.grouping {
        steps.extend(group_by::describe(grouping, select.query.is_view));
    }
    let items = select.items.iter().filter_map(|item| match item {
        Item::All => Some("all fields"),
        Item::Field(name, _) => Some(name.as_str()),
        Item::Key(_) => None,
    });
    let items = items.collect::<Vec<_>>().join(", ");
    let each = match &select.grouping {
        Some(Grouping { is_final: true, .. }) => "each group when its window closes",
        Some(Grouping { is_distinct: true, .. }) => "each new group",
        Some(_) => "each group that has changed",
        None => "each row",
    };
    let key = match select.grouping {
        _ if select.items.iter().any(|item| matches!(item, Item::Key(_))) => "@key",
        Some(_) => "the GROUP BY values",
        None => "that of the source record",
    };
    let is_read = ends
        || select.query.sources.is_empty()
        || select.is_distinct
        || !select.order.is_empty()
        || select.offset > 0;
    steps.push(match select.query.is_view {
        true => format!("Stores {items} of each group for view reads."),
        false if is_read => format!("Returns {items}."),
        false => format!("Emits {items} for {each}. The key is {key}."),
    });
    steps.extend(select.is_distinct.then(|| "Removes duplicate rows.".to_owned()));
    steps.extend((!select.order.is_empty()).then(|| "Sorts the rows.".to_owned()));
    steps.extend(
        (select.distinct_keys > 0).then(|| "Keeps the first row for each DISTINCT ON value.".to_owned()),
    );
    steps.extend((select.offset > 0).then(|| format!("Skips the first {} rows.", select.offset)));
    steps.extend(select.limit.map(|limit| format!("Ends after {limit} rows.")));
    steps
}

#[cfg(test)]
mod tests {
    use crate::testing;
    use hstream_query::engine::Action;

    fn explained(text: &str) -> String {
        match testing::parsed(&format!("EXPLAIN {text}")).unwrap() {
            Action::Explain(query) => testing::plan_text(&query).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_query_is_explained_in_words() {
        assert_eq!(
            explained("SELECT line, delay / 60 AS minutes FROM rides WHERE delay > 300 EMIT CHANGES LIMIT 5"),
            "Reads each record of rides.\nKeeps the rows where delay > 300 is TRUE.\nEmits line, minutes for each row. The key is that of the source record.\nEnds after 5 rows."
        );
        assert_eq!(
            explained("SELECT line, MAX(delay) AS top FROM rides GROUP BY line HAVING COUNT(*) > 2"),
            "Reads each record of rides.\nGroups the rows by line, and computes MAX(delay), COUNT(*).\nKeeps every group, unless TTL is set.\nKeeps the groups where COUNT(*) > 2 is TRUE.\nEmits line, top for each group that has changed. The key is the GROUP BY values."
        );
        assert_eq!(
            explained("CREATE STREAM b AS SELECT *, a AS @key FROM s"),
            "Reads each record of s.\nEmits all fields for each row. The key is @key."
        );
        assert_eq!(
            explained("SELECT DISTINCT a FROM v ORDER BY a"),
            "Reads each record of v.\nReturns a.\nRemoves duplicate rows.\nSorts the rows."
        );
    }

    #[test]
    fn windows_are_explained_with_their_options() {
        let text = explained(
            "CREATE VIEW v AS SELECT COUNT(*) AS n FROM SESSION(s, at, INTERVAL 2 DAY) GROUP BY a WITH (KEEP = INTERVAL 1 HOUR, GRACE = INTERVAL 5 SECONDS)",
        );
        for part in [
            "Divides the rows by at into",
            "2 days",
            "1 hour",
            "5 seconds",
            "Stores n, window_start, window_end",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
