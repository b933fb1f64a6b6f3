//! Protects the calls that were running when the previous owner crashed. The ack window may lack their records.
//!
//! A claimed record normally enters the window as started. But the crash may have lost the outcome of an earlier record
//! of its key, and then the call's outcome cannot count. Its claim occupies the key instead: no record of that is
//! delivered until the call has ended.

use super::admission::MAX_RESTORED_BATCHES;
use super::{Job, State};
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Change;
use crate::subscription::key_order::KeyHash;
use crate::subscription::part::Part;
use crate::subscription::shard::{NewRecords, Shard};
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::id_runs::{self, Run};
use hstreamdb_proto::leases::{self, LeaseDirective};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{RangeBounds, RangeInclusive};
use tokio::time::Instant;

/// Maximum number of claimed records, about 10 MB.
const MAX_CLAIMS: usize = 100_000;

/// A record, and the consumer whose application has it.
type ClaimId = (ShardId, Part, ConsumerId);

#[derive(Debug, Clone, Copy, Default)]
struct Claim {
    /// The key that it occupies, once that is read.
    key: Option<KeyHash>,
    /// Whether it stems from an earlier call of its consumer, which has not repeated it yet.
    is_stale: bool,
    /// Whether the delivery is void, so that the claim occupies its key.
    is_void: bool,
}

#[derive(Debug, Default)]
pub(super) struct Claims {
    records: BTreeMap<ClaimId, Claim>,
    /// The batches whose keys have to be read.
    unread: BTreeSet<(ShardId, Lsn)>,
    /// When the claims of consumers with an expired lease end.
    ends: BTreeMap<ConsumerId, Instant>,
    has_warned: bool,
}

fn in_batches(shard: ShardId, first: Lsn, last: Lsn) -> RangeInclusive<ClaimId> {
    (shard, Part::start_of(first), ConsumerId(0))
        ..=(shard, Part { lsn: last, first: u32::MAX }, ConsumerId(u64::MAX))
}

fn records_of(ids: &[RecordId]) -> impl Iterator<Item = (ShardId, Part)> {
    let of_run =
        |run: Run| (run.first..=run.last).map(move |first| (run.shard_id, Part { lsn: run.batch_id, first }));
    id_runs::runs(ids).into_iter().flat_map(of_run)
}

impl Claims {
    pub(super) fn has_batch(&self, shard: ShardId, lsn: Lsn) -> bool {
        self.records.range(in_batches(shard, lsn, lsn)).next().is_some()
    }

    pub(super) fn has_record(&self, shard: ShardId, record: Part) -> bool {
        self.records
            .range((shard, record, ConsumerId(0))..=(shard, record, ConsumerId::NONE))
            .next()
            .is_some()
    }

    /// Returns whether a claim occupies a key of a shard, or will once that is read.
    pub(super) fn occupy_keys_of(&self, shard: ShardId) -> bool {
        self.records.range(in_batches(shard, 0, Lsn::MAX)).any(|(_, claim)| claim.is_void)
    }

    /// Returns whether a consumer's claims outlast its lease.
    pub(super) fn outlast(&self, id: ConsumerId) -> bool {
        self.ends.contains_key(&id)
    }

    pub(super) fn first_end(&self) -> Option<Instant> {
        self.ends.values().min().copied()
    }

    /// Limits the claims of a consumer whose lease has expired.
    pub(super) fn end_at(&mut self, id: ConsumerId, end: Instant) {
        if self.records.keys().any(|(.., holder)| *holder == id) {
            self.ends.insert(id, end);
        }
    }

    /// Passes claims to the next call of their consumer, which must repeat them before it resumes.
    pub(super) fn pass_on(&mut self, earlier: ConsumerId, id: ConsumerId) {
        self.ends.remove(&earlier);
        let passed: Vec<_> = self.records.extract_if(.., |(.., holder), _| *holder == earlier).collect();
        for ((shard, record, _), claim) in passed {
            self.records.insert((shard, record, id), Claim { is_stale: true, ..claim });
        }
    }

    fn unread_in(&self, shard: ShardId) -> impl Iterator<Item = Lsn> {
        self.unread.range((shard, 0)..=(shard, Lsn::MAX)).map(|(_, lsn)| *lsn)
    }
}

impl State {
    /// Applies the directives of a request that begin or end claims. Only a resuming consumer can begin one.
    pub(super) fn note_claims(&mut self, id: ConsumerId, entries: &[RecordId]) {
        let is_resuming = self.consumers.get(&id).is_some_and(|consumer| consumer.is_resuming);
        if !is_resuming && self.claims.records.is_empty() {
            return;
        }
        let may_continue = self.keeps_key_order(id) && self.accepts_outcomes(id);
        let is_fenced = self.is_fenced(id);
        // Whether it begins a claim, and whether that is void.
        let reports = directives::parse(entries).filter_map(|(directive, ids)| match directive {
            _ if is_fenced && !may_continue => None,
            Directive::Started | Directive::StartedAlone | Directive::Extend => Some((true, false, ids)),
            _ => Some((false, false, ids)),
        });
        let lease_reports = leases::parse(entries).filter_map(|(directive, ids)| match directive {
            LeaseDirective::Occupied if is_fenced => Some((true, true, ids)),
            LeaseDirective::Vacated => Some((false, true, ids)),
            LeaseDirective::Postpone(_) => Some((false, false, ids)),
            _ => None,
        });
        let changes = reports.chain(lease_reports).filter(|(begins, ..)| is_resuming || !begins);
        let changes = changes
            .flat_map(|(begins, is_void, ids)| records_of(ids).map(move |record| (begins, is_void, record)));
        for (begins, is_void, (shard, record)) in changes.take(id_runs::MAX_RECORDS as usize) {
            let claim = (shard, record, id);
            if begins {
                self.claim(claim, is_void);
            } else {
                self.end_claims(claim..=claim, |_, claim| claim.is_void == is_void);
            }
        }
    }

