//! Decides whether the server may have processed a call that failed in transit.

use std::error::Error as StdError;

/// Whether the server certainly did not process the call: there was no connection, the request was never sent, or
/// the server refused the HTTP/2 stream.
///
/// By RFC 9113, section 8.7, a stream was not processed if it was reset with `REFUSED_STREAM` or its id is above the
/// last stream id of a `GOAWAY`. After any other failure the outcome is unknown, regardless of the gRPC status.
pub(super) fn is_unprocessed(status: &tonic::Status) -> bool {
    let mut next = status.source();
    while let Some(error) = next {
        if error.is::<tonic::ConnectError>()
            || error.downcast_ref().is_some_and(hyper::Error::is_canceled)
            || error.downcast_ref().is_some_and(is_refusal)
        {
            return true;
        }
        next = error.source();
    }
    false
}

/// Whether the response ended without a status, because a gateway cut the call. `tonic` reports this without a source.
pub(super) fn is_truncated(status: &tonic::Status) -> bool {
    ["protocol error: missing grpc-status trailer", "Unexpected EOF decoding stream"]
        .iter()
        .any(|start| status.message().starts_with(start))
}

/// `h2` reports a `GOAWAY` only on the streams above its last stream id.
fn is_refusal(error: &h2::Error) -> bool {
    error.is_remote() && (error.is_go_away() || error.reason() == Some(h2::Reason::REFUSED_STREAM))
}

#[cfg(test)]
mod tests {
    use crate::error::{Error, ErrorKind};
    use hstreamdb_proto::api::{EchoRequest, h_stream_api_client::HStreamApiClient};
    use std::io;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::{TcpListener, TcpStream},
    };
    use tonic::transport::Endpoint;

    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;

    /// The peer's action after it has received a whole request.
    #[derive(Debug, Clone, Copy)]
    enum End {
        Reset(h2::Reason),
        /// Sends `GOAWAY` with this last stream id, then closes the connection.
        GoAway(u32),
        Cut,
    }

    async fn send(socket: &mut TcpStream, kind: u8, flags: u8, stream: u32, words: &[u32]) -> io::Result<()> {
        let length = (words.len() * 4) as u8;
        let mut frame = vec![0, 0, length, kind, flags];
        frame.extend(stream.to_be_bytes());
        frame.extend(words.iter().flat_map(|word| word.to_be_bytes()));
        socket.write_all(&frame).await
    }

    /// Implements enough HTTP/2 to receive one request and end it.
    async fn take_and_end(mut socket: TcpStream, end: End) -> io::Result<()> {
        socket.read_exact(&mut [0; 24]).await?;
        send(&mut socket, SETTINGS, 0, 0, &[]).await?;
        loop {
            let mut head = [0; 9];
            socket.read_exact(&mut head).await?;
            let [a, b, c, kind, flags, stream @ ..] = head;
            socket.read_exact(&mut vec![0; u32::from_be_bytes([0, a, b, c]) as usize]).await?;
            let stream = u32::from_be_bytes(stream);
            match (kind, flags & 1) {
                (SETTINGS, 0) => send(&mut socket, SETTINGS, 1, 0, &[]).await?,
                // The end of a request.
                (0 | 1, 1) => match end {
                    End::Reset(reason) => {
                        send(&mut socket, RST_STREAM, 0, stream, &[reason.into()]).await?;
                    }
                    End::GoAway(last) => {
                        send(&mut socket, GOAWAY, 0, 0, &[last, h2::Reason::NO_ERROR.into()]).await?;
                        return socket.shutdown().await;
                    }
                    End::Cut => return Ok(()),
                },
                _ => {}
            }
        }
    }

    #[tokio::test]
    async fn only_refused_streams_were_certainly_not_processed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
        for (end, may_be_applied) in [
            (End::Reset(h2::Reason::REFUSED_STREAM), false),
            // The first stream of a connection has number 1.
            (End::GoAway(0), false),
            (End::GoAway(1), true),
            (End::Reset(h2::Reason::ENHANCE_YOUR_CALM), true),
            (End::Reset(h2::Reason::INADEQUATE_SECURITY), true),
            (End::Reset(h2::Reason::CANCEL), true),
            (End::Reset(h2::Reason::NO_ERROR), true),
            (End::Reset(h2::Reason::HTTP_1_1_REQUIRED), true),
            (End::Cut, true),
        ] {
            let serve = async { take_and_end(listener.accept().await.unwrap().0, end).await };
            let call = async {
                let mut client = HStreamApiClient::new(endpoint.connect().await.unwrap());
                client.echo(EchoRequest { msg: "x".into() }).await.unwrap_err()
            };
            // The peer runs until the client disconnects.
            let (status, _) = tokio::join!(call, serve);
            let error = Error::from_status("echo", &status);
            assert_eq!(error.may_have_been_applied(), may_be_applied, "{end:?}: {status:?}");
            assert!(error.kind() == ErrorKind::Unavailable && error.is_retryable(), "{end:?}: {error}");
        }
    }
}
