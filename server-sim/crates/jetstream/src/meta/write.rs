//! Writes and deletes metadata.
//!
//! A write is retried with the same id until it gets a response or times out, so the servers store it once. If a retry
//! hits a conflict, the key's chain shows whether an earlier attempt was stored.

use super::chain::WriteOutcome;
use super::key;
use super::message::{Condition, MAX_HEADER_BYTES, compose};
use super::mirror::KeyState;
use super::state::{MetaState, WriteEffect};
use crate::agreement::{Listing, Selection, Start};
use crate::backoff::back_off;
use crate::failure::{ApiError, NoResponse};
use async_nats::HeaderMap;
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use hstream_store::{Backoff, Expect, Guard, Result, StoreError, Written};
use serde::Deserialize;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Maximum number of concurrent writes per call.
const MAX_CONCURRENT_WRITES: usize = 64;
/// Maximum wait for a stored write to reach this node's watches before the call returns.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(1);
/// Back-off between the attempts of a write.
const WRITE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(200));

const WRONG_LAST: u32 = 10071;
/// The expected sequence cannot be checked, because another write of the key is in flight.
const WRONG_LAST_UNKNOWN: u32 = 10164;
/// A message with the same id is in flight.
const DUPLICATE_IN_FLIGHT: u32 = 10158;

/// A put or delete of one key.
#[derive(Debug)]
pub(super) struct Write {
    key: String,
    /// The key as encoded for the bucket.
    encoded: String,
    /// `None` deletes the key.
    value: Option<Bytes>,
    id: u128,
}

/// The result of one attempt.
#[derive(Debug)]
pub(super) enum SendOutcome {
    /// This or an earlier attempt was stored with this version.
    Stored(u64),
    /// The precondition failed. Holds the actual version, if the servers reported it.
    Conflict(Option<u64>),
    /// There was no response, or a transient error.
    Lost(NoResponse),
    /// The write was rejected permanently.
    Refused(StoreError),
}

/// The servers' response to a publish.
#[derive(Deserialize)]
struct Ack {
    error: Option<ApiError>,
    #[serde(default)]
    seq: u64,
}

impl Write {
    pub(super) fn put(key: &str, value: Bytes) -> Result<Write> {
        Write::new(key, Some(value))
    }

    pub(super) fn delete(key: &str) -> Result<Write> {
        Write::new(key, None)
    }

    fn new(key: &str, value: Option<Bytes>) -> Result<Write> {
        let encoded = key::encode(key)
            .ok_or_else(|| StoreError::Io(format!("the key {key:?} is empty or too long for a bucket")))?;
        // 0 is reserved for an unknown id.
        Ok(Write { key: key.to_owned(), encoded, value, id: rand::random::<u128>().max(1) })
    }

    fn is_removal(&self) -> bool {
        self.value.is_none()
    }
}

/// The retry state of a write.
struct Attempts {
    deadline: Instant,
    backoff: Backoff,
    /// Whether an earlier attempt may have been stored.
    open: bool,
}

impl Attempts {
    fn until(deadline: Instant) -> Self {
        Attempts { deadline, backoff: WRITE_BACKOFF, open: false }
    }

    fn outcome(&self) -> WriteEffect {
        if self.open { WriteEffect::Open } else { WriteEffect::Nothing }
    }

    /// Sleeps until the next attempt. Returns false if the deadline does not allow one.
    async fn back_off(&mut self) -> bool {
        back_off(&mut self.backoff, self.deadline).await.is_ok()
    }
}