    fn claim(&mut self, id @ (shard, record, holder): ClaimId, is_void: bool) {
        let keeps_calls = self.is_fenced(holder) || !self.rules.redeliver_on_disconnect;
        let claims = &mut self.claims;
        let is_new = |shard: &Shard| record >= shard.first_new() || shard.window.schedule.contains(record);
        let is_needed = |shard| is_void || (is_new(shard) && keeps_calls);
        if !self.shards.get(&shard).is_some_and(is_needed) {
            return;
        }
        if let Some(claim) = claims.records.get_mut(&id).filter(|claim| claim.is_void || !is_void) {
            claim.is_stale = false;
        } else if claims.records.len().max(claims.unread.len()) < MAX_CLAIMS {
            claims.records.insert(id, Claim { is_void, ..Claim::default() });
            claims.unread.extend(is_void.then_some((shard, record.lsn)));
        } else if !std::mem::replace(&mut claims.has_warned, true) {
            tracing::warn!(
                subscription = self.rules.subscription,
                limit = MAX_CLAIMS,
                "too many records were running at a crash; the others may be delivered while they still run"
            );
        }
    }

    fn end_claims(&mut self, among: impl RangeBounds<ClaimId>, selects: impl Fn(ConsumerId, Claim) -> bool) {
        let ended = self.claims.records.extract_if(among, |(.., holder), claim| selects(*holder, *claim));
        for (id, key) in ended.filter_map(|((id, ..), claim)| Some((id, claim.key?))).collect::<Vec<_>>() {
            if let Some(shard) = self.shards.get_mut(&id) {
                shard.window.vacate(key);
            }
            self.note(id);
        }
    }

    pub(super) fn end_claims_of(&mut self, id: ConsumerId) {
        self.end_claims(.., |holder, _| holder == id);
    }

    /// Ends the claims that a consumer has not repeated in its current call.
    pub(super) fn end_stale_claims(&mut self, id: ConsumerId) {
        self.end_claims(.., |holder, claim| holder == id && claim.is_stale);
    }

    pub(super) fn expire_claims(&mut self, now: Instant) {
        for (id, _) in self.claims.ends.extract_if(.., |_, end| *end <= now).collect::<Vec<_>>() {
            self.end_claims_of(id);
        }
    }

    /// Returns whether it is not known yet which records of a shard have an occupied key.
    pub(super) fn awaits_claimed_keys(&self, id: ShardId) -> bool {
        self.claims.unread_in(id).next().is_some()
            || (self.claims.records.range(in_batches(id, 0, Lsn::MAX)).next().is_some()
                && self.shards.get(&id).is_some_and(|shard| shard.unkeyed.is_some()))
    }

    /// Plans the reading of the next claimed keys, if a shard has any left.
    pub(super) fn next_claimed_keys(&mut self, id: ShardId) -> Option<Job> {
        let first = self.claims.unread_in(id).next()?;
        self.turns.begin_job()?;
        let batches = self.claims.unread_in(id).take_while(|lsn| lsn - first < MAX_RESTORED_BATCHES);
        Some(Job::RestoreKeys { shard: id, batches: batches.collect() })
    }

    /// Occupies the keys of the claimed records of a batch, given the keys of all its records.
    pub(super) fn occupy_claimed_keys(&mut self, id: ShardId, lsn: Lsn, keys: &[KeyHash]) {
        let Some(shard) = self.shards.get_mut(&id).filter(|_| self.claims.unread.remove(&(id, lsn))) else {
            return;
        };
        let claims = self.claims.records.range_mut(in_batches(id, lsn, lsn));
        for ((_, record, _), claim) in claims.filter(|(_, claim)| claim.is_void && claim.key.is_none()) {
            claim.key = keys.get(record.first as usize).copied();
            claim.key.into_iter().for_each(|key| shard.window.occupy(key));
        }
        self.note(id);
    }

    /// Gives the claimed ones of the records that have just entered the window to their consumers.
    pub(super) fn adopt_claims(&mut self, id: ShardId, records: &NewRecords) {
        let Some(shard) = self.shards.get_mut(&id) else { return };
        let end = Part { lsn: records.lsn, first: records.indexes.end };
        let reached = self.claims.records.extract_if(in_batches(id, 0, end.lsn), |(_, record, _), claim| {
            *record < end && !claim.is_void && !shard.window.schedule.contains(*record)
        });
        for ((_, Part { lsn, first }, holder), _) in reached.collect::<Vec<_>>() {
            let Some(lease) = self.leases.get(holder).filter(|_| self.leases.is_running(holder)) else {
                continue;
            };
            let deadline = lease.heard_at + self.rules.ack_timeout;
            shard.window.change(lsn, first..first.saturating_add(1), |_, state| {
                Change::To(state.running(holder, deadline))
            });
        }
    }
}
