//! Collects foca's output while it handles one input.

use super::identity::Identity;
use super::io::Packet;
use bytes::Bytes;
use foca::{Incarnation, Message, Notification, Runtime, Timer};
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Collector {
    pub packets: Vec<Packet>,
    pub timers: Vec<(Duration, Timer<Identity>)>,
    /// The probed node.
    pub pinged: Option<Identity>,
    pub indirect: u64,
    /// Number of packets that carry only updates.
    pub gossip: u64,
    /// The node whose probe failed.
    pub failed: Option<Identity>,
    /// Whether others declared this node dead.
    pub defunct: bool,
    /// The highest incarnation in any sent packet.
    pub incarnation: Option<Incarnation>,
}

impl Runtime<Identity> for Collector {
    fn notify(&mut self, notification: Notification<'_, Identity>) {
        match notification {
            Notification::DataSent(header) => {
                self.incarnation = self.incarnation.max(Some(header.src_incarnation));
                match header.message {
                    Message::Ping(_) => self.pinged = Some(header.dst.clone()),
                    Message::PingReq { .. } => self.indirect += 1,
                    Message::Gossip => self.gossip += 1,
                    _ => {}
                }
            }
            Notification::ProbeFailed(_, identity) => self.failed = Some(identity.clone()),
            Notification::Defunct => self.defunct = true,
            // Membership changes are derived from the table instead.
            _ => {}
        }
    }

    fn send_to(&mut self, to: Identity, data: &[u8]) {
        self.packets.push(Packet { to: to.peer(), bytes: Bytes::copy_from_slice(data) });
    }

    fn submit_after(&mut self, event: Timer<Identity>, after: Duration) {
        self.timers.push((after, event));
    }
}
