//! Tests that envelopes and handshakes stay compatible with the first release.

use super::{STORE, key};
use crate::NodeId;
use crate::gossip::envelope::{ClusterIdentity, EnvelopeCodec, Kind, Run};
use crate::gossip::handshake::LocalIdentity;
use hstreamdb_proto::internal::{HelloRequest, HelloResponse};
use prost::Message as _;
use std::fmt::Write as _;
use std::net::SocketAddr;
use tokio::time::Instant;

/// Output of the first release: a datagram without a key, one with a key, a hello request and its response.
const FIRST_RELEASE: [&str; 4] = [
    "4853744701018188ab349db3e8da0000000000000000000000000005107e000000010000018bcfe56801000000020000018bcfe568020000000000000001636f6e74656e74",
    "4853744701818188ab349db3e8da0000000000000000000000000005107e000000010000018bcfe56801000000020000018bcfe568020000000000000001636f6e74656e74bbba3a4a33adee44606aa1c273282295",
    "0a3308011081d095ffbc311a0d31302e302e302e313a36353731220574657374732a100000000000000000000000000005107e30011210050505050505050505050505050505051a10d2daddd577d93590fb420178fbb06e1c",
    "0a3308021082d095ffbc311a0d31302e302e302e313a36353731220574657374732a100000000000000000000000000005107e3001120a31302e302e302e323a311a108432083db9d96260b53521d3e832ff88",
];

const ALICE: Run = Run { id: NodeId(1), generation: 1_700_000_000_001 };
const BOB: Run = Run { id: NodeId(2), generation: 1_700_000_000_002 };

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn cluster_identity(keyed: bool) -> ClusterIdentity {
    ClusterIdentity::new("tests", STORE, keyed.then(|| key(1)).as_ref())
}

fn node(run: Run) -> LocalIdentity {
    let internal = SocketAddr::from(([10, 0, 0, 1], 6571));
    LocalIdentity::new(run, internal, "tests".to_owned(), STORE, cluster_identity(true))
}

#[test]
fn wire_format_matches_the_first_release_and_allows_new_fields() {
    let datagram = |keyed| {
        let packet =
            EnvelopeCodec::new(cluster_identity(keyed), ALICE).close(Kind::Datagram, BOB, b"content");
        let opened =
            EnvelopeCodec::new(cluster_identity(keyed), BOB).open(Kind::Datagram, &packet, Instant::now());
        assert_eq!(opened.unwrap().content, "content");
        packet.to_vec()
    };
    let (alice, bob) = (node(ALICE), node(BOB));
    let question = alice.ask([5; 16]);
    let answer = bob.answer(&question, Some(SocketAddr::from(([10, 0, 0, 2], 1))));
    let written = [datagram(false), datagram(true), question.encode_to_vec(), answer.encode_to_vec()];
    assert_eq!(written.map(|bytes| hex(&bytes)), FIRST_RELEASE);
    // Add field 100, which no release defines. The proof does not cover it.
    let more = |mut bytes: Vec<u8>| {
        bytes.extend([0xa2, 0x06, 1, 7]);
        bytes
    };
    let question = HelloRequest::decode(&*more(question.encode_to_vec())).unwrap();
    assert_eq!(bob.hear(&question).unwrap().run, ALICE);
    let answer = HelloResponse::decode(&*more(answer.encode_to_vec())).unwrap();
    assert_eq!(alice.hear_answer(&answer, [5; 16]).unwrap().run, BOB);
}
