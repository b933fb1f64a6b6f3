//! The handshake in which two nodes identify themselves before they exchange state.
//!
//! A node with a different cluster name, store or key is rejected with a description of the mismatch. With a gossip
//! key, a node cannot be impersonated: the proof covers every field, and the response's proof also covers the request's
//! nonce.

use super::envelope::{ClusterIdentity, Run};
use super::refusal::Refusal;
use crate::NodeId;
use bytes::{BufMut as _, Bytes, BytesMut};
use hstreamdb_proto::internal::{HelloRequest, HelloResponse, Introduction};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

const NONCE_BYTES: usize = 16;
/// Maximum length of a peer's cluster name in error messages.
const MAX_CLUSTER_NAME_LEN: usize = 256;

const REQUEST_LABEL: &[u8] = b"HStG question";
const RESPONSE_LABEL: &[u8] = b"HStG answer";

/// The identity that this node presents in a handshake.
#[derive(Debug)]
pub struct LocalIdentity {
    id: NodeId,
    first_generation: u64,
    generation: AtomicU64,
    internal: SocketAddr,
    cluster_name: String,
    store_id: u128,
    cluster_identity: ClusterIdentity,
}

/// A node of the same cluster that passed the handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peer {
    /// Its id and generation.
    pub run: Run,
    /// Its gossip address.
    pub internal: SocketAddr,
}

/// A rejected handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandshakeError {
    /// The reason.
    pub why: Refusal,
    /// The id that the peer reported.
    pub id: NodeId,
    /// The mismatch, worded to follow the peer's name in a sentence.
    pub difference: String,
}

impl LocalIdentity {
    /// Creates the identity of the run `me` with the gossip address `internal`.
    pub fn new(
        me: Run,
        internal: SocketAddr,
        cluster_name: String,
        store_id: u128,
        cluster_identity: ClusterIdentity,
    ) -> Self {
        let Run { id, generation: first_generation } = me;
        let generation = AtomicU64::new(first_generation);
        LocalIdentity { id, first_generation, generation, internal, cluster_name, store_id, cluster_identity }
    }

    /// Returns the current run.
    pub fn run(&self) -> Run {
        Run { id: self.id, generation: self.generation.load(Ordering::Acquire) }
    }

    /// Moves to `generation`. Returns true if it is later than the current one.
    pub fn renew(&self, generation: u64) -> bool {
        self.generation.fetch_max(generation, Ordering::AcqRel) < generation
    }

    /// Whether this process is or was that run.
    pub fn is_me(&self, run: Run) -> bool {
        run.id == self.id && (self.first_generation..=self.run().generation).contains(&run.generation)
    }

    /// Builds the request. `nonce` must never be reused.
    pub fn ask(&self, nonce: [u8; NONCE_BYTES]) -> HelloRequest {
        let from = self.introduction();
        let proof = self.prove(&statement(REQUEST_LABEL, &from, "", &nonce));
        HelloRequest { from: Some(from), nonce: Bytes::copy_from_slice(&nonce), proof }
    }

    /// Verifies a request and returns its sender.
    ///
    /// # Errors
    /// [`HandshakeError`].
    pub fn hear(&self, question: &HelloRequest) -> Result<Peer, HandshakeError> {
        let from = question.from.as_ref();
        self.recognize(from, &question.proof, |from| statement(REQUEST_LABEL, from, "", &question.nonce))
    }

    /// Builds the response. `taken_by` is the address of another live node with the requester's id.
    pub fn answer(&self, question: &HelloRequest, taken_by: Option<SocketAddr>) -> HelloResponse {
        let from = self.introduction();
        let taken_by = taken_by.map(|address| address.to_string()).unwrap_or_default();
        let proof = self.prove(&statement(RESPONSE_LABEL, &from, &taken_by, &question.nonce));
        HelloResponse { from: Some(from), taken_by, proof }
    }

