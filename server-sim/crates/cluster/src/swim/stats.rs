//! Membership counters and gauges.

/// A node's membership counters since its start, and its current gauges.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SwimStats {
    /// Packets sent.
    pub packets_sent: u64,
    /// Sent packets that carried only updates. A stable cluster sends none.
    pub gossip_sent: u64,
    /// Bytes sent.
    pub bytes_sent: u64,
    /// Packets received.
    pub packets_received: u64,
    /// Bytes received.
    pub bytes_received: u64,
    /// Probes started.
    pub probes: u64,
    /// Probes without any answer.
    pub probes_failed: u64,
    /// Requests for an indirect probe.
    pub indirect_probes: u64,
    /// Times another node became a suspect.
    pub suspicions: u64,
    /// Times a suspect refuted the suspicion.
    pub refutations: u64,
    /// Times this node refuted a suspicion.
    pub own_refutations: u64,
    /// Times another node was declared dead.
    pub downs: u64,
    /// Suspects declared dead early because their session had ended. Included in `downs`.
    pub confirmed: u64,
    /// Nodes wrongly declared dead: the same run later rejoined.
    pub false_downs: u64,
    /// Reported deaths of unsuspected nodes that were downgraded to suspicions.
    pub doubted_verdicts: u64,
    /// Times another node left.
    pub lefts: u64,
    /// Times this node rejoined after being wrongly declared dead.
    pub returns: u64,
    /// Packets and records that could not be decoded.
    pub malformed: u64,
    /// Well-formed packets and records that were rejected, for impossible addresses or too many members.
    pub refused: u64,
    /// Packets that were meant for another node or another run of this one.
    pub misdirected: u64,
    /// Timers that fired so late that responses may have been waiting unread.
    pub late_timers: u64,
    /// The local health score; 0 is healthy.
    pub local_health: u32,
    /// Live members, including this node.
    pub alive: usize,
    /// Members that are suspected.
    pub suspect: usize,
    /// Members that are dead or have left and are still remembered.
    pub down: usize,
}
