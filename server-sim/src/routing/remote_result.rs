//! A result on the node that owns the view.

use crate::api::encoded_rows::{EXECUTE_IN_NAMESPACE, EncodedRows};
use super::origin::Origin;
use super::peer::{Peer, PeerCalls};
use futures::StreamExt as _;
use hstreamdb_proto::api::ExecuteViewQueryWithNamespaceRequest;
use hstreamdb_proto::extension::{SELECT, SelectRequest, SelectResponse};
use http::uri::PathAndQuery;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// The number of pages that the owner may send ahead.
const CREDIT: u32 = 2;

/// An open `Select` call to the owner.
pub(crate) struct RemoteResult {
    owner: Peer,
    /// Holds at most one request per received page.
    requests: mpsc::UnboundedSender<SelectRequest>,
    responses: Streaming<SelectResponse>,
}

impl RemoteResult {
    /// Starts the call.
    ///
    /// # Errors
    /// The owner's error, which is UNIMPLEMENTED from an earlier release. UNAVAILABLE if it is unreachable.
    pub(crate) async fn open(owner: &Peer, origin: &Origin, request: SelectRequest) -> Result<Self, Status> {
        let (requests, receiver) = mpsc::unbounded_channel();
        let first = SelectRequest { credit: CREDIT, ..request };
        let messages = futures::stream::iter([first]).chain(UnboundedReceiverStream::new(receiver)).boxed();
        let call = |mut calls: PeerCalls, request| async move {
            calls.ready().await.map_err(|error| Status::from_error(error.into()))?;
            calls.streaming(request, PathAndQuery::from_static(SELECT), ProstCodec::default()).await
        };
        let responses = owner.call(origin, messages, call).await?.into_inner();
        Ok(RemoteResult { owner: owner.clone(), requests, responses })
    }

    /// Receives the next page.
    ///
    /// # Errors
    /// The owner's error. UNAVAILABLE if it is lost.
    pub(crate) async fn page(&mut self) -> Result<SelectResponse, Status> {
        let page = self.owner.unless_lost(self.responses.message()).await?;
        let page = page
            .ok_or_else(|| Status::unavailable(self.owner.unreachable_reason("it ended the call early")))?;
        if !page.end {
            // If the call has ended, the response stream has the reason.
            let _ = self.requests.send(SelectRequest { credit: 1, ..SelectRequest::default() });
        }
        Ok(page)
    }
}

/// Reads the whole result with a unary call, which every release has and which takes a namespace.
///
/// # Errors
/// The owner's error. UNAVAILABLE if it is unreachable.
pub(crate) async fn single_page(
    owner: &Peer,
    origin: &Origin,
    request: ExecuteViewQueryWithNamespaceRequest,
) -> Result<SelectResponse, Status> {
    let call = |mut calls: PeerCalls, request: Request<_>| async move {
        calls.ready().await.map_err(|error| Status::from_error(error.into()))?;
        calls.unary(request, PathAndQuery::from_static(EXECUTE_IN_NAMESPACE), ProstCodec::default()).await
    };
    let EncodedRows { rows } = owner.call(origin, request, call).await?.into_inner();
    Ok(SelectResponse { rows, end: true, ..SelectResponse::default() })
}
