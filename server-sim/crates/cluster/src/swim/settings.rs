//! Settings for failure detection and gossip.

use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

/// Failure detection and gossip timing. [`Default`] suits three to eight nodes on one network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipSettings {
    /// Interval between probes, each of one node. A dead node is first suspected after about two intervals. Default:
    /// 500 ms.
    pub probe_interval: Duration,
    /// Time to wait for a probe response before probing indirectly. Must be less than half of the probe interval, so
    /// that indirect responses arrive in time. Default: 150 ms.
    pub roundtrip_timeout: Duration,
    /// Number of nodes asked to probe indirectly. Default: 3.
    pub indirect_probes: u32,
    /// Interval between gossip rounds, which supplement the updates piggybacked on probes. Default: 200 ms.
    pub gossip_interval: Duration,
    /// Number of recipients per gossip round. Default: 3.
    pub gossip_fanout: u32,
    /// Each update is sent `retransmit_mult * ceil(ln(nodes + 1))` times, and at least 6 times. Default: 4.
    pub retransmit_mult: u32,
    /// A suspect is declared dead after `suspicion_mult * ceil(ln(nodes + 1))` probe intervals. Default: 3, which gives
    /// 3 s for three to six nodes.
    pub suspicion_mult: u32,
    /// Interval between full state exchanges over TCP. It grows in clusters of more than 32 nodes. Default: 30 s.
    pub push_pull_interval: Duration,
    /// Maximum local health score. A node that misses responses or wakes up late multiplies its probe and suspicion
    /// timeouts by score + 1. 0 disables this. Default: 7.
    pub max_local_health: u32,
}

impl Default for GossipSettings {
    fn default() -> Self {
        GossipSettings {
            probe_interval: Duration::from_millis(500),
            roundtrip_timeout: Duration::from_millis(150),
            indirect_probes: 3,
            gossip_interval: Duration::from_millis(200),
            gossip_fanout: 3,
            retransmit_mult: 4,
            suspicion_mult: 3,
            push_pull_interval: Duration::from_secs(30),
            max_local_health: 7,
        }
    }
}

/// With fewer transmissions, a few per cent of packet loss loses updates even in a small cluster.
const MIN_TRANSMISSIONS: u32 = 6;
/// How long dead nodes are remembered. Within this time a stale run cannot return unnoticed.
pub(super) const DOWN_RETENTION: Duration = Duration::from_hours(24);
/// Interval between UDP announcements to two dead nodes. Reconnecting by push/pull happens more often.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(30);

impl GossipSettings {
    /// Validates the settings.
    ///
    /// # Errors
    /// A message that names the invalid setting and its permitted range.
    pub fn check(&self) -> Result<(), String> {
        let ms = |time: Duration| time.as_millis();
        for (name, time) in [
            ("probe-interval", self.probe_interval),
            ("roundtrip-timeout", self.roundtrip_timeout),
            ("gossip-interval", self.gossip_interval),
            ("push-pull-interval", self.push_pull_interval),
        ] {
            if time < Duration::from_millis(1) || time > Duration::from_hours(1) {
                return Err(format!("{name} is {} ms; it has to be 1 ms to 1 hour", ms(time)));
            }
        }
        if self.roundtrip_timeout.saturating_mul(2) >= self.probe_interval {
            return Err(format!(
                "roundtrip-timeout is {} ms; it has to be less than half of probe-interval, {} ms, or indirect probes come too late",
                ms(self.roundtrip_timeout),
                ms(self.probe_interval),
            ));
        }
        for (name, number, max) in [
            ("indirect-probes", self.indirect_probes, 32),
            ("gossip-fanout", self.gossip_fanout, 32),
            ("retransmit-mult", self.retransmit_mult, 32),
            ("suspicion-mult", self.suspicion_mult, 100),
        ] {
            if number == 0 || number > max {
                return Err(format!("{name} is {number}; it has to be 1 to {max}"));
            }
        }
        if self.max_local_health > 32 {
            return Err(format!("max-local-health is {}; it has to be 0 to 32", self.max_local_health));
        }
        Ok(())
    }

    /// Returns the suspicion timeout for a cluster of this size.
    pub fn suspicion(&self, nodes: usize) -> Duration {
        self.probe_interval.saturating_mul(self.suspicion_mult.max(1)).saturating_mul(log(nodes))
    }

