//! `Select`: sends a finite result page by page, as the client grants credit. `docs/protocol/README.md`
//! describes the messages.

use super::sql::{options, settings, wrong_call};
use super::subscription::first_of;
use crate::error::{Class, Result, ServerError};
use crate::limits::{Charge, hand_over};
use crate::node_state::access::Access;
use crate::query::ResultPage;
use crate::query::SqlText;
use crate::routing::call::Call;
use crate::statement::{Options, Outcome, OutcomeKind, Pages, Prepared, Streams, follows_streams};
use crate::store::background;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use hstream_streams::status::status;
use hstreamdb_proto::extension::SelectRequest;
use prost::Message as _;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

type Responses = BoxStream<'static, Result<ResultPage, Status>>;
type Sender = mpsc::Sender<Result<(ResultPage, Charge), Status>>;

pub(super) async fn select(
    node: &Access,
    request: Request<Streaming<SelectRequest>>,
) -> Result<Response<Responses>, Status> {
    let call = Call::of(&request);
    let options = options(&request);
    let settings = settings(node, &request).map_err(status)?;
    let mut requests = request.into_inner();
    let SelectRequest { sql, parameters, credit, detect_push_query, .. } =
        first_of(&mut requests).await.map_err(status)?;
    let text = SqlText { parameters: &parameters, ..SqlText::new(&sql, settings) };
    if detect_push_query && follows_streams(node, text).await.map_err(status)? {
        return Ok(push_query_detected());
    }
    let statement = Prepared::of_call(node, &call, text).await.map_err(status)?;
    match statement.kind() {
        OutcomeKind::Rows => {}
        OutcomeKind::Changes if detect_push_query => return Ok(push_query_detected()),
        OutcomeKind::Changes => {
            return Err(wrong_call("SELECT … EMIT CHANGES never ends: run it with client.query"));
        }
        OutcomeKind::Reply => {
            return Err(wrong_call("this call runs only a SELECT; ExecuteQuery runs other statements"));
        }
    }
    let options =
        Options { streams: if detect_push_query { Streams::Advise } else { Streams::Scan }, ..options };
    let (page, rest) = statement.run(&call, options).await.and_then(Outcome::into_rows).map_err(status)?;
    let charge = node.responses.reserve(page.encoded_len()).await;
    let (sender, mut receiver) = mpsc::channel(1);
    if let Some(pages) = rest {
        let node = node.clone();
        background::spawn(async move {
            let outcome = tokio::select! {
                outcome = send_rest(&node, pages, requests, credit, &sender) => outcome,
                () = sender.closed() => return,
            };
            // The snapshot or scan is released by now. Sending fails if the client has disconnected.
            if let Err(error) = outcome {
                let _ = sender.send(Err(error)).await;
            }
        });
    }
    let pages =
        stream::iter([Ok((page, charge))]).chain(stream::poll_fn(move |context| receiver.poll_recv(context)));
    let pages = pages.map(|page| {
        let (page, charge) = page?;
        hand_over(charge);
        Ok(page)
    });
    Ok(Response::new(pages.boxed()))
}

fn push_query_detected() -> Response<Responses> {
    let response = ResultPage { is_push_query: true, end: true, ..ResultPage::default() };
    Response::new(stream::iter([Ok(response)]).boxed())
}

async fn send_rest(
    node: &Access,
    mut pages: Pages,
    mut requests: Streaming<SelectRequest>,
    mut credit: u32,
    sender: &Sender,
) -> Result<(), Status> {
    loop {
        let ready = async {
            while credit == 0 {
                let closed = || {
                    ServerError::new(
                        Class::StreamReadClose,
                        "the client closed its side without credit for the next page",
                    )
                };
                credit = requests.message().await?.ok_or_else(|| status(closed()))?.credit;
            }
            sender.reserve().await.map_err(|_| Status::cancelled("the client has disconnected"))
        };
        let permit = pages.wait_for(ready).await.map_err(status)??;
        let page = pages.next().await.map_err(status)?;
        let is_last = page.end;
        let charge = node.responses.reserve(page.encoded_len()).await;
        permit.send(Ok((page, charge)));
        if is_last {
            return Ok(());
        }
        credit -= 1;
    }
}
