//! Tests of rejected connections: too many, too slow, or not HTTP/2.

use crate::support::*;
use bytes::{BufMut as _, Bytes, BytesMut};
use hstream_server::limits::Limits;
use hstream_server::node::{Node, NodeConfig};
use hstreamdb_proto::api::*;
use http::HeaderMap;
use prost::Message;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

async fn start(data_dir: &Path, limits: Limits) -> Node {
    let config = NodeConfig { port: 0, data_dir: data_dir.to_owned(), limits, ..NodeConfig::default() };
    Node::start(config).await.unwrap()
}

async fn socket(node: &Node) -> TcpStream {
    TcpStream::connect(node.address()).await.unwrap()
}

/// Reads until the server closes the connection, which it must do before the deadline.
async fn until_closed(socket: &mut TcpStream) -> Vec<u8> {
    let mut said = Vec::new();
    let end = tokio::time::timeout(DEADLINE, socket.read_to_end(&mut said)).await;
    // A reset also counts as closed.
    let _ = end.expect("the server closes the connection");
    said
}

#[tokio::test]
async fn excess_connections_are_closed_until_a_slot_is_free() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), Limits { max_connections: 2, ..Limits::default() }).await;
    let first = connect(node.address().port()).await;
    let mut second = connect(node.address().port()).await;
    for _ in 0..20 {
        assert_eq!(until_closed(&mut socket(&node).await).await, b"");
    }
    second.describe_cluster(()).await.unwrap();
    drop(first);
    hstream_testkit::eventually("there is room again", DEADLINE, || async {
        let channel = tonic::transport::Channel::from_shared(format!("http://{}", node.address())).unwrap();
        let mut client =
            hstreamdb_proto::api::h_stream_api_client::HStreamApiClient::new(channel.connect().await.ok()?);
        client.describe_cluster(()).await.ok()
    })
    .await;
    drop(second);
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn non_http2_connection_is_closed_at_the_first_invalid_byte() {
    let dir = tempfile::tempdir().unwrap();
    // The opening timeout is long, so only the invalid bytes can cause the close.
    let node = start(dir.path(), Limits { opening: Duration::from_secs(3600), ..Limits::default() }).await;
    let garbage = vec![0xa5; 1024 * 1024];
    let requests: [&[u8]; 5] = [
        b"GET / HTTP/1.1\r\nhost: a\r\n\r\n",
        b"\x16\x03\x01\x02\x00\x01",
        b"P_",
        &garbage,
        b"PRI * HTTP/2.0\r\n\r\nXX",
    ];
    for request in requests {
        let mut socket = socket(&node).await;
        // The server may close before everything is sent.
        let _ = socket.write_all(request).await;
        assert_eq!(until_closed(&mut socket).await, b"");
    }
    connect(node.address().port()).await.describe_cluster(()).await.unwrap();
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn slow_preface_is_accepted_only_within_the_opening_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), Limits { opening: Duration::from_millis(300), ..Limits::default() }).await;
    let mut silent = socket(&node).await;
    assert_eq!(until_closed(&mut silent).await, b"");
    let mut half = socket(&node).await;
    half.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r").await.unwrap();
    assert_eq!(until_closed(&mut half).await, b"");
    node.shutdown(Duration::from_secs(5)).await;

    let node = start(dir.path(), Limits::default()).await;
    let mut slow = socket(&node).await;
    for byte in b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" {
        slow.write_all(&[*byte]).await.unwrap();
        slow.flush().await.unwrap();
    }
    // An empty SETTINGS frame completes the preface. The server replies with its own SETTINGS.
    slow.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
    let mut header = [0; 9];
    tokio::time::timeout(DEADLINE, slow.read_exact(&mut header)).await.expect("an answer").unwrap();
    assert_eq!(header[3], 4, "a SETTINGS frame");
    drop(slow);
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn burst_of_cancelled_calls_does_not_close_the_connection() {
    const PING: u8 = 6;
    const GOAWAY: u8 = 7;
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::start(dir.path()).await;
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        let mut frame = (payload.len() as u32).to_be_bytes()[1..].to_vec();
        frame.extend([kind, flags]);
        frame.extend(stream.to_be_bytes());
        frame.extend(payload);
        frame
    };
    // POST, http, path and authority, none of them indexed.
    let path = b"/hstream.server.HStreamApi/Echo";
    let headers = [&[0x83, 0x86, 0x04, path.len() as u8], &path[..], &[0x01, 1, b'a']].concat();
    let mut burst = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    burst.extend(frame(4, 0, 0, &[]));
    // Simulate a client with many shards that cancels all its in-flight calls in one burst.
    for call in 0..500 {
        let stream = 2 * call + 1;
        burst.extend(frame(1, 4, stream, &headers));
        burst.extend(frame(3, 0, stream, &8u32.to_be_bytes()));
    }
    burst.extend(frame(PING, 0, 0, b"are you?"));
    let mut socket = TcpStream::connect(node.node.address()).await.unwrap();
    socket.write_all(&burst).await.unwrap();
    let answer = tokio::time::timeout(DEADLINE, async {
        loop {
            let mut head = [0; 9];
            socket.read_exact(&mut head).await.unwrap();
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let mut payload = vec![0; length];
            socket.read_exact(&mut payload).await.unwrap();
            if head[3] == PING || head[3] == GOAWAY {
                return (head[3], String::from_utf8_lossy(&payload).into_owned());
            }
        }
    });
    let (kind, text) = answer.await.expect("an answer");
    assert_eq!((kind, text.as_str()), (PING, "are you?"));
}