impl MetaState {
    /// Writes if `expect` holds and returns the version, or 0 if there was nothing to delete.
    pub(super) async fn change(&self, write: Write, expect: Expect) -> Result<u64> {
        let mut attempts = Attempts::until(self.deadline());
        let conflict = || Err(StoreError::Conflict { key: write.key.clone() });
        let mut last = self.mirror.last(&write.key);
        // The mirror may be stale, so refresh it before deciding without a write.
        let nothing = expect != Expect::Any || write.is_removal();
        let doubtful = match expect {
            // The version of a tombstone never matches.
            Expect::Version(version) if last == (KeyState { version, present: false }) => return conflict(),
            // A leader that has lost the later version would accept the write.
            Expect::Version(version) if last.version > version => return conflict(),
            Expect::Version(_) => false,
            Expect::Absent => last.present || write.is_removal(),
            Expect::Any => nothing && !last.present,
        };
        if doubtful {
            last = self.read_key_state(&write, &attempts).await?;
        }
        loop {
            match expect {
                Expect::Absent if last.present => return conflict(),
                Expect::Absent | Expect::Any if write.is_removal() && !last.present => return Ok(0),
                _ => {}
            }
            let expected = match expect {
                Expect::Version(version) => version,
                Expect::Absent | Expect::Any => last.version,
            };
            let chain = self.mirror.chain(&write.key, expected);
            match self.send_write(&write, Condition::Last(expected, &chain), attempts.deadline).await {
                SendOutcome::Stored(version) => return Ok(self.stored(version, &attempts).await),
                // An earlier attempt may still have been stored.
                SendOutcome::Refused(error) if attempts.open => {
                    let lost = NoResponse { sent: true, why: error.to_string() };
                    return Err(self.unreachable(&write.key, &lost, attempts.outcome()));
                }
                SendOutcome::Refused(error) => return Err(error),
                SendOutcome::Lost(lost) => {
                    attempts.open |= lost.sent;
                    if !attempts.back_off().await {
                        return Err(self.unreachable(&write.key, &lost, attempts.outcome()));
                    }
                }
                SendOutcome::Conflict(hint) => {
                    self.read_key_state(&write, &attempts).await?;
                    self.check_leader(&write.key, expected, hint, &attempts).await?;
                    last = self.mirror.last(&write.key);
                    match self.mirror.outcome_of(&write.key, expected, write.id) {
                        // An earlier attempt was stored, or this one: a deposed leader can reject a write that its
                        // successor stores.
                        WriteOutcome::Stored(version) => return Ok(version),
                        // No attempt can be stored any more, because the key has moved past the expected version.
                        WriteOutcome::Refused => attempts.open = false,
                        WriteOutcome::Unknown if !attempts.open || last.version == expected => {}
                        WriteOutcome::Unknown => {
                            let why = "other nodes have overwritten the key too often to tell the outcome"
                                .to_owned();
                            let lost = NoResponse { sent: true, why };
                            return Err(self.unreachable(&write.key, &lost, WriteEffect::Open));
                        }
                    }
                    match expect {
                        Expect::Version(version) if last != (KeyState { version, present: true }) => {
                            return conflict();
                        }
                        Expect::Version(_) => {}
                        Expect::Absent | Expect::Any => {
                            // Tombstones expire at different times in the mirror and on the servers.
                            if let Some(hint) = hint.filter(|_| !last.present) {
                                last.version = hint;
                            }
                        }
                    }
                    // Another write was in flight and may have failed.
                    if !attempts.back_off().await {
                        let lost =
                            NoResponse { sent: false, why: "other nodes keep writing the key".to_owned() };
                        return Err(self.unreachable(&write.key, &lost, attempts.outcome()));
                    }
                }
            }
        }
    }

    /// Writes several values, under a guard if there is one.
    pub(super) async fn change_many(&self, writes: Vec<Write>, guard: Option<Guard>) -> Result<Written> {
        let guard = guard.as_ref();
        let work = writes.into_iter().map(|write| async move {
            match guard {
                None => self.change(write, Expect::Any).await.map(|_| Written::Once),
                Some(guard) => self.change_under(write, guard).await,
            }
        });
        let written = futures::stream::iter(work).buffer_unordered(MAX_CONCURRENT_WRITES);
        written.try_fold(Written::Once, async |all, one| Ok(all.max(one))).await
    }

    /// Writes if the guard holds. The key itself has no precondition, and the servers rebuild their duplicate window
    /// from stored messages. After a newer value and a server restart, a late attempt is therefore stored again.
    async fn change_under(&self, write: Write, guard: &Guard) -> Result<Written> {
        let mut attempts = Attempts::until(self.deadline());
        let conflict = || Err(StoreError::Conflict { key: guard.key.clone() });
        let version = guard.version;
        let Some(key) = key::encode(&guard.key).filter(|_| version > 0) else { return conflict() };
        let last = self.mirror.last(&guard.key);
        if last == (KeyState { version, present: false }) || last.version > version {
            return conflict();
        }
        loop {
            let condition = Condition::Guard { key: &key, version };
            match self.send_write(&write, condition, attempts.deadline).await {
                SendOutcome::Stored(version) => {
                    self.stored(version, &attempts).await;
                    return Ok(if attempts.open { Written::PerhapsAgain } else { Written::Once });
                }
                // An earlier attempt may still have been stored.
                SendOutcome::Refused(error) if attempts.open => {
                    let lost = NoResponse { sent: true, why: error.to_string() };
                    return Err(self.unreachable(&write.key, &lost, attempts.outcome()));
                }
                SendOutcome::Refused(error) => return Err(error),
                SendOutcome::Lost(lost) => {
                    attempts.open |= lost.sent;
                    if !attempts.back_off().await {
                        return Err(self.unreachable(&write.key, &lost, attempts.outcome()));
                    }
                }
                SendOutcome::Conflict(hint) => {
                    self.read_key_state(&write, &attempts).await?;
                    self.check_leader(&guard.key, version, hint, &attempts).await?;
                    // It does not matter whether an attempt was stored before the guard changed, because the new owner
                    // reads the current value.
                    if self.mirror.last(&guard.key) != (KeyState { version, present: true }) {
                        return conflict();
                    }
                    if !attempts.back_off().await {
                        let lost = NoResponse { sent: false, why: "the guard is being written".to_owned() };
                        return Err(self.unreachable(&write.key, &lost, attempts.outcome()));
                    }
                }
            }
        }
    }

