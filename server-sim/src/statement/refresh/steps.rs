//! Refreshes the readers of a cascade. It skips those that are current, so it can be repeated.

use super::intention::is_temporary;
use crate::error::{Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Cascade, refresh_statement};
use crate::routing::placement::without_redirect;
use crate::statement::cascade::RunStep;
use crate::statement::view_sinks::ViewSink;
use hstream_query::engine::{StatePolicy, quoted_name};

/// Returns the warnings of the readers.
pub(super) async fn run(node: &Access, cascade: &Cascade, run_step: RunStep) -> Result<Vec<String>> {
    let queries = queries(node)?;
    let mut warnings = Vec::new();
    for (id, state) in &cascade.queries {
        let query = async {
            if queries.is_outdated(id).await? { queries.named(id).await.map(Some) } else { Ok(None) }
        };
        let query = query.await.map_err(|error| interrupted(cascade, &format!("query {id}"), error))?;
        let Some(query) = query else { continue };
        if let Some(obstacle) = query.refresh_obstacle() {
            warnings.push(obstacle);
            continue;
        }
        let reader = query.reader_id().to_string();
        let sql = refresh_statement(id, state.as_deref(), cascade.is_online);
        let reply = run_step(node, sql).await.map_err(|error| interrupted(cascade, &reader, error))?;
        warnings.extend(reply.warnings.iter().map(|text| format!("{reader}: {text}")));
    }
    if cascade.exported.is_empty() {
        return Ok(warnings);
    }
    let views = Vec::from_iter(cascade.exported.iter().map(String::as_str));
    for sink in ViewSink::of(node, &views).await.map_err(|error| interrupted(cascade, "a sink", error))? {
        let warning = sink.refresh(node, cascade.keeps_state.then_some(StatePolicy::Keep)).await;
        warnings.extend(
            warning.map_err(|error| interrupted(cascade, &format!("connector {}", sink.name), error))?,
        );
    }
    Ok(warnings)
}

/// The result has no JSON body, because a body tells clients that nothing was applied.
fn interrupted(cascade: &Cascade, reader: &str, error: ServerError) -> ServerError {
    let error = without_redirect(error);
    let view = quoted_name(&cascade.view);
    let outlook = match is_temporary(&error) {
        true => "the server tries again by itself".to_owned(),
        false => format!("REFRESH VIEW {view} WITH (CASCADE = TRUE) continues once this is corrected"),
    };
    let advice = if cascade.is_online || is_temporary(&error) {
        ""
    } else {
        "; WITH (ONLINE = TRUE) checks all readers first"
    };
    let text = format!(
        "{view} has its new definition, but {reader} and the readers after it keep the previous one; {outlook}: {}{advice}",
        error.detail()
    );
    ServerError::plain(error.code(), text)
}
