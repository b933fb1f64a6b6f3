//! The SWIM identity of one run of a node.

use super::peer::Peer;
use crate::NodeId;
use crate::listener::Address;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

/// Maximum length of the host name in an identity. A longer name comes from the node's metadata.
const MAX_HOST: usize = 64;

/// One run of a node. Each packet holds two or three identities, so they are small: about 30 bytes, at most 120.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Identity {
    pub id: NodeId,
    pub internal: SocketAddr,
    /// The generation of the node's session. Later runs have higher generations.
    pub generation: u64,
    /// How often this run has rejoined after being wrongly declared dead.
    pub returns: u32,
    /// The client address, used until the node's metadata arrives. The host is empty if it is too long.
    pub client: Address,
}

impl Identity {
    pub fn new(id: NodeId, internal: SocketAddr, generation: u64, client: &Address) -> Self {
        let host = if client.host.len() <= MAX_HOST { client.host.clone() } else { String::new() };
        Identity { id, internal, generation, returns: 0, client: Address { host, port: client.port } }
    }

    /// Whether a real node could have this identity.
    pub fn is_plausible(&self) -> bool {
        let reachable = match self.internal.ip() {
            IpAddr::V4(ip) => !ip.is_unspecified() && !ip.is_multicast() && !ip.is_broadcast(),
            IpAddr::V6(ip) => !ip.is_unspecified() && !ip.is_multicast(),
        };
        reachable && self.internal.port() != 0 && self.client.host.len() <= MAX_HOST
    }

    /// Orders the runs of a node at one address. Later runs compare higher.
    pub fn age(&self) -> (u64, u32) {
        (self.generation, self.returns)
    }

    pub fn member_key(&self) -> MemberKey {
        (self.id, self.internal)
    }

    /// Returns the identity under which a run rejoins after being wrongly declared dead.
    pub fn again(&self) -> Option<Self> {
        Some(Identity { returns: self.returns.checked_add(1)?, ..self.clone() })
    }

    pub fn peer(&self) -> Peer {
        Peer { id: self.id, generation: self.generation, internal: self.internal }
    }

    /// Returns the client address to use while the node's metadata is unknown.
    pub fn client(&self) -> Address {
        let mut client = self.client.clone();
        if client.host.is_empty() {
            client.host = self.internal.ip().to_string();
        }
        client
    }
}

/// The key of a member. Runs of a node at one address are sequential, so only the latest is kept. The key includes the
/// id, because an address can be reused and generations of different nodes are not comparable.
pub(super) type MemberKey = (NodeId, SocketAddr);

impl foca::Identity for Identity {
    type Addr = MemberKey;

    fn addr(&self) -> MemberKey {
        self.member_key()
    }

    /// `Membership` handles rejoining. Foca would rejoin with the stale updates queued during the partition, such as
    /// that all other nodes are dead.
    fn renew(&self) -> Option<Self> {
        None
    }

    /// The tie-break is arbitrary, but must be the same on all nodes.
    fn win_addr_conflict(&self, other: &Self) -> bool {
        let rank = |identity: &Self| (identity.age(), identity.client.host.clone(), identity.client.port);
        rank(self) > rank(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use foca::Identity as _;

    fn identity(generation: u64, host: &str) -> Identity {
        let client = Address { host: host.to_owned(), port: 65535 };
        Identity::new(NodeId(u32::MAX), "[2001:db8:1:2:3:4:5:6]:65535".parse().unwrap(), generation, &client)
    }

    #[test]
    fn an_identity_stays_small() {
        let largest = Identity { returns: u32::MAX, ..identity(u64::MAX, &"h".repeat(MAX_HOST)) };
        assert!(largest.is_plausible());
        assert!(postcard::to_stdvec(&largest).unwrap().len() <= 120);
        let client = Address { host: "10.0.0.3".to_owned(), port: 6570 };
        let usual = Identity::new(NodeId(3), "10.0.0.3:6571".parse().unwrap(), 1_700_000_000_000, &client);
        assert!(postcard::to_stdvec(&usual).unwrap().len() <= 32);
    }

    #[test]
    fn long_host_is_omitted_from_the_identity() {
        let long = identity(1, &"h".repeat(MAX_HOST + 1));
        assert_eq!(long.client, Address { host: String::new(), port: 65535 });
        assert_eq!(long.client().host, "2001:db8:1:2:3:4:5:6");
    }

    #[test]
    fn later_run_or_rejoin_wins_an_address_conflict() {
        let (old, new) = (identity(1, "a"), identity(2, "a"));
        assert!(new.win_addr_conflict(&old) && !old.win_addr_conflict(&new));
        let back = old.again().unwrap();
        assert!(back.win_addr_conflict(&old) && new.win_addr_conflict(&back));
        assert_eq!(Identity { returns: u32::MAX, ..old }.again(), None);
    }

    #[test]
    fn address_conflict_between_equal_runs_has_one_winner() {
        let (a, b) = (identity(1, "a"), identity(1, "b"));
        assert_ne!(a.win_addr_conflict(&b), b.win_addr_conflict(&a));
    }

    #[test]
    fn unusable_addresses_and_long_hosts_are_implausible() {
        for internal in
            ["0.0.0.0:1", "10.0.0.1:0", "224.0.0.1:1", "255.255.255.255:1", "[::]:1", "[ff02::1]:1"]
        {
            let wrong = Identity { internal: internal.parse().unwrap(), ..identity(1, "a") };
            assert!(!wrong.is_plausible(), "{internal}");
        }
        let mut long = identity(1, "a");
        long.client.host = "h".repeat(MAX_HOST + 1);
        assert!(!long.is_plausible());
    }
}