    /// Returns the key's state after a read barrier.
    async fn read_key_state(&self, write: &Write, attempts: &Attempts) -> Result<KeyState> {
        let fresh = self.fresh(attempts.deadline).await;
        fresh.map_err(|lost| self.unreachable(&write.key, &lost, attempts.outcome()))?;
        Ok(self.mirror.last(&write.key))
    }

    /// Asks the replicas about a key if the leader's version, `hint`, contradicts the mirror, which must be fresh. The
    /// mirror learns a change that it has missed, and a leader that lacks one is replaced.
    async fn check_leader(
        &self,
        key: &str,
        expected: u64,
        hint: Option<u64>,
        attempts: &Attempts,
    ) -> Result<()> {
        let Some(hint) = hint else { return Ok(()) };
        let last = self.mirror.last(key);
        let is_denied = last.present && last.version == expected && hint != expected;
        if !is_denied && hint <= last.version {
            return Ok(());
        }
        let subject = format!("{}{}", self.bucket.prefix, key::encode(key).unwrap_or_default());
        let selection = Selection::with_payloads(&subject, Start::LastOfEachSubject);
        let through = self.mirror.position();
        let checked = timeout_at(attempts.deadline, self.replica_set.check_leader(&selection, through)).await;
        let why = match checked {
            Ok(Ok(listing)) => {
                let messages = listing.map(Listing::into_agreed).unwrap_or_default();
                // The consumer delivers later changes.
                let missed = messages.into_iter().filter(|message| message.seq <= through);
                missed.for_each(|message| self.take_listed(message));
                return Ok(());
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the replicas differ in this key".to_owned(),
        };
        Err(self.unreachable(key, &NoResponse { sent: false, why }, attempts.outcome()))
    }

    /// Waits until the write reaches the watches, so that the caller sees it in all of this node's mirrors.
    async fn stored(&self, version: u64, attempts: &Attempts) -> u64 {
        self.mirror.reached(version, attempts.deadline.min(Instant::now() + VISIBILITY_TIMEOUT)).await;
        version
    }

    async fn send_write(&self, write: &Write, condition: Condition<'_>, deadline: Instant) -> SendOutcome {
        let size = write.value.as_ref().map_or(0, Bytes::len) + write.encoded.len() + MAX_HEADER_BYTES;
        let max = self.connection.max_payload();
        if size > max {
            return SendOutcome::Refused(StoreError::Io(format!(
                "the value of {:?} takes {size} bytes, and the NATS servers take at most {max} (max_payload)",
                write.key
            )));
        }
        let (headers, payload) = compose(&self.bucket, &write.key, write.value.as_ref(), write.id, condition);
        self.send(format!("{}{}", self.bucket.prefix, write.encoded), headers, payload, deadline).await
    }

    /// Sends a message once.
    pub(super) async fn send(
        &self,
        subject: String,
        headers: HeaderMap,
        payload: Bytes,
        deadline: Instant,
    ) -> SendOutcome {
        let answer = match self.connection.request(subject, Some(headers), payload, deadline).await {
            Ok(answer) => answer,
            Err(lost) => return SendOutcome::Lost(lost),
        };
        let ack: Ack = match serde_json::from_slice(&answer.payload) {
            Ok(ack) => ack,
            Err(error) => {
                let why = format!("the answer of the NATS server is malformed: {error}");
                return SendOutcome::Lost(NoResponse { sent: true, why });
            }
        };
        match ack.error {
            None => SendOutcome::Stored(ack.seq),
            Some(error) if [WRONG_LAST, WRONG_LAST_UNKNOWN].contains(&error.err_code) => {
                let number = error.description.rsplit(' ').next();
                SendOutcome::Conflict(number.and_then(|number| number.parse().ok()))
            }
            Some(error) if error.err_code == DUPLICATE_IN_FLIGHT => {
                SendOutcome::Lost(NoResponse { sent: true, why: error.to_string() })
            }
            Some(error) if error.is_full() => SendOutcome::Refused(StoreError::DiskFull(format!(
                "the NATS servers refuse a write: {error}"
            ))),
            // There is no leader, or a Raft proposal was dropped.
            Some(error) if error.is_transient() => {
                SendOutcome::Lost(NoResponse { sent: !error.is_busy(), why: error.to_string() })
            }
            Some(error) => {
                SendOutcome::Refused(StoreError::Io(format!("the NATS servers refuse a write: {error}")))
            }
        }
    }
}
