//! Records how a statement depends on the time zone of its session, while it is described.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

/// A reason why a statement needs a time zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ZoneUse {
    /// It takes the date or the time of day of an instant.
    Calendar = 1,
    /// It turns a date, or a time without an offset, into an instant.
    LocalTime = 2,
    /// It adds days or months to an instant, or converts between a time and a text that may have an offset.
    Offset = 4,
}

/// The uses that the engine has found. A clone shares them. They do not change the meaning of the statement.
#[derive(Debug, Clone, Default)]
pub struct ZoneUses(Arc<AtomicU8>);

impl ZoneUses {
    /// Records a use.
    pub fn add(&self, found: ZoneUse) {
        self.0.fetch_or(found as u8, Relaxed);
    }

    /// Whether the statement has this use.
    pub fn has(&self, wanted: ZoneUse) -> bool {
        self.0.load(Relaxed) & wanted as u8 != 0
    }

    /// Whether the statement converts between instants and dates or times of day.
    pub fn takes_dates(&self) -> bool {
        self.has(ZoneUse::Calendar) || self.has(ZoneUse::LocalTime)
    }

    /// Whether the statement has no use.
    pub fn is_empty(&self) -> bool {
        self.0.load(Relaxed) == 0
    }
}

impl PartialEq for ZoneUses {
    fn eq(&self, _: &ZoneUses) -> bool {
        true
    }
}
