//! Finds the stopped queries, full tables and failed or unhealthy connectors of a server before 0.9.

use super::report::Severity;
use hstreamdb::{Client, ConnectorHealth, ErrorKind, Result};
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// A query, a view, a table or a connector that does not do its work.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StoppedWork {
    /// `query`, `view`, `table` or `connector`.
    pub(crate) kind: &'static str,
    pub(crate) notice: String,
    pub(crate) advice: String,
    pub(crate) severity: Severity,
}

/// Returns the stopped work that the token may see.
pub(crate) async fn find(client: &Client) -> Result<Vec<StoppedWork>> {
    let (queries, connectors) = tokio::try_join!(list(client, "queries"), list(client, "connectors"))?;
    let mut health = match client.check_connectors().await {
        Err(error) if error.kind() == ErrorKind::Unimplemented => Vec::new(),
        health => health?,
    };
    // The line of a failed connector has its other problems too.
    health.retain(|one| {
        !connectors.iter().any(|listed| listed["name"] == one.name && listed["status"] == "FAILED")
    });
    let stopped = queries
        .iter()
        .filter_map(of_query)
        .chain(queries.iter().flat_map(of_source_table))
        .chain(connectors.iter().filter_map(of_connector));
    Ok(stopped.chain(health.into_iter().flat_map(of_health)).collect())
}

async fn list(client: &Client, kind: &str) -> Result<Vec<Json>> {
    let mut rows = client.execute_query(&format!("SHOW {};", kind.to_uppercase())).await?;
    Ok(match rows.pop().and_then(|mut row| row.remove(kind)) {
        Some(Json::Array(all)) => all,
        _ => Vec::new(),
    })
}

/// A query that a user has terminated counts only if it is a table, which still accepts writes.
fn of_query(query: &Json) -> Option<StoppedWork> {
    let text = |field| query.get(field).and_then(Json::as_str);
    let is_set =
        |field| query.get(field).is_some_and(|value| !matches!(value, Json::Null | Json::Bool(false)));
    let id = text("id")?;
    let trouble = text("trouble");
    let (kind, name) = match text("type")? {
        _ if is_set("isTable") => ("table", text("resultName")?),
        "CreateViewAs" => ("view", text("resultName")?),
        _ => ("query", id),
    };
    let resume = format!("RESUME QUERY {id} continues it");
    let (state, advice) = match text("status")? {
        "TASK_ABORTED" if is_set("neededMemoryBytes") => {
            ("waits for memory", format!("free memory on its node or raise the limit; {resume}"))
        }
        "TASK_ABORTED" => ("is aborted", format!("correct the cause; {resume}")),
        "TASK_RESUMING" if trouble.is_some() => {
            ("has failed", "correct the cause; the node keeps retrying".to_owned())
        }
        "TASK_PAUSED" => ("is paused", resume),
        "TASK_TERMINATED" if kind == "table" => ("is terminated", resume),
        _ if is_set("isFull") => {
            ("accepts only deletions", "make room; it then continues by itself".to_owned())
        }
        _ => return None,
    };
    let cause = trouble.map_or_else(String::new, |trouble| format!(": {trouble}"));
    Some(StoppedWork {
        kind,
        notice: format!("{name} {state}{cause}"),
        advice,
        severity: match text("status")? {
            _ if is_set("isFull") => Severity::Critical,
            "TASK_ABORTED" | "TASK_RESUMING" => Severity::Error,
            _ => Severity::Warning,
        },
    })
}

fn of_source_table(query: &Json) -> Vec<StoppedWork> {
    let differences = query.get("sourceDifferences").and_then(Json::as_array).into_iter().flatten();
    let work = |notice: &str| StoppedWork {
        kind: "table",
        notice: notice.to_owned(),
        advice: "the warnings of a SELECT from the table have the details".to_owned(),
        severity: Severity::Warning,
    };
    differences.filter_map(Json::as_str).map(work).collect()
}

fn of_connector(connector: &Json) -> Option<StoppedWork> {
    let text = |field| connector.get(field).and_then(Json::as_str);
    let name = text("name").filter(|_| text("status") == Some("FAILED"))?;
    Some(StoppedWork {
        kind: "connector",
        notice: format!("{name}: {}", text("dockerStatus").unwrap_or("failed")),
        advice: format!("`hstream connector logs {name}` has the details"),
        severity: Severity::Error,
    })
}

/// Tables with the same problem share a line. Those that are being copied or are catching up need no operator.
fn of_health(ConnectorHealth { name, tables, warnings, retry, .. }: ConnectorHealth) -> Vec<StoppedWork> {
    let mut wrong = BTreeMap::<_, Vec<String>>::new();
    for one in tables.into_iter().filter(|one| matches!(&*one.state, "stale" | "failed")) {
        wrong.entry((one.state, one.reason)).or_default().push(one.table);
    }
    let tables = wrong.into_iter().map(|((state, reason), names)| {
        let noun = if names.len() == 1 { "table" } else { "tables" };
        format!("{state} {noun} {}: {reason}", names.join(", "))
    });
    let notices = tables.chain(warnings).chain(retry.map(|retry| format!("retrying: {}", retry.reason)));
    let work = |notice| StoppedWork {
        kind: "connector",
        notice: format!("{name}: {notice}"),
        advice: format!("`hstream connector describe {name}` has the details"),
        severity: Severity::Warning,
    };
    notices.map(work).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn stopped_and_full_work_is_named_and_healthy_work_is_not() {
        let notice = |status: &str, more: Json| {
            let mut query = json!({"id": "q", "resultName": "r", "type": "CreateViewAs", "status": status});
            query.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            of_query(&query).map_or_else(String::new, |found| format!("{} {}", found.kind, found.notice))
        };
        assert_eq!(notice("TASK_RUNNING", json!({"trouble": "waits for a shard", "isFull": false})), "");
        assert_eq!(notice("TASK_TERMINATED", json!({})), "");
        assert_eq!(notice("TASK_ABORTED", json!({"trouble": "why"})), "view r is aborted: why");
        assert_eq!(notice("TASK_ABORTED", json!({"neededMemoryBytes": 5})), "view r waits for memory");
        assert_eq!(
            notice("TASK_RUNNING", json!({"isTable": true, "isFull": true})),
            "table r accepts only deletions"
        );
        assert_eq!(of_source_table(&json!({"sourceDifferences": ["why"]}))[0].notice, "why");
        let connector =
            |status| of_connector(&json!({"name": "c", "status": status, "dockerStatus": "failed: 503"}));
        assert_eq!((connector("RUNNING"), &*connector("FAILED").unwrap().notice), (None, "c: failed: 503"));
    }
}
