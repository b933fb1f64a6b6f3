//! The envelope around every membership message.
//!
//! The header names the sender's cluster and store, the sending run and the receiving run. With a gossip key, the whole
//! packet is authenticated. A packet is therefore accepted once, by one process, and cannot be replayed to another node
//! or to a restarted one.

use super::key::GossipKey;
use super::refusal::Refusal;
use super::replay::ReplayFilter;
use crate::NodeId;
use bytes::{BufMut as _, Bytes, BytesMut};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use tokio::time::Instant;

/// Maximum datagram size in bytes. It fits into an Ethernet frame with room for tunnel headers.
pub const MAX_DATAGRAM: usize = 1400;
/// Bytes that the envelope adds to its payload.
pub const OVERHEAD: usize = HEADER_BYTES + TAG_BYTES;
/// Maximum payload of a datagram.
const MAX_DATAGRAM_CONTENT: usize = MAX_DATAGRAM - OVERHEAD;
const _: () = assert!(crate::swim::MAX_PACKET <= MAX_DATAGRAM_CONTENT);

const MAGIC: [u8; 4] = *b"HStG";
const VERSION: u8 = 1;
/// Magic, version, kind, cluster, store, sender, receiver, counter.
const HEADER_BYTES: usize = 4 + 1 + 1 + 8 + 16 + RUN_BYTES + RUN_BYTES + 8;
const RUN_BYTES: usize = 4 + 8;
/// Length of the authentication tag: half of an HMAC-SHA256 (RFC 2104, section 5).
pub(super) const TAG_BYTES: usize = 16;
/// Flag in the kind byte: the packet ends with an authentication tag.
const AUTHENTICATED: u8 = 0x80;

/// The type of an envelope's payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A datagram of the failure detector.
    Datagram = 1,
    /// The request of a push/pull, with the sender's full state.
    Push = 2,
    /// The response of a push/pull.
    Pull = 3,
}

/// One run of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Run {
    /// The node.
    pub id: NodeId,
    /// The generation that identifies the run.
    pub generation: u64,
}

/// A verified envelope.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenedEnvelope {
    /// The sender.
    pub from: Run,
    /// The payload.
    pub content: Bytes,
}

/// A rejected envelope.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refused {
    /// The reason.
    pub why: Refusal,
    /// The claimed sender, if that part of the header was readable.
    pub sender: Option<NodeId>,
}

/// The identity of a cluster and its gossip keys.
#[derive(Debug, Clone)]
pub struct ClusterIdentity {
    cluster: u64,
    store: u128,
    /// The first key signs; all keys verify.
    keys: Vec<Hmac<Sha256>>,
}

impl ClusterIdentity {
    /// Creates the identity from the cluster name, store id and optional key.
    pub fn new(cluster_name: &str, store_id: u128, key: Option<&GossipKey>) -> Self {
        let cluster = xxhash_rust::xxh3::xxh3_64(cluster_name.as_bytes());
        // HMAC takes keys of any length.
        let keys = key.into_iter().flat_map(GossipKey::each);
        let keys = keys.filter_map(|key| Hmac::new_from_slice(key).ok()).collect();
        ClusterIdentity { cluster, store: store_id, keys }
    }

    /// Whether gossip is authenticated.
    pub fn has_key(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Returns the authentication tag of `what`, or `None` without a key.
    pub fn prove(&self, what: &[u8]) -> Option<[u8; TAG_BYTES]> {
        let mac = self.keys.first()?.clone().chain_update(what).finalize().into_bytes();
        mac.first_chunk().copied()
    }

    /// Verifies `proof` against each key, comparing in constant time.
    pub fn is_proven(&self, what: &[u8], proof: &[u8]) -> bool {
        if self.keys.is_empty() {
            return proof.is_empty();
        }
        let fits = |key: &Hmac<Sha256>| key.clone().chain_update(what).verify_truncated_left(proof).is_ok();
        proof.len() == TAG_BYTES && self.keys.iter().any(fits)
    }
}

/// Encodes and verifies the envelopes of one node.
#[derive(Debug)]
pub struct EnvelopeCodec {
    cluster_identity: ClusterIdentity,
    me: Run,
    /// The first generation of this process. Packets for that or any later generation up to the current one are
    /// accepted.
    first: u64,
    sent: u64,
    replay_filter: ReplayFilter,
}

impl EnvelopeCodec {
    /// Creates the codec for a run that has sent nothing yet.
    pub fn new(cluster_identity: ClusterIdentity, me: Run) -> Self {
        EnvelopeCodec {
            cluster_identity,
            me,
            first: me.generation,
            sent: 0,
            replay_filter: ReplayFilter::default(),
        }
    }

