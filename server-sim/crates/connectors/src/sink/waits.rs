//! Combines the wait reasons of a sink's streams into one status.

use crate::status::grouped;
use hstream_task::Waiting;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

/// The reason why a stream is idle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// There are no new records. If a program runs, holds its next input and the deadline for it.
    NoRecords(Option<(SystemTime, Next)>),
    /// There are no new records, and the program has all states. It confirms them without further input.
    Confirmation,
    /// The program's input is closed, and the program is still flushing.
    InputEnded,
    /// The program writes to the store's volume, which is full.
    Space,
}

/// The next input for a program if no new records arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Next {
    /// A state, which the program echoes once it has written the records before it.
    State,
    /// The end of its input.
    End,
}

/// The idle streams, each with its number of unconfirmed records.
#[derive(Debug, Default)]
pub(super) struct Waits(Mutex<BTreeMap<String, (Wait, u64)>>);

impl Waits {
    /// Sets or clears the wait reason of a stream.
    pub fn set(&self, stream: &str, wait: Option<Wait>, unconfirmed: u64) {
        let mut waits = self.waits();
        match wait {
            Some(wait) => drop(waits.insert(stream.to_owned(), (wait, unconfirmed))),
            None => drop(waits.remove(stream)),
        }
    }

    /// Updates the number of unconfirmed records of an idle stream.
    pub fn confirmed(&self, stream: &str, unconfirmed: u64) {
        if let Some((_, before)) = self.waits().get_mut(stream) {
            *before = unconfirmed;
        }
    }

    /// Returns the connector's wait reason, if all of its `streams` are idle.
    pub fn report(&self, streams: usize) -> Option<Waiting> {
        let waits = self.waits();
        if waits.len() < streams {
            return None;
        }
        if waits.values().any(|(wait, _)| *wait == Wait::Space) {
            return Some(("the store's volume is full, and the export directory is on it".to_owned(), None));
        }
        let open = || waits.values().filter(|(_, unconfirmed)| *unconfirmed > 0);
        let handed_over = match open().map(|(_, unconfirmed)| unconfirmed).sum() {
            0 if waits.values().any(|(wait, _)| *wait == Wait::InputEnded) => {
                return Some(("the program is about to end".to_owned(), None));
            }
            0 => return Some(("there are no new records".to_owned(), None)),
            1 => "1 record was handed over and is not confirmed yet".to_owned(),
            records => format!("{} records were handed over and are not confirmed yet", grouped(records)),
        };
        let next = open().filter_map(|(wait, _)| match wait {
            Wait::NoRecords(next) => *next,
            Wait::Confirmation | Wait::InputEnded | Wait::Space => None,
        });
        let next = next.max();
        let then = match next {
            Some((_, Next::State)) => "the program is asked to confirm them then",
            Some((_, Next::End)) => "the input of the program ends then",
            None if open().any(|(wait, _)| *wait == Wait::Confirmation) => {
                "the program confirms them once they are durable"
            }
            None => "the input of the program has ended",
        };
        let until = next.and_then(|(until, _)| until.duration_since(UNIX_EPOCH).ok());
        let until = until.and_then(|until| u64::try_from(until.as_millis()).ok());
        Some((format!("{handed_over}; {then}"), until))
    }

    fn waits(&self) -> MutexGuard<'_, BTreeMap<String, (Wait, u64)>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn sent_records_are_reported_until_confirmed() {
        let at = |seconds| Some(UNIX_EPOCH + Duration::from_secs(seconds));
        let waits = Waits::default();
        let idle = |until: Option<_>| Some(Wait::NoRecords(until.map(|until| (until, Next::End))));
        let report = || waits.report(2);
        let says =
            |what: &str, until: Option<u64>| Some((what.to_owned(), until.map(|seconds| seconds * 1000)));
        waits.set("a", idle(at(5)), 0);
        assert_eq!(report(), None, "the other one is busy");
        waits.set("b", idle(None), 0);
        assert_eq!(report(), says("there are no new records", None));
        waits.set("b", idle(at(9)), 10_000);
        let handed_over = "10,000 records were handed over and are not confirmed yet";
        assert_eq!(report(), says(&format!("{handed_over}; the input of the program ends then"), Some(9)));
        waits.set("b", Some(Wait::InputEnded), 10_000);
        assert_eq!(report(), says(&format!("{handed_over}; the input of the program has ended"), None));
        waits.set("b", Some(Wait::NoRecords(at(7).map(|at| (at, Next::State)))), 10_000);
        assert_eq!(
            report(),
            says(&format!("{handed_over}; the program is asked to confirm them then"), Some(7))
        );
        waits.set("b", Some(Wait::Confirmation), 10_000);
        assert_eq!(
            report(),
            says(&format!("{handed_over}; the program confirms them once they are durable"), None)
        );
        waits.set("b", Some(Wait::InputEnded), 10_000);
        waits.confirmed("b", 1);
        assert!(report().unwrap().0.starts_with("1 record was handed over and is"));
        waits.confirmed("b", 0);
        assert_eq!(report(), says("the program is about to end", None));
        waits.set("b", None, 0);
        waits.confirmed("b", 3);
        assert_eq!(report(), None);
    }
}