    /// Verifies the response to the request with this nonce and returns its sender.
    ///
    /// # Errors
    /// [`HandshakeError`].
    pub fn hear_answer(
        &self,
        answer: &HelloResponse,
        nonce: [u8; NONCE_BYTES],
    ) -> Result<Peer, HandshakeError> {
        let from = answer.from.as_ref();
        self.recognize(from, &answer.proof, |from| statement(RESPONSE_LABEL, from, &answer.taken_by, &nonce))
    }

    fn introduction(&self) -> Introduction {
        let run = self.run();
        Introduction {
            id: run.id.0,
            generation: run.generation,
            address: self.internal.to_string(),
            cluster: self.cluster_name.clone(),
            store: Bytes::copy_from_slice(&self.store_id.to_be_bytes()),
            keyed: self.cluster_identity.has_key(),
        }
    }

    fn prove(&self, statement: &[u8]) -> Bytes {
        self.cluster_identity.prove(statement).map(|proof| Bytes::copy_from_slice(&proof)).unwrap_or_default()
    }

    fn recognize(
        &self,
        from: Option<&Introduction>,
        proof: &[u8],
        statement: impl FnOnce(&Introduction) -> Bytes,
    ) -> Result<Peer, HandshakeError> {
        let id = NodeId(from.map(|from| from.id).unwrap_or_default());
        let stranger = |why: Refusal, difference: String| HandshakeError { why, id, difference };
        let internal = from.and_then(|from| from.address.parse::<SocketAddr>().ok());
        let (Some(from), Some(internal)) = (from, internal) else {
            let text = "sent no valid identity; it runs another release or is not an HStream node";
            return Err(stranger(Refusal::Malformed, text.to_owned()));
        };
        if from.cluster != self.cluster_name {
            let theirs: String = from.cluster.chars().take(MAX_CLUSTER_NAME_LEN).collect();
            return Err(stranger(
                Refusal::OtherCluster,
                format!(
                    "belongs to the cluster {theirs:?} and this node to {:?}; give both the same cluster name, or \
                     different seeds",
                    self.cluster_name
                ),
            ));
        }
        if from.store[..] != self.store_id.to_be_bytes() {
            return Err(stranger(
                Refusal::OtherStore,
                "uses another store; every node of a cluster must use the same store, and nodes with \
                 separate data directories are separate servers"
                    .to_owned(),
            ));
        }
        let key = match (from.keyed, self.cluster_identity.has_key()) {
            (false, true) => Some((Refusal::NoKey, "has no gossip key and this node has one")),
            (true, false) => Some((Refusal::UnexpectedKey, "has a gossip key and this node has none")),
            _ if !self.cluster_identity.is_proven(&statement(from), proof) => {
                Some((Refusal::WrongKey, "has a different gossip key"))
            }
            _ => None,
        };
        if let Some((why, difference)) = key {
            return Err(stranger(why, format!("{difference}; give every node the same key")));
        }
        Ok(Peer { run: Run { id, generation: from.generation }, internal })
    }
}

/// Returns the bytes that a proof covers. Variable-length fields are length-prefixed.
fn statement(kind: &[u8], from: &Introduction, taken_by: &str, nonce: &[u8]) -> Bytes {
    let mut text = BytesMut::new();
    text.put_u32(from.id);
    text.put_u64(from.generation);
    text.put_u8(from.keyed.into());
    let fields: [&[u8]; 6] =
        [kind, from.address.as_bytes(), from.cluster.as_bytes(), &from.store, taken_by.as_bytes(), nonce];
    for field in fields {
        text.put_u64(field.len() as u64);
        text.put_slice(field);
    }
    text.freeze()
}

#[cfg(test)]
mod tests {
    use super::super::key::GossipKey;
    use super::*;

    fn node(id: u32, cluster: &str, store: u128, key: Option<u8>) -> LocalIdentity {
        let key = key.map(|byte| GossipKey::new(&[byte; 16]).unwrap());
        let run = Run { id: NodeId(id), generation: u64::from(id) * 100 };
        let cluster_identity = ClusterIdentity::new(cluster, store, key.as_ref());
        LocalIdentity::new(
            run,
            SocketAddr::from(([10, 0, 0, 1], 6571)),
            cluster.to_owned(),
            store,
            cluster_identity,
        )
    }

