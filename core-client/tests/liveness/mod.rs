//! Tests with nodes that stop responding without closing their connections.
//!
//! All deadlines exceed the test timeout, so a test passes only if the client detects the silence.

mod appending;
mod calling;
mod consuming;
mod reading;

use crate::members::{Member, Script};
use crate::node_under_test::{client_builder, connect_to, soon};
use hstream_testkit::Ending;
use hstreamdb::{Client, ClientBuilder, Offset, StreamOptions};
use std::time::Duration;

const LONG: Duration = Duration::from_secs(600);

/// Three nodes of one cluster, and a client that talks to the first.
struct World {
    script: Script,
    members: Vec<Member>,
    client: Client,
}

impl World {
    async fn start() -> World {
        World::with(|client| client).await
    }

    /// The client connects only to the first node, which receives all calls and owns everything.
    async fn with(options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> World {
        World::over(Script::default(), options).await
    }

    async fn over(script: Script, options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> World {
        let first = Member::start(1, &script).await;
        let others = [first.another(2, &script, None).await, first.another(3, &script, None).await];
        script.running(&[&first]);
        script.owner(&first);
        let builder = client_builder()
            .url(format!("hstream://{}", first.address()))
            .request_timeout(LONG)
            .unwrap()
            .total_timeout(LONG)
            .unwrap()
            .connect_timeout(LONG)
            .unwrap();
        let client = soon(options(builder).connect()).await.unwrap();
        soon(client.create_stream("s", StreamOptions::new())).await.unwrap();
        let members: Vec<Member> = [first].into_iter().chain(others).collect();
        // Announce the other nodes after the client has chosen its first node, but before any fault.
        script.running(&members.iter().collect::<Vec<_>>());
        soon(client.refresh_nodes()).await.unwrap();
        World { script, members, client }
    }

    /// Makes the client's node unresponsive.
    fn silence(&self) {
        self.members[0].link.freeze();
    }

    /// Like `silence`, but permanent: the server side sees its connections close.
    fn kill(&self) {
        self.silence();
        self.members[0].link.cut(Ending::Silence);
    }

    /// Stops forwarding on the open connections to the client's node without closing them. New connections work.
    fn stall_connections(&self) {
        self.members[0].link.cut(Ending::Stall);
    }

    fn resume(&self) {
        self.members[0].link.resume();
    }

    fn count(&self, metric: &str) -> u64 {
        self.client.metrics().get(metric).unwrap()
    }

    /// Everything in the stream, read through another node.
    async fn stored(&self) -> Vec<String> {
        let url = format!("hstream://{}", self.members[1].address());
        let client = soon(connect_to(&url)).await.unwrap();
        let reader = soon(client.stream_reader("s").until(Offset::Latest).open()).await.unwrap();
        let mut stored = Vec::new();
        while let Some(batch) = soon(reader.next_batch()).await.unwrap() {
            let records = batch.records().unwrap();
            stored.extend(records.iter().map(|record| String::from_utf8(record.payload.to_vec()).unwrap()));
        }
        stored
    }
}
