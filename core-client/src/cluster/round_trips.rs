//! Estimates the round-trip time of a connection, or of all connections of a client.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// A time that has not been measured.
const UNKNOWN: u64 = u64::MAX;

/// The shortest measured times, in microseconds.
#[derive(Debug)]
pub(crate) struct RoundTrips {
    connecting: AtomicU64,
    call: AtomicU64,
    has_probed: AtomicBool,
}

impl Default for RoundTrips {
    fn default() -> Self {
        RoundTrips { connecting: UNKNOWN.into(), call: UNKNOWN.into(), has_probed: false.into() }
    }
}

impl RoundTrips {
    pub fn record_connecting(&self, time: Duration) {
        self.connecting.fetch_min(micros(time), Relaxed);
    }

    pub fn record_call(&self, time: Duration) {
        self.call.fetch_min(micros(time), Relaxed);
    }

    /// Records a call that the node answers without any work.
    pub fn record_probe(&self, time: Duration) {
        self.record_call(time);
        self.has_probed.store(true, Relaxed);
    }

    /// Whether a probe has been answered.
    pub fn has_probed(&self) -> bool {
        self.has_probed.load(Relaxed)
    }

    /// Returns the estimate, or zero if there is none.
    ///
    /// Ordinary calls can be slow for other reasons, so the time to connect limits the estimate at first. That time
    /// may cover only the way to a nearby proxy, and no longer counts once a probe has measured the whole way.
    pub fn estimate(&self) -> Duration {
        let limit = if self.has_probed.load(Relaxed) { UNKNOWN } else { self.connecting.load(Relaxed) };
        match self.call.load(Relaxed).min(limit) {
            UNKNOWN => Duration::ZERO,
            micros => Duration::from_micros(micros),
        }
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(UNKNOWN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_corrects_the_time_to_a_nearby_proxy() {
        let (times, ms) = (RoundTrips::default(), Duration::from_millis);
        assert_eq!(times.estimate(), Duration::ZERO);
        times.record_connecting(ms(1));
        times.record_call(ms(900));
        assert_eq!(times.estimate(), ms(1));
        times.record_probe(ms(400));
        assert_eq!(times.estimate(), ms(400));
        // A node that was frozen answers its probe late.
        times.record_probe(ms(8000));
        assert_eq!(times.estimate(), ms(400));
    }
}
