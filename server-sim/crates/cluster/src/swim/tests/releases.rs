//! Tests of wire compatibility with earlier and later releases.

use crate::swim::identity::Identity;
use crate::swim::node_metadata::NodeMetadata;
use crate::swim::records::Records;
use crate::swim::sim::{address_of, id_of, member};
use crate::swim::{GossipSettings, Input, MAX_NODE_METADATA_BYTES, Membership};
use foca::{Header, Message, State};
use std::fmt::Write as _;
use std::time::Instant;

/// Output of the first release: node metadata, records, a packet header and a member.
const FIRST_RELEASE: [&str; 4] = [
    "0281d095ffbc31ac0200000831302e302e302e32aa3301067075626c69630e6e322e6578616d706c652e636f6dd83605312e322e330737343036666138",
    "02000a000002ab3381d095ffbc31000831302e302e302e32aa33020103000a000003ab3382d095ffbc31000831302e302e302e33aa330301020281d095ffbc31ac0200000831302e302e302e32aa3301067075626c69630e6e322e6578616d706c652e636f6dd83605312e322e3307373430366661380382d095ffbc31ac0200000831302e302e302e33aa3301067075626c69630e6e332e6578616d706c652e636f6dd83605312e322e330737343036666138",
    "02000a000002ab3381d095ffbc31000831302e302e302e32aa330203000a000003ab3382d095ffbc31000831302e302e302e33aa330204000a000004ab3383d095ffbc31000831302e302e302e34aa3307",
    "03000a000003ab3382d095ffbc31000831302e302e302e33aa330301",
];

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

fn description(number: usize) -> NodeMetadata {
    let me = member(id_of(number), 1_700_000_000_000 + number as u64, address_of(number));
    NodeMetadata { commit: "7406fa8".to_owned(), counter: 300, ..NodeMetadata::of(&me) }
}

fn identity(number: usize) -> Identity {
    let me = member(id_of(number), 1_700_000_000_000 + number as u64, address_of(number));
    Identity::new(me.id, me.internal, me.generation, &me.advertised.main)
}

fn records() -> Records {
    Records {
        from: identity(1),
        incarnation: 2,
        members: vec![foca::Member::new(identity(2), 3, State::Suspect)],
        metadata: vec![description(1), description(2)],
    }
}

#[test]
fn wire_format_matches_the_first_release() {
    let message = Message::PingReq { target: identity(3), probe_number: 7 };
    let header = Header { src: identity(1), src_incarnation: 2, dst: identity(2), message };
    let written = [
        description(1).encode().unwrap(),
        records().encode(),
        postcard::to_stdvec(&header).unwrap(),
        postcard::to_stdvec(&records().members[0]).unwrap(),
    ];
    assert_eq!(written.map(|bytes| hex(&bytes)), FIRST_RELEASE);
    let [announced, all, ..] = FIRST_RELEASE.map(bytes);
    assert_eq!(NodeMetadata::decode(&announced).unwrap(), description(1));
    let read = Records::decode(&all).unwrap();
    assert_eq!((read.from, read.metadata), (identity(1), records().metadata));
}

/// Returns metadata with trailing bytes from a later release.
fn later(number: usize) -> NodeMetadata {
    NodeMetadata { more: b"a zone, perhaps".to_vec(), ..description(number) }
}

#[test]
fn unknown_metadata_of_a_later_release_is_kept_and_forwarded() {
    let now = Instant::now();
    let node = |number| {
        let me = member(id_of(number), 1, address_of(number));
        Membership::new(&me, GossipSettings::default(), number as u64, now).unwrap().0
    };
    let announced = Records { metadata: vec![description(2), later(1)], ..records() };
    let mut bytes = announced.encode();
    bytes.extend(b"and more");
    let (mut first, mut second) = (node(5), node(6));
    first.handle(Input::Records(&bytes), now);
    second.handle(Input::Records(&first.records()), now);
    for node in [&first, &second] {
        assert_eq!(node.stats().malformed, 0);
        let members = node.members();
        let of_later = members.get(id_of(1)).unwrap();
        assert_eq!((&*of_later.version, &*of_later.commit), ("1.2.3", "7406fa8"));
        let known = Records::decode(&node.records()).unwrap().metadata;
        for expected in [later(1), description(2)] {
            assert!(known.contains(&expected), "{known:?}");
        }
    }
    let longest = NodeMetadata { more: vec![0; MAX_NODE_METADATA_BYTES], ..description(1) };
    assert!(longest.encode().is_err(), "it would not fit into a packet");
}
