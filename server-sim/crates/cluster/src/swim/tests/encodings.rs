//! Property tests of the wire encodings, with intact and damaged input.

use crate::listener::{Address, Advertised};
use crate::swim::MAX_NODE_METADATA_BYTES;
use crate::swim::identity::Identity;
use crate::swim::node_metadata::NodeMetadata;
use crate::swim::records::Records;
use crate::{NodeId, Phase};
use foca::State;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use std::net::{IpAddr, SocketAddr};

fn address() -> impl Strategy<Value = Address> {
    ("\\PC{0,24}", any::<u16>()).prop_map(|(host, port)| Address { host, port })
}

fn identity() -> impl Strategy<Value = Identity> {
    let numbers = (any::<u32>(), any::<u64>(), any::<u32>());
    (numbers, any::<IpAddr>(), any::<u16>(), address()).prop_map(
        |((id, generation, returns), ip, port, client)| Identity {
            id: NodeId(id),
            internal: SocketAddr::new(ip, port),
            generation,
            returns,
            client,
        },
    )
}

fn description() -> impl Strategy<Value = NodeMetadata> {
    let phases = select(vec![Phase::Starting, Phase::Running, Phase::Draining, Phase::NoLease]);
    let run = (any::<u32>(), any::<u64>(), any::<u32>());
    let extra = vec(("[a-z]{1,8}", address()), 0..20);
    (run, phases, any::<bool>(), address(), extra, "\\PC{0,8}", "[0-9a-f]{0,7}", vec(any::<u8>(), 0..40))
        .prop_map(|((id, generation, counter), phase, left, main, extra, version, commit, more)| {
            let extra = extra.into_iter().map(|(key, address)| (key.into(), address)).collect();
            let advertised = Advertised { main, extra };
            NodeMetadata {
                id: NodeId(id),
                generation,
                counter,
                phase,
                left,
                advertised,
                version,
                commit,
                more,
            }
        })
}

fn records() -> impl Strategy<Value = Records> {
    let states = select(vec![State::Alive, State::Suspect, State::Down]);
    let member = (identity(), any::<u16>(), states)
        .prop_map(|(identity, incarnation, state)| foca::Member::new(identity, incarnation, state));
    (identity(), any::<u16>(), vec(member, 0..6), vec(description(), 0..6))
        .prop_map(|(from, incarnation, members, metadata)| Records { from, incarnation, members, metadata })
}

/// Corrupts some bytes, and returns the result both whole and truncated.
fn damaged(mut bytes: Vec<u8>, damage: Vec<(Index, u8)>, cut: Index) -> [Vec<u8>; 2] {
    for (position, byte) in damage {
        *position.get_mut(&mut bytes) = byte;
    }
    [bytes[..cut.index(bytes.len())].to_vec(), bytes]
}

fn damage() -> impl Strategy<Value = Vec<(Index, u8)>> {
    vec((any::<Index>(), any::<u8>()), 0..4)
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn node_metadata_round_trips_or_exceeds_the_size_limit(description in description()) {
        match description.encode() {
            Ok(bytes) => {
                prop_assert!(bytes.len() <= MAX_NODE_METADATA_BYTES);
                prop_assert_eq!(NodeMetadata::decode(&bytes).ok(), Some(description));
            }
            Err(error) => prop_assert!(error.size > MAX_NODE_METADATA_BYTES),
        }
    }

    #[test]
    fn damaged_node_metadata_is_refused_or_can_be_forwarded(
        description in description(), damage in damage(), cut: Index,
    ) {
        let bytes = description.encode().unwrap_or_else(|_| vec![0; MAX_NODE_METADATA_BYTES]);
        for bytes in damaged(bytes, damage, cut) {
            if let Ok(read) = NodeMetadata::decode(&bytes) {
                let again = read.encode().map(|bytes| NodeMetadata::decode(&bytes).ok());
                prop_assert_eq!(again, Ok(Some(read)));
            }
        }
    }

    #[test]
    fn records_are_read_as_they_were_written(records in records()) {
        let bytes = records.encode();
        let read = Records::decode(&bytes);
        prop_assert!(read.is_some());
        if let Some(read) = read {
            prop_assert_eq!(read.encode(), bytes);
            prop_assert_eq!((read.from, read.metadata), (records.from, records.metadata));
        }
    }

    #[test]
    fn damaged_records_are_refused_or_can_be_forwarded(records in records(), damage in damage(), cut: Index) {
        for bytes in damaged(records.encode(), damage, cut) {
            if let Some(read) = Records::decode(&bytes) {
                let again = Records::decode(&read.encode()).map(|again| again.metadata);
                prop_assert_eq!(again, Some(read.metadata));
            }
        }
    }
}