/// Returns the raw headers and trailers of a call's response.
async fn answer(node: &Node, method: &str, timeout: &str, message: &impl Message) -> (HeaderMap, HeaderMap) {
    let (client, connection) = h2::client::handshake(socket(node).await).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = http::Request::post(format!("http://a/hstream.server.HStreamApi/{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("grpc-timeout", timeout);
    let (response, mut body) =
        client.ready().await.unwrap().send_request(request.body(()).unwrap(), false).unwrap();
    let mut framed = BytesMut::new();
    framed.put_u8(0);
    framed.put_u32(u32::try_from(message.encoded_len()).unwrap());
    message.encode(&mut framed).unwrap();
    body.send_data(framed.freeze(), true).unwrap();
    let (head, mut body) = response.await.unwrap().into_parts();
    while let Some(data) = body.data().await {
        let data: Bytes = data.unwrap();
        body.flow_control().release_capacity(data.len()).unwrap();
    }
    let trailers = body.trailers().await.unwrap().unwrap_or_default();
    connection.abort();
    (head.headers, trailers)
}

#[tokio::test]
async fn error_message_is_percent_encoded_and_truncated() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), Limits::default()).await;
    let (headers, _) = answer(&node, "GetStream", "1H", &GetStreamRequest { name: "流".into() }).await;
    let text = r#"{"error":200,"extra":"%E6%B5%81","message":"StreamNotFound"}"#;
    assert_eq!(headers["grpc-message"], text);
    // A call that has already started reports its error in the trailers.
    let read = ReadShardStreamRequest { shard_id: 7, reader_id: "100% <mine>".into(), ..Default::default() };
    let (headers, trailers) = answer(&node, "ReadShardStream", "1H", &read).await;
    let said = headers.get("grpc-message").or_else(|| trailers.get("grpc-message")).unwrap();
    assert!(said.to_str().unwrap().starts_with('{'), "{said:?}");
    // The message is truncated to fit the clients' header size limit, however long the request is.
    let long = GetSubscriptionRequest { id: "流".repeat(100_000) };
    let (headers, _) = answer(&node, "GetSubscription", "1H", &long).await;
    assert!((2000..5000).contains(&headers["grpc-message"].len()), "{headers:?}");
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn expired_call_gets_deadline_exceeded() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), Limits::default()).await;
    let mut client = connect(node.address().port()).await;
    let shard_id = create(&mut client, "s", 1).await[0];
    let reader = CreateShardReaderRequest {
        stream_name: "s".into(),
        shard_id,
        shard_offset: special(SpecialOffset::Latest),
        reader_id: "waits".into(),
        timeout: 60_000,
    };
    client.create_shard_reader(reader).await.unwrap();
    let poll = ReadShardRequest { reader_id: "waits".into(), max_records: 1 };
    let (headers, _) = answer(&node, "ReadShard", "100m", &poll).await;
    assert_eq!(headers["grpc-status"], "4", "DEADLINE_EXCEEDED: {headers:?}");
    drop(client);
    node.shutdown(Duration::from_secs(5)).await;
}
