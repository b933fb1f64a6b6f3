//! `Select`: sends a finite result page by page, as the client grants credit. `docs/reference/interfaces/protocol.md` describes the messages.

use crate::statement::select::pages::Pages;
use crate::statement::select::selection::{ReadOrigin, Selection};
use crate::statement::select::sources::Streams;
use crate::routing::forwarded_identity::default_dialect;
use crate::operations::query::queries;
use super::subscription::first_of;
use crate::error::{Class, Result, ServerError};
use crate::limits::{Charge, hand_over};
use crate::node_state::access::Access;
use crate::query::SqlText;
use crate::store::background;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use hstream_query::engine::{Command, Dialect, Statement};
use hstream_streams::status::status;
use hstreamdb_proto::extension::{SelectRequest, SelectResponse};
use prost::Message as _;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

type Responses = BoxStream<'static, Result<SelectResponse, Status>>;
type Sender = mpsc::Sender<Result<(SelectResponse, Charge), Status>>;

pub(super) async fn select(
    node: &Access,
    request: Request<Streaming<SelectRequest>>,
) -> Result<Response<Responses>, Status> {
    let (call, default_dialect) = (ReadOrigin::of(&request), default_dialect(node, request.metadata()));
    let mut requests = request.into_inner();
    let first = first_of(&mut requests).await.map_err(status)?;
    let (credit, streams) =
        (first.credit, if first.detect_push_query { Streams::Advise } else { Streams::Scan });
    let Some(selection) = classify(node, first, default_dialect).await.map_err(status)? else {
        let response = SelectResponse { is_push_query: true, end: true, ..SelectResponse::default() };
        return Ok(Response::new(stream::iter([Ok(response)]).boxed()));
    };
    let (page, rest) = selection.open(node, &call, streams).await?;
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

/// Parses the statement. Returns `None` for a push query that the client wants to have detected.
async fn classify(
    node: &Access,
    request: SelectRequest,
    default_dialect: Option<Dialect>,
) -> Result<Option<Selection>> {
    let SelectRequest { sql, parameters, detect_push_query, .. } = request;
    let queries = queries(node)?;
    if detect_push_query && let Some(sources) = queries.push_sources(node.caller(), &sql, &parameters) {
        // A stream hides a view of the same name here, because earlier releases of the client read only streams.
        for name in &sources {
            let is_stream = node.as_server().streams.by_name(name).is_some()
                && node.can_see(name)
                && queries.view_as_source(name).is_none();
            if is_stream
                || queries.view(name).await.is_err_and(|error| error.class() == Some(Class::ViewNotFound))
            {
                return Ok(None);
            }
        }
    }
    let statement = SqlText { parameters: &parameters, ..SqlText::new(&sql, default_dialect) };
    let text = match queries.parse_text(node.caller(), statement).await? {
        (Command::Statement(Statement::Select { query, emits: false, .. }), context) => {
            return Ok(Some(Selection { sql, query, context, namespace: String::new() }));
        }
        (Command::Statement(Statement::Select { .. }), _) if detect_push_query => return Ok(None),
        (Command::Statement(Statement::Select { .. }), _) => {
            "SELECT … EMIT CHANGES never ends: run it with client.query"
        }
        _ => "this call runs only a SELECT; ExecuteQuery runs other statements",
    };
    Err(ServerError::new(Class::InvalidSqlStatement, text))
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
        let permit = pages.wait_for(ready).await??;
        let page = pages.next().await?;
        let (is_last, charge) = (page.end, node.responses.reserve(page.encoded_len()).await);
        permit.send(Ok((page, charge)));
        if is_last {
            return Ok(());
        }
        credit -= 1;
    }
}