    #[test]
    fn nodes_of_one_cluster_recognize_each_other() {
        for key in [None, Some(1)] {
            let (alice, bob) = (node(1, "c", 7, key), node(2, "c", 7, key));
            let question = alice.ask([5; 16]);
            assert_eq!(bob.hear(&question).unwrap(), Peer { run: alice.run(), internal: alice.internal });
            let answer = bob.answer(&question, None);
            assert_eq!(alice.hear_answer(&answer, [5; 16]).unwrap().run, bob.run());
        }
    }

    #[test]
    fn node_recognizes_all_of_its_own_generations() {
        let alice = node(1, "c", 7, None);
        assert!(alice.renew(105) && !alice.renew(104) && !alice.renew(105));
        let is_me = |id, generation| alice.is_me(Run { id: NodeId(id), generation });
        assert_eq!(
            [99, 100, 103, 105, 106].map(|generation| is_me(1, generation)),
            [false, true, true, true, false]
        );
        assert!(!is_me(2, 103));
        assert_eq!(alice.ask([0; 16]).from.unwrap().generation, 105);
    }

    #[test]
    fn both_sides_report_a_cluster_store_or_key_mismatch() {
        let alice = node(1, "c", 7, Some(1));
        for (bob, here, there, words) in [
            (node(2, "d", 7, Some(1)), Refusal::OtherCluster, Refusal::OtherCluster, "\"d\""),
            (node(2, "c", 8, Some(1)), Refusal::OtherStore, Refusal::OtherStore, "use the same store"),
            (node(2, "c", 7, None), Refusal::NoKey, Refusal::UnexpectedKey, "no gossip key"),
            (node(2, "c", 7, Some(2)), Refusal::WrongKey, Refusal::WrongKey, "a different gossip key"),
        ] {
            let question = alice.ask([5; 16]);
            assert_eq!(bob.hear(&question).unwrap_err().why, there);
            let stranger = alice.hear_answer(&bob.answer(&question, None), [5; 16]).unwrap_err();
            assert_eq!((stranger.why, stranger.id), (here, NodeId(2)));
            assert!(stranger.difference.contains(words), "{}", stranger.difference);
        }
        let empty = HelloRequest::default();
        assert_eq!(alice.hear(&empty).unwrap_err().why, Refusal::Malformed);
    }

    #[test]
    fn keyed_handshake_refuses_altered_and_reflected_responses() {
        let (alice, bob) = (node(1, "c", 7, Some(1)), node(2, "c", 7, Some(1)));
        let question = alice.ask([5; 16]);
        let answer = bob.answer(&question, None);
        let refused = |change: &dyn Fn(&mut HelloResponse, &mut Introduction)| {
            let mut altered = answer.clone();
            let mut from = altered.from.take().unwrap();
            change(&mut altered, &mut from);
            altered.from = Some(from);
            alice.hear_answer(&altered, [5; 16]).unwrap_err().why
        };
        assert_eq!(refused(&|_, from| from.generation += 1), Refusal::WrongKey);
        assert_eq!(refused(&|_, from| from.id += 1), Refusal::WrongKey);
        assert_eq!(refused(&|_, from| from.address = "10.0.0.2:6571".to_owned()), Refusal::WrongKey);
        assert_eq!(refused(&|answer, _| answer.taken_by = "10.0.0.2:6571".to_owned()), Refusal::WrongKey);
        assert_eq!(refused(&|answer, _| answer.proof = Bytes::new()), Refusal::WrongKey);
        assert_eq!(refused(&|answer, _| answer.proof.truncate(1)), Refusal::WrongKey);
        // A response to a different request.
        assert_eq!(alice.hear_answer(&answer, [6; 16]).unwrap_err().why, Refusal::WrongKey);
        // A request cannot be reflected as a response.
        let echo = HelloResponse {
            from: question.from.clone(),
            taken_by: String::new(),
            proof: question.proof.clone(),
        };
        assert_eq!(alice.hear_answer(&echo, [5; 16]).unwrap_err().why, Refusal::WrongKey);
    }
}
