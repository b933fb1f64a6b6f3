//! Merges the last messages that several replicas have of each subject. It performs no I/O.

use super::walk::ReplicaMessage;
use async_nats::Subject;
use std::collections::BTreeMap;

/// A set of peers, by their indexes in a listing.
type PeerSet = u32;

/// The last message of each subject in some replicas of a stream.
#[derive(Debug)]
pub struct Listing {
    /// The number of replicas of the stream.
    replicas: usize,
    /// Complete replicas have reached this sequence. They may differ in later messages.
    pub(super) through: u64,
    peers: Vec<String>,
    /// The peers that have delivered all their messages.
    complete: PeerSet,
    entries: BTreeMap<Subject, Entry>,
}

#[derive(Debug)]
struct Entry {
    newest: ReplicaMessage,
    /// The oldest message, if it is not the newest.
    oldest: Option<ReplicaMessage>,
    /// The peers that have the newest message.
    current: PeerSet,
    /// The peers that have any message of the subject.
    present: PeerSet,
}

impl Listing {
    pub(super) fn new(replicas: usize, through: u64) -> Listing {
        Listing { replicas, through, peers: Vec::new(), complete: 0, entries: BTreeMap::new() }
    }

    pub(super) fn majority(&self) -> usize {
        self.replicas / 2 + 1
    }

    fn bit(&mut self, peer: &str) -> PeerSet {
        let index = self.peers.iter().position(|known| known == peer).unwrap_or_else(|| {
            self.peers.push(peer.to_owned());
            self.peers.len() - 1
        });
        1 << (index % PeerSet::BITS as usize)
    }

    fn names(&self, set: PeerSet) -> Vec<String> {
        let members = self.peers.iter().enumerate().filter(|(index, _)| set >> index & 1 == 1);
        let mut names: Vec<String> = members.map(|(_, name)| name.clone()).collect();
        names.sort();
        names
    }

    pub(super) fn add(&mut self, peer: &str, message: ReplicaMessage) {
        let bit = self.bit(peer);
        let Some(entry) = self.entries.get_mut(&message.subject) else {
            let entry = Entry { newest: message, oldest: None, current: bit, present: bit };
            self.entries.insert(entry.newest.subject.clone(), entry);
            return;
        };
        entry.present |= bit;
        let older = if message.seq > entry.newest.seq {
            entry.current = bit;
            std::mem::replace(&mut entry.newest, message)
        } else if message.seq < entry.newest.seq {
            message
        } else {
            entry.current |= bit;
            return;
        };
        if entry.oldest.as_ref().is_none_or(|oldest| older.seq < oldest.seq) {
            entry.oldest = Some(older);
        }
    }

    /// Records that a peer has delivered all its messages.
    pub(super) fn complete(&mut self, peer: &str) {
        self.complete |= self.bit(peer);
    }

    pub(super) fn complete_count(&self) -> usize {
        self.complete.count_ones() as usize
    }

    pub(super) fn complete_peers(&self) -> Vec<String> {
        self.names(self.complete)
    }

    /// Whether a sound replica must have this message. Later ones may not have arrived, and others may have expired.
    fn is_settled(&self, entry: &Entry) -> bool {
        let expires = entry.newest.expiry_ms().is_some();
        let has_stale_peer = entry.present & !entry.current & self.complete != 0;
        entry.newest.seq <= self.through && (!expires || has_stale_peer)
    }

    /// Whether a majority has no message of the subject. Lost deletions bring old messages back in a damaged replica.
    fn is_outvoted(&self, entry: &Entry) -> bool {
        self.is_settled(entry) && (self.complete & !entry.present).count_ones() as usize >= self.majority()
    }

    /// Whether the complete replicas differ.
    pub(super) fn is_disputed(&self) -> bool {
        self.entries.values().any(|entry| self.is_settled(entry) && self.complete & !entry.current != 0)
    }

    /// Returns the complete peers that have every message of the result.
    pub(super) fn current_peers(&self) -> Vec<String> {
        let counted =
            self.entries.values().filter(|entry| self.is_settled(entry) && !self.is_outvoted(entry));
        self.names(counted.fold(self.complete, |peers, entry| peers & entry.current))
    }

    /// Returns the complete peers that have the newest message of every subject, even if it expires or is outvoted.
    pub(super) fn newest_peers(&self) -> Vec<String> {
        let counted = self.entries.values().filter(|entry| entry.newest.seq <= self.through);
        self.names(counted.fold(self.complete, |peers, entry| peers & entry.current))
    }

    /// Returns the newest message of each subject in order, except where a majority has none.
    pub fn into_agreed(mut self) -> Vec<ReplicaMessage> {
        let mut entries = std::mem::take(&mut self.entries);
        entries.retain(|_, entry| !self.is_outvoted(entry));
        self.entries = entries;
        self.into_newest()
    }

    /// Returns the newest message that any replica has of each subject, in order.
    pub fn into_newest(self) -> Vec<ReplicaMessage> {
        let mut messages: Vec<ReplicaMessage> =
            self.entries.into_values().map(|entry| entry.newest).collect();
        messages.sort_by_key(|message| message.seq);
        messages
    }

    pub(super) fn into_oldest(self) -> Option<ReplicaMessage> {
        let oldest = self.entries.into_values().map(|entry| entry.oldest.unwrap_or(entry.newest));
        oldest.min_by_key(|message| message.seq)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists three replicas through the sequence 100. Each argument has the subjects and sequences of a complete peer.
    fn listed(peers: &[&[(&str, u64)]]) -> Listing {
        let mut listing = Listing::new(3, 100);
        for (messages, peer) in peers.iter().zip(["a", "b", "c"]) {
            for &(subject, seq) in *messages {
                let payload = bytes::Bytes::new();
                listing.add(
                    peer,
                    ReplicaMessage { subject: subject.into(), seq, time_ns: 0, headers: None, payload },
                );
            }
            listing.complete(peer);
        }
        listing
    }

    fn agreed(listing: Listing) -> Vec<u64> {
        listing.into_agreed().iter().map(|message| message.seq).collect()
    }

    #[test]
    fn a_message_is_absent_only_if_a_majority_lacks_its_subject() {
        let sound: &[(&str, u64)] = &[("kept", 1), ("changed", 7)];
        let damaged: &[(&str, u64)] = &[("changed", 2), ("deleted", 3)];
        let two = listed(&[damaged, sound]);
        assert!(two.is_disputed());
        assert_eq!(agreed(two), [1, 3, 7], "without the third replica, nothing is dropped");
        let three = listed(&[damaged, sound, sound]);
        assert_eq!(three.current_peers(), ["b", "c"]);
        assert_eq!(agreed(three), [1, 7]);
    }

    #[test]
    fn messages_after_the_barrier_are_no_dispute() {
        let listing = listed(&[&[("key", 5)], &[("key", 101), ("new", 102)], &[("key", 5)]]);
        assert!(!listing.is_disputed());
        assert_eq!(agreed(listing), [101, 102]);
    }
}
