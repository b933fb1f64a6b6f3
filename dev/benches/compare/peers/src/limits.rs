//! Measures this machine's upper limits for the same bytes: synced writes, gRPC transfers and memory copies.

use std::convert::Infallible;
use std::fs::File;
use std::future::{Ready, ready};
use std::hint::black_box;
use std::io::Write;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::StreamExt;
use tonic::codegen::Service;
use tonic::server::{Grpc, NamedService, UnaryService};
use tonic::transport::{Channel, Server, server::TcpIncoming};
use tonic::{Request, Response, Status, body::Body};
use tonic_prost::ProstCodec;

use crate::Result;
use crate::work::Clock;

/// Bytes per write, send or copy: the size of a full producer batch.
const BATCH: usize = 512 * 1024;
/// Maximum number of batches in flight.
const IN_FLIGHT: usize = 4;

/// Returns JSON with the rate and CPU use for `count` records of `size` bytes: on disk, over gRPC and in memory.
pub fn measure(folder: &str, count: usize, size: usize) -> Result<String> {
    let batches = (count * size).div_ceil(BATCH);
    let batch = vec![b'x'; BATCH];

    let path = Path::new(folder).join("limits");
    let clock = Clock::start();
    let mut file = File::create(&path)?;
    for _ in 0..batches {
        file.write_all(&batch)?;
        file.sync_data()?;
    }
    let disk = clock.stop(count);
    std::fs::remove_file(&path)?;

    let grpc = send(batch.clone().into(), batches, count)?;

    let mut copy = vec![0; BATCH];
    let clock = Clock::start();
    for _ in 0..batches {
        copy.copy_from_slice(black_box(&batch));
        black_box(&mut copy);
    }
    let memory = clock.stop(count);
    Ok(format!("{{\"write_and_sync\": {disk}, \"grpc\": {grpc}, \"copy\": {memory}}}"))
}

#[tokio::main]
async fn send(batch: Bytes, batches: usize, count: usize) -> Result<String> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = format!("http://{}", listener.local_addr()?);
    let window = Some(16 << 20);
    let server = Server::builder()
        .initial_stream_window_size(window)
        .initial_connection_window_size(window)
        .add_service(Sink)
        .serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true)));
    tokio::spawn(server);
    let channel = Channel::from_shared(address)?.connect().await?;
    let clock = Clock::start();
    let sent = futures::stream::iter(0..batches)
        .map(|_| {
            let mut client = tonic::client::Grpc::new(channel.clone());
            let content = batch.clone();
            async move {
                client.ready().await?;
                let path = http::uri::PathAndQuery::from_static("/limits.Sink/Take");
                let codec = ProstCodec::<Batch, Taken>::default();
                let answer = client.unary(Request::new(Batch { content }), path, codec).await?;
                Ok::<_, Box<dyn std::error::Error + Send + Sync>>(answer.into_inner().bytes)
            }
        })
        .buffered(IN_FLIGHT)
        .collect::<Vec<_>>()
        .await;
    let measurements = clock.stop(count);
    for taken in sent {
        assert_eq!(taken?, batch.len() as u64);
    }
    Ok(measurements)
}

#[derive(Clone, PartialEq, prost::Message)]
struct Batch {
    #[prost(bytes = "bytes", tag = "1")]
    content: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Taken {
    #[prost(uint64, tag = "1")]
    bytes: u64,
}

/// A gRPC service that returns the size of each batch.
#[derive(Clone)]
struct Sink;

impl NamedService for Sink {
    const NAME: &'static str = "limits.Sink";
}

impl UnaryService<Batch> for Sink {
    type Response = Taken;
    type Future = Ready<std::result::Result<Response<Taken>, Status>>;

    fn call(&mut self, request: Request<Batch>) -> Self::Future {
        ready(Ok(Response::new(Taken { bytes: request.get_ref().content.len() as u64 })))
    }
}

impl Service<http::Request<Body>> for Sink {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = std::result::Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::result::Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(
            async move { Ok(Grpc::new(ProstCodec::<Taken, Batch>::default()).unary(Sink, request).await) },
        )
    }
}
