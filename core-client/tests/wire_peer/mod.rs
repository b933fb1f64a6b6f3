//! A minimal HTTP/2 peer that sends scripted or partial responses and observes how calls end.
#![allow(dead_code)]

use bytes::{BufMut as _, Bytes, BytesMut};
use hstream_testkit::net;
use hstreamdb_proto::{api, metadata::CAPABILITIES};
use prost::Message as _;
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

/// The scripted response to a call.
pub enum Reply {
    /// A complete response.
    Message(Vec<u8>),
    /// Response headers without a body.
    Headers,
    /// No response.
    Silence,
    /// A stream reset, sent after the whole request has arrived.
    Reset(h2::Reason),
}

/// A call as it was seen on the wire.
#[derive(Debug, Clone)]
pub struct Seen {
    pub method: String,
    pub headers: http::HeaderMap,
    /// The reason, if the client reset the stream before the response.
    pub reset: Option<h2::Reason>,
}

pub struct WirePeer {
    address: SocketAddr,
    seen: Arc<Mutex<Vec<Seen>>>,
}

type Answers = Arc<dyn Fn(&str) -> Reply + Send + Sync>;

impl WirePeer {
    /// Starts a peer that describes itself as a one-node cluster and responds to other calls with `answers`.
    pub async fn start(answers: impl Fn(&str) -> Reply + Send + Sync + 'static) -> WirePeer {
        WirePeer::announcing(None, answers).await
    }

    /// Like [`start`](Self::start), with a list of capabilities in each response.
    pub async fn announcing(
        capabilities: Option<&'static str>,
        answers: impl Fn(&str) -> Reply + Send + Sync + 'static,
    ) -> WirePeer {
        let mut listener = net::Listener::bind(0).unwrap();
        let address = listener.address();
        let seen = Arc::<Mutex<Vec<Seen>>>::default();
        let answers: Answers = Arc::new(move |method| match method {
            "DescribeCluster" => Reply::Message(alone(address)),
            method => answers(method),
        });
        let record = seen.clone();
        tokio::spawn(async move {
            while let Ok(stream) = listener.accept().await {
                tokio::spawn(serve(stream, capabilities, answers.clone(), record.clone()));
            }
        });
        WirePeer { address, seen }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The calls of a method, in the order they came.
    pub fn seen(&self, method: &str) -> Vec<Seen> {
        self.seen.lock().unwrap().iter().filter(|seen| seen.method == method).cloned().collect()
    }
}

fn alone(address: SocketAddr) -> Vec<u8> {
    let node =
        api::ServerNode { id: 1, host: address.ip().to_string(), port: address.port().into(), version: None };
    api::DescribeClusterResponse { server_nodes: vec![node], ..Default::default() }.encode_to_vec()
}

async fn serve(
    stream: net::Stream,
    capabilities: Option<&'static str>,
    answers: Answers,
    seen: Arc<Mutex<Vec<Seen>>>,
) {
    let Ok(mut connection) = h2::server::handshake(stream).await else { return };
    while let Some(Ok((request, respond))) = connection.accept().await {
        let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
        let index = {
            let mut seen = seen.lock().unwrap();
            seen.push(Seen { method: method.clone(), headers: request.headers().clone(), reset: None });
            seen.len() - 1
        };
        let reply = answers(&method);
        let seen = seen.clone();
        tokio::spawn(async move {
            if let Some(reason) = answer(request, respond, capabilities, reply).await {
                seen.lock().unwrap()[index].reset = Some(reason);
            }
        });
    }
}

/// Responds to a call. Returns the client's reset reason if the response was incomplete.
async fn answer(
    request: http::Request<h2::RecvStream>,
    mut respond: h2::server::SendResponse<Bytes>,
    capabilities: Option<&'static str>,
    reply: Reply,
) -> Option<h2::Reason> {
    let mut body = request.into_body();
    while let Some(Ok(data)) = body.data().await {
        let _ = body.flow_control().release_capacity(data.len());
    }
    let mut head = http::Response::builder().header("content-type", "application/grpc").body(()).unwrap();
    if let Some(list) = capabilities {
        head.headers_mut().insert(CAPABILITIES, http::HeaderValue::from_static(list));
    }
    match reply {
        Reply::Reset(reason) => {
            respond.send_reset(reason);
            None
        }
        Reply::Silence => std::future::poll_fn(|cx| respond.poll_reset(cx)).await.ok(),
        Reply::Headers => {
            let mut stream = respond.send_response(head, false).ok()?;
            std::future::poll_fn(|cx| stream.poll_reset(cx)).await.ok()
        }
        Reply::Message(message) => {
            let mut stream = respond.send_response(head, false).ok()?;
            let mut data = BytesMut::with_capacity(message.len() + 5);
            data.put_u8(0);
            data.put_u32(message.len() as u32);
            data.put_slice(&message);
            // The client may reset the stream before it has received all of an oversized message.
            stream.send_data(data.freeze(), false).ok()?;
            let mut trailers = http::HeaderMap::new();
            trailers.insert("grpc-status", http::HeaderValue::from_static("0"));
            stream.send_trailers(trailers).ok()?;
            None
        }
    }
}
