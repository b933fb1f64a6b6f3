//! Produces the plain-text query plan for `EXPLAIN`.

use crate::group_by::{GRACE_MS, KEEP_MS};
use crate::parser::{Grouping, Item, Select};
use crate::window::Window;

/// One sentence per step.
pub(crate) fn explain(select: &Select) -> String {
    let mut steps = vec![format!("Reads each record of {}.", select.query.sources.join(" and "))];
    if let Some((_, condition)) = &select.filter {
        steps.push(format!("Keeps those where {condition} is TRUE."));
    }
    if let Some(grouping) = &select.grouping {
        grouped(grouping, &mut steps);
    }
    let items = select.items.iter().filter_map(|item| match item {
        Item::All => Some("all members"),
        Item::Member(name, _) => Some(name.as_str()),
        Item::Key(_) => None,
    });
    let has_key = select.items.iter().any(|item| matches!(item, Item::Key(_)));
    let (each, key) = match &select.grouping {
        Some(Grouping { is_final: true, .. }) => {
            ("each group once its window has closed", GROUP_KEY_DESCRIPTION)
        }
        Some(_) => ("each group that has changed", GROUP_KEY_DESCRIPTION),
        None => ("each", "the same key"),
    };
    let items = items.collect::<Vec<_>>().join(", ");
    if select.query.is_view {
        let keep = select.grouping.as_ref().filter(|grouping| grouping.window.is_some());
        let keep = keep.map(|grouping| lasting(grouping.keep.unwrap_or(KEEP_MS)));
        steps.push(format!("Holds {items} of each group for SELECT."));
        steps.extend(keep.map(|keep| format!("Forgets a group {keep} after its window has closed.")));
        return steps.join("\n");
    }
    let key = if has_key { "a key of its own" } else { key };
    steps.push(format!("Gives a record for {each}, with {items} and {key}."));
    steps.join("\n")
}

const GROUP_KEY_DESCRIPTION: &str = "the values of GROUP BY as its key";

fn grouped(grouping: &Grouping, steps: &mut Vec<String>) {
    if let Some(window) = grouping.window {
        let time = grouping.time.as_ref().map_or("append time", |(_, text)| text);
        let window = match window {
            Window::Hop { size, step } if size == step => format!("windows of {}", lasting(size)),
            Window::Hop { size, step } => {
                format!("windows of {}, one every {}", lasting(size), lasting(step))
            }
            Window::Session { gap } => format!("sessions, which end when none has come for {}", lasting(gap)),
        };
        let grace = lasting(grouping.grace.unwrap_or(GRACE_MS));
        steps.push(format!("Divides them by {time} into {window}. A window closes {grace} after its end."));
    }
    let by: Vec<&str> = grouping.by.iter().map(|(_, text)| text.as_str()).collect();
    let by = if by.is_empty() {
        "Takes all as one group".to_owned()
    } else {
        format!("Groups them by {}", by.join(", "))
    };
    let aggregates: Vec<&str> = grouping.aggregates.iter().map(|aggregate| aggregate.text.as_str()).collect();
    steps.push(match aggregates.as_slice() {
        [] => format!("{by}."),
        aggregates => format!("{by}, with {} of each group.", aggregates.join(", ")),
    });
    if let Some(ttl) = grouping.ttl {
        steps.push(format!("Forgets a group {} after its last record.", lasting(ttl)));
    }
    if let Some((_, condition)) = &grouping.having {
        steps.push(format!("Keeps the groups where {condition} is TRUE."));
    }
}

/// Formats milliseconds in the largest unit that divides them.
fn lasting(ms: i64) -> String {
    let units = [(86_400_000, "day"), (3_600_000, "hour"), (60_000, "minute"), (1000, "second")];
    let (each, unit) =
        units.into_iter().find(|(each, _)| ms >= *each && ms % each == 0).unwrap_or((1000, "second"));
    let count = ms / each;
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use crate::Sql;
    use hstream_query::Engine;
    use hstream_query::engine::Statement;

    #[test]
    fn a_query_is_explained_in_words() {
        let explained = |text: &str| match Sql.read(text).unwrap() {
            Statement::Explain(query) => Sql.explain(&query).unwrap(),
            other => panic!("{other:?}"),
        };
        assert_eq!(
            explained("EXPLAIN SELECT line, delay / 60 AS minutes FROM rides WHERE delay > 300;"),
            "Reads each record of rides.\nKeeps those where delay > 300 is TRUE.\nGives a record for each, with line, minutes and the same key."
        );
        assert_eq!(
            explained("EXPLAIN SELECT line, MAX(delay) AS top FROM rides GROUP BY line HAVING COUNT(*) > 2;"),
            "Reads each record of rides.\nGroups them by line, with MAX(delay), COUNT(*) of each group.\nKeeps the groups where COUNT(*) > 2 is TRUE.\nGives a record for each group that has changed, with line, top and the values of GROUP BY as its key."
        );
        assert_eq!(
            explained(
                "EXPLAIN SELECT line FROM HOP(rides, at, INTERVAL 60 MINUTES, INTERVAL 90 SECONDS) GROUP BY line EMIT FINAL;"
            ),
            "Reads each record of rides.\nDivides them by at into windows of 1 hour, one every 90 seconds. A window closes 1 minute after its end.\nGroups them by line.\nGives a record for each group once its window has closed, with line, window_start, window_end and the values of GROUP BY as its key."
        );
        assert_eq!(
            explained(
                "EXPLAIN CREATE VIEW v AS SELECT COUNT(*) AS n FROM SESSION(s, INTERVAL 2 DAY) GROUP BY a WITH (KEEP = INTERVAL 1 HOUR, GRACE = INTERVAL 0 SECONDS);"
            ),
            "Reads each record of s.\nDivides them by append time into sessions, which end when none has come for 2 days. A window closes 0 seconds after its end.\nGroups them by a, with COUNT(*) of each group.\nHolds n, window_start, window_end of each group for SELECT.\nForgets a group 1 hour after its window has closed."
        );
        assert_eq!(
            explained("EXPLAIN CREATE STREAM b AS SELECT *, a AS @key FROM s;"),
            "Reads each record of s.\nGives a record for each, with all members and a key of its own."
        );
    }
}
