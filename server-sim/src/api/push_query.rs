//! `PushQuery`: starts, reads, resumes and closes a push query in one call. `docs/protocol.md` describes the messages.

use super::detached::run_detached;
use super::response_stream::responses;
use super::streaming_read::{BUFFERED_RESPONSES, Responses, asks, begin, with_ids};
use super::subscription::first_of;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node::access::Access;
use crate::query::{PushId, PushResults};
use crate::reader::{ReadPlan, run};
use crate::store::background;
use futures::StreamExt as _;
use hstreamdb_proto::api::ReadStreamResponse;
use hstreamdb_proto::extension::PushQueryRequest;
use hstreamdb_proto::metadata;
use tokio::sync::mpsc;
use tonic::{Request, Streaming};

pub(super) async fn push_query(
    node: &Access,
    request: Request<Streaming<PushQueryRequest>>,
) -> Result<Responses<ReadStreamResponse>> {
    let (tell_gaps, short_ids) = (asks(&request, metadata::READ_GAPS), asks(&request, metadata::ID_RUNS));
    let mut requests = request.into_inner();
    let PushQueryRequest { resume_token, select, received, close } = first_of(&mut requests).await?;
    let id = PushId::of(&resume_token)?;
    if close {
        close_query(node, id).await?;
        return Ok(begin(tell_gaps, futures::stream::empty().boxed()));
    }
    if !select.is_empty() {
        let id = id.clone();
        let start = async move |node: Access| {
            node.cluster()?.as_server().queries.start_push(node.caller(), &id, &select).await
        };
        run_detached(node, start).await?;
    }
    let results = node.somewhere(Right::Read)?.queries.push_results(node.caller(), &id).await?;
    results.acknowledge(received);
    let plan = ReadPlan { shards: vec![results.unreceived()?], max_batches: 0, tell_gaps };
    let (node, (sender, receiver)) = (node.clone(), mpsc::channel(BUFFERED_RESPONSES));
    background::spawn(async move {
        let ended = async {
            tokio::select! {
                error = node.ends_read(|node| results.definition().check_read(node.caller())) => error,
                error = results.maintain() => error,
            }
        };
        let respond = |received| ReadStreamResponse { received_records: with_ids(received, short_ids) };
        let (log, memory) = (node.as_server().uncounted_log.clone(), node.responses.clone());
        let closes = tokio::select! {
            () = run(log, plan, memory, ended, sender.clone(), respond) => return,
            closes = acknowledgements(&mut requests, &results) => closes,
        };
        let outcome = match closes {
            Ok(true) => close_query(&node, id).await,
            other => other.map(drop),
        };
        // Sending fails if the client has disconnected.
        let _ = sender.send(outcome.map(|()| None)).await;
    });
    Ok(begin(tell_gaps, responses(receiver)))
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
