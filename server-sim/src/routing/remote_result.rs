//! A result on the node that owns the view.

use super::call::server_error;
use super::origin::Origin;
use super::peer::{Peer, PeerCalls};
use crate::error::{Code, Result, ServerError};
use crate::query::ResultPage;
use futures::StreamExt as _;
use hstreamdb_proto::extension::{SELECT, SelectRequest};
use http::uri::PathAndQuery;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// The number of pages that the owner may send ahead.
const CREDIT: u32 = 2;

/// A whole result with encoded rows. A decoded `Struct` takes about thirty times the memory of its encoding.
///
/// It has the wire format of `CommandQueryResponse` and of `ExecuteViewQueryResponse`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EncodedRows {
    /// Each is an encoded `Struct`.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub rows: Vec<bytes::Bytes>,
}

/// An open `Select` call to the owner.
pub(crate) struct RemoteResult {
    owner: Peer,
    /// Holds at most one request per received page.
    requests: mpsc::UnboundedSender<SelectRequest>,
    responses: Streaming<ResultPage>,
}

impl RemoteResult {
    /// Starts the call.
    ///
    /// # Errors
    /// The owner's error. UNAVAILABLE if it is unreachable.
    pub(crate) async fn open(owner: &Peer, request: SelectRequest) -> Result<Self> {
        let (requests, receiver) = mpsc::unbounded_channel();
        let first = SelectRequest { credit: CREDIT, ..request };
        let messages = futures::stream::iter([first]).chain(UnboundedReceiverStream::new(receiver)).boxed();
        let call = |mut calls: PeerCalls, request| async move {
            calls.ready().await.map_err(|error| Status::from_error(error.into()))?;
            calls.streaming(request, PathAndQuery::from_static(SELECT), ProstCodec::default()).await
        };
        let origin = Origin::of(&Request::new(()));
        let responses = owner.open_read(&origin, messages, call).await.map_err(server_error)?;
        Ok(RemoteResult { owner: owner.clone(), requests, responses: responses.into_inner() })
    }

    /// Receives the next page.
    ///
    /// # Errors
    /// The owner's error. UNAVAILABLE if it is lost.
    pub(crate) async fn page(&mut self) -> Result<ResultPage> {
        let page = self.owner.unless_lost(self.responses.message()).await.map_err(server_error)?;
        let page = page.ok_or_else(|| {
            ServerError::plain(Code::Unavailable, self.owner.unreachable_reason("it ended the call early"))
        })?;
        if !page.end {
            // If the call has ended, the response stream has the reason.
            let _ = self.requests.send(SelectRequest { credit: 1, ..SelectRequest::default() });
        }
        Ok(page)
    }
}