    /// Returns how often each update is transmitted in a cluster of this size.
    pub fn transmissions(&self, nodes: usize) -> u8 {
        let sends = self.retransmit_mult.saturating_mul(log(nodes)).max(MIN_TRANSMISSIONS);
        u8::try_from(sends).unwrap_or(u8::MAX)
    }

    /// Returns the push/pull interval for a cluster of this size. This is memberlist's rule, which keeps the load per
    /// node constant above 32 nodes.
    pub(super) fn push_pull(&self, nodes: usize) -> Duration {
        let doublings = (nodes.max(1) as f64 / 32.0).log2().ceil().max(0.0) as u32;
        self.push_pull_interval.saturating_mul(doublings + 1)
    }

    /// Returns the interval between attempts to contact a dead node. These attempts heal partitions.
    pub(super) fn reconnect(&self) -> Duration {
        self.probe_interval.saturating_mul(6)
    }

    /// Converts the settings to foca's configuration.
    pub(super) fn of_foca(&self, nodes: usize, max_packet: NonZeroUsize) -> foca::Config {
        let some = |number: u32| NonZeroUsize::new(number as usize).unwrap_or(NonZeroUsize::MIN);
        let every = |frequency, nodes| foca::PeriodicParams { frequency, num_members: some(nodes) };
        foca::Config {
            probe_period: self.probe_interval,
            probe_rtt: self.roundtrip_timeout,
            num_indirect_probes: some(self.indirect_probes),
            max_transmissions: NonZeroU8::new(self.transmissions(nodes)).unwrap_or(NonZeroU8::MAX),
            suspect_to_down_after: self.suspicion(nodes),
            remove_down_after: Some(DOWN_RETENTION),
            max_packet_size: max_packet,
            notify_down_members: true,
            // Push/pull replaces this and exchanges more state.
            periodic_announce: None,
            periodic_announce_to_down_members: Some(every(ANNOUNCE_INTERVAL, 2)),
            periodic_gossip: Some(every(self.gossip_interval, self.gossip_fanout)),
        }
    }
}

/// ceil(ln(nodes + 1)), at least 1.
fn log(nodes: usize) -> u32 {
    ((nodes as f64 + 1.0).ln().ceil() as u32).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspicion_grows_with_the_logarithm_of_the_cluster() {
        let settings = GossipSettings::default();
        let periods = |nodes| settings.suspicion(nodes).as_millis() / 500;
        assert_eq!([1, 3, 5, 6, 7, 8, 16, 64, 128].map(periods), [3, 6, 6, 6, 9, 9, 9, 15, 15]);
    }

    #[test]
    fn updates_are_transmitted_at_least_six_times() {
        let settings = GossipSettings { retransmit_mult: 2, ..Default::default() };
        assert_eq!([1, 3, 8, 128].map(|nodes| settings.transmissions(nodes)), [6, 6, 6, 10]);
        let eager = GossipSettings { retransmit_mult: 32, ..Default::default() };
        assert_eq!(eager.transmissions(usize::MAX / 2), 255);
    }

    #[test]
    fn push_pull_interval_grows_with_the_cluster() {
        let settings = GossipSettings::default();
        let seconds = |nodes| settings.push_pull(nodes).as_secs();
        assert_eq!([1, 32, 33, 64, 65, 128].map(seconds), [30, 30, 60, 60, 90, 90]);
    }

    #[test]
    fn settings_that_contradict_each_other_are_named() {
        assert_eq!(GossipSettings::default().check(), Ok(()));
        let refused = |change: fn(&mut GossipSettings)| {
            let mut settings = GossipSettings::default();
            change(&mut settings);
            settings.check().unwrap_err()
        };
        let text = refused(|s| s.roundtrip_timeout = Duration::from_millis(250));
        assert!(text.contains("roundtrip-timeout is 250 ms") && text.contains("500 ms"), "{text}");
        assert!(refused(|s| s.gossip_interval = Duration::ZERO).contains("gossip-interval is 0 ms"));
        assert!(refused(|s| s.gossip_fanout = 0).contains("gossip-fanout is 0; it has to be 1 to 32"));
        assert!(refused(|s| s.suspicion_mult = 101).contains("suspicion-mult"));
        assert!(refused(|s| s.max_local_health = 33).contains("max-local-health"));
    }
}
