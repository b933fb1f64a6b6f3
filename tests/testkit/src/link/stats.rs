//! Counters of the connections and bytes that a link has carried.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// The counters of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LinkStats {
    /// Connections accepted.
    pub accepted: u64,
    /// Connections that are open now.
    pub open: u64,
    /// Connections that were ended by the link itself.
    pub broken: u64,
    /// Bytes that arrived at the server.
    pub to_server: u64,
    /// Bytes that arrived at the client.
    pub to_client: u64,
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) accepted: AtomicU64,
    pub(super) open: AtomicU64,
    pub(super) broken: AtomicU64,
    pub(super) to_server: AtomicU64,
    pub(super) to_client: AtomicU64,
    pub(super) is_listening: AtomicBool,
    /// The bytes that clients have sent, by connection number. `None` unless the link records them.
    pub(super) recording: Mutex<Option<BTreeMap<u64, Vec<u8>>>>,
}

impl Counters {
    pub(super) fn record(&self, connection: u64, bytes: &[u8]) {
        if let Some(recording) = &mut *self.recording.lock() {
            recording.entry(connection).or_default().extend_from_slice(bytes);
        }
    }
}
