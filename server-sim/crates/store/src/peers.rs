//! The servers that hold a store.

/// One server of a remote store, as the leaders of the store's replica groups see it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StorePeer {
    /// The server's name.
    pub name: String,
    /// False if the other servers have lost contact with it.
    pub is_online: bool,
    /// Number of replica groups of which it is a member.
    pub replicas: u32,
    /// Number of those groups that it leads.
    pub leads: u32,
    /// Number of those groups in which it could not take over from the leader.
    pub lagging: u32,
    /// Total size of those groups in bytes, counting one replica of each.
    pub bytes: u64,
}
