//! `PushQuery`: starts, reads, resumes and closes a push query in one call. `docs/protocol/README.md`
//! describes the messages.

use super::response_stream::responses;
use super::sql::settings;
use super::streaming_read::{BUFFERED_RESPONSES, Responses, asks, begin, with_ids};
use super::subscription::first_of;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::detached::run_detached;
use crate::operations::query::queries;
use crate::query::{PushId, PushResults};
use crate::query::{Settings, SqlText};
use crate::reader::{self, ReadPlan, run};
use crate::statement::Prepared;
use crate::store::background;
use futures::StreamExt as _;
use hstream_query::engine::Warning;
use hstreamdb_proto::extension::QueryWarning;
use hstreamdb_proto::extension::{PushQueryRequest, PushQueryResponse};
use hstreamdb_proto::metadata;
use prost::Message as _;
use std::pin::pin;
use tokio::sync::mpsc;
use tonic::{Request, Streaming};

pub(super) async fn push_query(
    node: &Access,
    request: Request<Streaming<PushQueryRequest>>,
) -> Result<Responses<PushQueryResponse>> {
    let tell_gaps = asks(&request, metadata::READ_GAPS);
    let short_ids = asks(&request, metadata::ID_RUNS);
    let settings = Settings { is_push: true, ..settings(node, &request)? };
    let mut requests = request.into_inner();
    let PushQueryRequest { resume_token, select, received, close, parameters } =
        first_of(&mut requests).await?;
    let id = PushId::of(&resume_token)?;
    if close {
        close_query(node, id).await?;
        return Ok(begin(tell_gaps, futures::stream::empty().boxed()));
    }
    let starts = !select.is_empty();
    if starts {
        let id = id.clone();
        let start = async move |node: Access| {
            let queries = queries(&node)?;
            let text = SqlText::new(&select, settings);
            let statement = Prepared::new(&node, SqlText { parameters: &parameters, ..text }).await;
            queries.start_push(node.caller(), &id, statement.and_then(Prepared::into_new_query)).await
        };
        run_detached(node, start).await?;
    }
    let results = node.somewhere(Right::Read)?.queries.push_results(node.caller(), &id).await?;
    results.acknowledge(received);
    let columns = if starts { Some(results.columns()?) } else { None };
    let first = columns.map(|columns| Ok(PushQueryResponse { columns, ..PushQueryResponse::default() }));
    let plan = ReadPlan { shards: vec![results.unreceived()?], max_batches: 0, tell_gaps };
    let node = node.clone();
    let (sender, receiver) = mpsc::channel(BUFFERED_RESPONSES);
    background::spawn(async move {
        let ended = async {
            tokio::select! {
                error = node.ends_read(|node| results.definition().check_read(node.caller())) => error,
                error = results.maintain() => error,
            }
        };
        let respond = |received| PushQueryResponse {
            received_records: with_ids(received, short_ids),
            ..PushQueryResponse::default()
        };
        let log = node.as_server().uncounted_log.clone();
        let memory = node.responses.clone();
        let closes = tokio::select! {
            () = run(log, plan, memory, ended, sender.clone(), respond) => return,
            closes = acknowledgements(&mut requests, &results) => closes,
            finished = report_progress(&node, &results, &sender) => finished.map(|()| false),
        };
        let outcome = match closes {
            Ok(true) => close_query(&node, id).await,
            other => other.map(drop),
        };
        // Sending fails if the client has disconnected.
        let _ = sender.send(outcome.map(|()| None)).await;
    });
    Ok(begin(tell_gaps, futures::stream::iter(first).chain(responses(receiver)).boxed()))
}

/// Sends the warnings whenever they change, and the end once the client has all rows of a query with a `LIMIT`.
async fn report_progress(
    node: &Access,
    results: &PushResults,
    sender: &reader::Responses<PushQueryResponse>,
) -> Result<()> {
    let mut finished = pin!(results.finished());
    let mut warnings = Vec::new();
    loop {
        let (current, end) = tokio::select! {
            outcome = &mut finished => outcome.map(|()| (results.warnings(), true))?,
            current = results.new_warnings(&warnings) => (current, false),
        };
        warnings = current;
        let sent = warnings.iter().cloned().map(|Warning { reason, rows, message, .. }| QueryWarning {
            reason,
            rows,
            message,
        });
        let response = PushQueryResponse { warnings: sent.collect(), end, ..PushQueryResponse::default() };
        let charge = node.responses.reserve(response.encoded_len()).await;
        if sender.send(Ok(Some((response, charge)))).await.is_err() || end {
            return Ok(());
        }
    }
}

/// Applies the client's acknowledgements until its stream ends. Returns true if the client closes the query.
async fn acknowledgements(requests: &mut Streaming<PushQueryRequest>, results: &PushResults) -> Result<bool> {
    let broken = |status: tonic::Status| ServerError::new(Class::StreamReadError, status.message());
    while let Some(request) = requests.message().await.map_err(broken)? {
        if request.close {
            return Ok(true);
        }
        results.acknowledge(request.received);
    }
    Ok(false)
}

/// Closes a query. The resume token is sufficient, so a caller that lost the read right can still clean up.
async fn close_query(node: &Access, id: PushId) -> Result<()> {
    run_detached(node, async move |node| node.cluster()?.as_server().queries.close_push(&id).await).await
}