    /// Moves to a later generation. Packets in flight to earlier generations of this process stay valid.
    pub fn renew(&mut self, generation: u64) {
        self.me.generation = self.me.generation.max(generation);
    }

    /// Wraps `content` in an envelope that only the run `to` accepts, and only once.
    pub fn close(&mut self, kind: Kind, to: Run, content: &[u8]) -> Bytes {
        self.sent += 1;
        let mut packet = BytesMut::with_capacity(OVERHEAD + content.len());
        packet.put_slice(&MAGIC);
        packet.put_u8(VERSION);
        packet.put_u8(kind as u8 | if self.cluster_identity.has_key() { AUTHENTICATED } else { 0 });
        packet.put_u64(self.cluster_identity.cluster);
        packet.put_u128(self.cluster_identity.store);
        put_run(&mut packet, self.me);
        put_run(&mut packet, to);
        packet.put_u64(self.sent);
        packet.put_slice(content);
        if let Some(tag) = self.cluster_identity.prove(&packet) {
            packet.put_slice(&tag);
        }
        packet.freeze()
    }

    /// Verifies and unwraps an envelope of this kind. It must be addressed to this run and must not be a replay.
    ///
    /// # Errors
    /// [`Refused`]. The codec's state is unchanged.
    pub fn open(&mut self, kind: Kind, packet: &Bytes, now: Instant) -> Result<OpenedEnvelope, Refused> {
        let mut sender = None;
        self.check(kind, packet, now, &mut sender).map_err(|why| Refused { why, sender })
    }

