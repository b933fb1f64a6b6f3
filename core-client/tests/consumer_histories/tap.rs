//! Notes the bytes and records that reach a worker's machine, whether or not its application gets them.
//!
//! It misses the rare record whose trailer is divided between two HTTP/2 frames.

use crate::consumer_histories::{
    history::{Event, History, WorkerEvent},
    payload::{TRAILER_BYTES, trailers},
};
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

const BUFFER_BYTES: usize = 64 << 10;

#[derive(Clone)]
pub struct Tap {
    worker: usize,
    history: History,
    notes_bytes: bool,
}

impl Tap {
    pub fn new(worker: usize, history: &History, notes_bytes: bool) -> Tap {
        Tap { worker, history: history.clone(), notes_bytes }
    }

    /// Forwards a connection, and returns the client's end.
    pub fn attach(self, server: DuplexStream) -> DuplexStream {
        let (client, near) = io::duplex(BUFFER_BYTES);
        tokio::spawn(self.forward(near, server));
        client
    }

    async fn forward(self, client: DuplexStream, server: DuplexStream) -> io::Result<()> {
        let (mut from_client, mut to_client) = io::split(client);
        let (mut from_server, mut to_server) = io::split(server);
        let note = |event| self.history.note(Event::Worker(self.worker, event));
        let up = async {
            io::copy(&mut from_client, &mut to_server).await?;
            to_server.shutdown().await
        };
        let down = async {
            // The buffer begins with the end of the previous read, which may be part of a trailer.
            let (mut buffer, kept) = (vec![0; BUFFER_BYTES], TRAILER_BYTES - 1);
            while let length @ 1.. = from_server.read(&mut buffer[kept..]).await? {
                if self.notes_bytes {
                    note(WorkerEvent::Received(length));
                }
                for record in trailers(&buffer[..kept + length]) {
                    note(WorkerEvent::Arrived { record });
                }
                to_client.write_all(&buffer[kept..kept + length]).await?;
                buffer.copy_within(length..kept + length, 0);
            }
            to_client.shutdown().await
        };
        tokio::try_join!(up, down).map(drop)
    }
}
