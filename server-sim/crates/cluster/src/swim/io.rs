//! The inputs and outputs of the membership state machine.

use super::peer::Peer;
use super::timer::TimerToken;
use crate::{NodeId, Phase};
use bytes::Bytes;
use std::time::Duration;

/// An input to the state machine.
#[derive(Debug)]
pub enum Input<'a> {
    /// A packet arrived.
    Packet(&'a [u8]),
    /// A timer is due.
    Timer(TimerToken),
    /// Another node's state arrived in a push/pull request or response.
    Records(&'a [u8]),
    /// This node's phase changed.
    Phase(Phase),
    /// This node has a new session in the metadata store, of this generation.
    Generation(u64),
    /// According to the metadata store, the session of this run has ended.
    SessionOver(NodeId, u64),
    /// An operator marked a dead node as permanently gone.
    WriteOff(NodeId),
    /// This node is leaving. Later inputs are ignored.
    Leave,
}

/// The actions that the caller must perform.
#[derive(Debug, Default)]
pub struct Output {
    /// Packets to send, by UDP.
    pub packets: Vec<Packet>,
    /// Timers to start.
    pub timers: Vec<(Duration, TimerToken)>,
    /// Nodes to run a push/pull with: send them this node's records and feed theirs back in.
    pub push_pull: Vec<Peer>,
    /// Whether the member list or a member's metadata changed.
    pub members_changed: bool,
    /// Membership events, for logging and observers.
    pub events: Vec<Event>,
}

/// A packet to send.
#[derive(Debug, Clone)]
pub struct Packet {
    /// The recipient. Any other node rejects the packet.
    pub to: Peer,
    /// The payload.
    pub bytes: Bytes,
}

/// A membership change, as observed by this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The node joined, rejoined or restarted.
    Up(Peer),
    /// The node missed a probe and can still refute the suspicion.
    Suspect(Peer),
    /// The node refuted a suspicion.
    Refuted(Peer),
    /// The node was declared dead.
    Down(Peer),
    /// The node left cleanly.
    Left(Peer),
    /// The node was wrongly declared dead and has rejoined. An [`Event::Up`] accompanies this event.
    WronglyDown(Peer),
    /// Two nodes with the same id appear to be alive. The older one may have crashed and not been declared dead yet, so
    /// contact it before rejecting anything.
    Duplicate {
        /// With the lower generation; may be this node.
        older: Peer,
        /// With the higher generation; may be this node.
        newer: Peer,
    },
    /// This node was wrongly declared dead and has rejoined.
    Returned,
}