    fn check(
        &mut self,
        kind: Kind,
        packet: &Bytes,
        now: Instant,
        sender: &mut Option<NodeId>,
    ) -> Result<OpenedEnvelope, Refusal> {
        let mut header = Fields(packet);
        if header.take::<4>()? != MAGIC {
            return Err(Refusal::Alien);
        }
        if header.take::<1>()? != [VERSION] {
            return Err(Refusal::Version);
        }
        let [flags] = header.take::<1>()?;
        if flags & !AUTHENTICATED != kind as u8 {
            return Err(Refusal::Alien);
        }
        let cluster = u64::from_be_bytes(header.take()?);
        let store = u128::from_be_bytes(header.take()?);
        let (from, to) = (header.run()?, header.run()?);
        let counter = u64::from_be_bytes(header.take()?);
        *sender = Some(from.id);
        // Check these before the key: a node of another cluster also has the wrong key, but that error would mislead.
        if cluster != self.cluster_identity.cluster {
            return Err(Refusal::OtherCluster);
        }
        if store != self.cluster_identity.store {
            return Err(Refusal::OtherStore);
        }
        let end = match (flags & AUTHENTICATED != 0, self.cluster_identity.has_key()) {
            (false, false) => packet.len(),
            (false, true) => return Err(Refusal::NoKey),
            (true, false) => return Err(Refusal::UnexpectedKey),
            (true, true) => {
                let (signed, tag) = packet.split_last_chunk::<TAG_BYTES>().ok_or(Refusal::Alien)?;
                if !self.cluster_identity.is_proven(signed, tag) {
                    return Err(Refusal::WrongKey);
                }
                signed.len()
            }
        };
        if end < HEADER_BYTES {
            return Err(Refusal::Alien);
        }
        if to.id != self.me.id || !(self.first..=self.me.generation).contains(&to.generation) {
            return Err(Refusal::NotForUs);
        }
        if from.id == self.me.id {
            return Err(Refusal::SameId);
        }
        self.replay_filter.note(from.id, from.generation, counter, now)?;
        Ok(OpenedEnvelope { from, content: packet.slice(HEADER_BYTES..end) })
    }
}

fn put_run(packet: &mut BytesMut, run: Run) {
    packet.put_u32(run.id.0);
    packet.put_u64(run.generation);
}

/// The unread part of a header.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], Refusal> {
        let (field, rest) = self.0.split_first_chunk().ok_or(Refusal::Alien)?;
        self.0 = rest;
        Ok(*field)
    }

    fn run(&mut self) -> Result<Run, Refusal> {
        let id = NodeId(u32::from_be_bytes(self.take()?));
        Ok(Run { id, generation: u64::from_be_bytes(self.take()?) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: Run = Run { id: NodeId(1), generation: 100 };
    const BOB: Run = Run { id: NodeId(2), generation: 200 };
    const STORE: u128 = 77;

    fn key(byte: u8) -> GossipKey {
        GossipKey::new(&[byte; 32]).unwrap()
    }

    fn codec(me: Run, cluster: &str, store: u128, key: Option<GossipKey>) -> EnvelopeCodec {
        EnvelopeCodec::new(ClusterIdentity::new(cluster, store, key.as_ref()), me)
    }

    fn keyed(me: Run) -> EnvelopeCodec {
        codec(me, "c", STORE, Some(key(1)))
    }

    fn open(codec: &mut EnvelopeCodec, packet: &Bytes) -> Result<Bytes, Refusal> {
        let opened = codec.open(Kind::Datagram, packet, Instant::now());
        opened.map(|opened| opened.content).map_err(|refused| refused.why)
    }

    #[test]
    fn recipient_opens_a_sealed_packet() {
        for key in [None, Some(key(1))] {
            let tagged = key.is_some();
            let (mut alice, mut bob) = (codec(ALICE, "c", STORE, key.clone()), codec(BOB, "c", STORE, key));
            for content in [&b"hello"[..], b"", &[7; MAX_DATAGRAM_CONTENT]] {
                let packet = alice.close(Kind::Datagram, BOB, content);
                assert_eq!(packet.len(), HEADER_BYTES + content.len() + if tagged { TAG_BYTES } else { 0 });
                assert!(packet.len() <= MAX_DATAGRAM);
                let opened = bob.open(Kind::Datagram, &packet, Instant::now()).unwrap();
                assert_eq!((opened.from, &opened.content[..]), (ALICE, content));
            }
        }
    }

    #[test]
    fn a_packet_with_any_bit_changed_is_refused() {
        let (mut alice, mut bob) = (keyed(ALICE), keyed(BOB));
        let packet = alice.close(Kind::Datagram, BOB, b"node 3 is down");
        for position in 0..packet.len() {
            for bit in 0..8 {
                let mut altered = packet.to_vec();
                altered[position] ^= 1 << bit;
                let outcome = open(&mut bob, &altered.into());
                assert!(outcome.is_err(), "bit {bit} of byte {position} does not count: {outcome:?}");
            }
        }
        // The rejected packets did not consume the genuine packet's counter.
        assert_eq!(open(&mut bob, &packet).unwrap(), "node 3 is down");
    }

    #[test]
    fn a_packet_that_was_cut_or_made_longer_is_refused() {
        for with_key in [true, false] {
            let key = with_key.then(|| key(1));
            let (mut alice, mut bob) = (codec(ALICE, "c", STORE, key.clone()), codec(BOB, "c", STORE, key));
            let packet = alice.close(Kind::Datagram, BOB, b"node 3 is down");
            // Without a key, a truncated payload is undetectable.
            let told_apart = if with_key { packet.len() } else { HEADER_BYTES };
            for length in 0..told_apart {
                assert!(open(&mut bob, &packet.slice(..length)).is_err(), "{length} bytes, key: {with_key}");
            }
            if with_key {
                let longer = [&packet[..], b"x"].concat();
                assert_eq!(open(&mut bob, &longer.into()), Err(Refusal::WrongKey));
            }
            assert!(open(&mut bob, &packet).is_ok());
        }
    }

    #[test]
    fn packet_is_accepted_once_and_only_by_the_addressed_run() {
        let (mut alice, mut bob) = (keyed(ALICE), keyed(BOB));
        let packet = alice.close(Kind::Datagram, BOB, b"x");
        assert!(open(&mut bob, &packet).is_ok());
        assert_eq!(open(&mut bob, &packet), Err(Refusal::Replayed));
        let mut restarted = keyed(Run { generation: 201, ..BOB });
        assert_eq!(open(&mut restarted, &packet), Err(Refusal::NotForUs));
        let mut carol = keyed(Run { id: NodeId(3), ..BOB });
        assert_eq!(open(&mut carol, &packet), Err(Refusal::NotForUs));
        assert_eq!(open(&mut alice, &packet), Err(Refusal::NotForUs));
        let mut double = keyed(Run { generation: 150, ..BOB });
        assert_eq!(open(&mut bob, &double.close(Kind::Datagram, BOB, b"x")), Err(Refusal::SameId));
        let push = alice.close(Kind::Push, BOB, b"x");
        assert_eq!(open(&mut bob, &push), Err(Refusal::Alien));
        assert!(bob.open(Kind::Push, &push, Instant::now()).is_ok());
    }

    #[test]
    fn packet_of_an_earlier_run_is_refused_after_a_later_run() {
        let (mut old, mut bob) = (keyed(ALICE), keyed(BOB));
        let kept_back = old.close(Kind::Datagram, BOB, b"x");
        let mut new = keyed(Run { generation: 101, ..ALICE });
        assert!(open(&mut bob, &new.close(Kind::Datagram, BOB, b"y")).is_ok());
        assert_eq!(open(&mut bob, &kept_back), Err(Refusal::OldRun));
    }

    #[test]
    fn packets_in_flight_are_accepted_after_a_session_renewal() {
        let (mut alice, mut bob) = (keyed(ALICE), keyed(BOB));
        let packets = [200, 203, 205, 206, 199]
            .map(|generation| alice.close(Kind::Datagram, Run { generation, ..BOB }, b"x"));
        bob.renew(205);
        let outcomes = packets.map(|packet| open(&mut bob, &packet).err());
        assert_eq!(outcomes, [None, None, None, Some(Refusal::NotForUs), Some(Refusal::NotForUs)]);
        let answer = bob.close(Kind::Datagram, ALICE, b"x");
        let from = alice.open(Kind::Datagram, &answer, Instant::now()).unwrap().from;
        assert_eq!(from, Run { generation: 205, ..BOB });
    }

    #[test]
    fn foreign_packets_are_refused_with_a_specific_reason() {
        let mut bob = keyed(BOB);
        for (mut stranger, why) in [
            (codec(ALICE, "d", STORE, Some(key(1))), Refusal::OtherCluster),
            (codec(ALICE, "d", 78, None), Refusal::OtherCluster),
            (codec(ALICE, "c", 78, Some(key(1))), Refusal::OtherStore),
            (codec(ALICE, "c", STORE, None), Refusal::NoKey),
            (codec(ALICE, "c", STORE, Some(key(2))), Refusal::WrongKey),
        ] {
            let packet = stranger.close(Kind::Datagram, BOB, b"x");
            let refused = bob.open(Kind::Datagram, &packet, Instant::now()).unwrap_err();
            assert_eq!(refused, Refused { why, sender: Some(ALICE.id) });
        }
        let packet = keyed(ALICE).close(Kind::Datagram, BOB, b"x");
        assert_eq!(open(&mut codec(BOB, "c", STORE, None), &packet), Err(Refusal::UnexpectedKey));
        // Stripping the tag does not bypass the check.
        let mut stripped = packet[..packet.len() - TAG_BYTES].to_vec();
        stripped[5] &= !AUTHENTICATED;
        assert_eq!(open(&mut bob, &stripped.into()), Err(Refusal::NoKey));
        let mut newer = packet.to_vec();
        newer[4] = 2;
        assert_eq!(open(&mut bob, &newer.into()), Err(Refusal::Version));
        assert_eq!(open(&mut bob, &Bytes::from_static(b"GET / HTTP/1.1\r\n\r\n")), Err(Refusal::Alien));
    }

    #[test]
    fn adjacent_key_rotation_steps_accept_each_others_packets() {
        let ring = |bytes: &[u8]| {
            let keys: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}").repeat(32)).collect();
            keys.join(",").parse::<GossipKey>().unwrap()
        };
        // The steps of a key rotation. Nodes at adjacent steps accept each other's packets.
        let steps = [&[1][..], &[1, 2], &[2, 1], &[2]].map(ring);
        let hears = |from: usize, to: usize| {
            let packet = codec(ALICE, "c", STORE, Some(steps[from].clone())).close(Kind::Datagram, BOB, b"x");
            open(&mut codec(BOB, "c", STORE, Some(steps[to].clone())), &packet).is_ok()
        };
        for step in 0..3 {
            assert!(hears(step, step + 1) && hears(step + 1, step), "{step}");
        }
        assert!(!hears(0, 3) && !hears(3, 0) && !hears(2, 0));
    }

    #[test]
    fn debug_output_of_the_cluster_identity_hides_the_key() {
        let cluster_identity =
            ClusterIdentity::new("c", 1, Some(&GossipKey::new(b"0123456789abcdef").unwrap()));
        let shown = format!("{cluster_identity:?}");
        assert!(!shown.contains("48, 49") && !shown.contains("0123"), "{shown}");
    }

    mod fuzz {
        use super::*;
        use proptest::prelude::*;

        proptest! {
            #[test]
            fn arbitrary_bytes_are_refused_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
                let mut bob = keyed(BOB);
                let mut framed = b"HStG\x01\x81".to_vec();
                framed.extend(&bytes);
                prop_assert!(open(&mut bob, &bytes.into()).is_err());
                prop_assert!(open(&mut bob, &framed.into()).is_err());
            }
        }
    }
}
