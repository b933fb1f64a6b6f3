//! The consumers' side of a [`Sim`].

use super::*;
use hstreamdb_proto::sessions::SessionKind;
use hstreamdb_proto::{directives, id_runs};

/// A delivered batch and its directive, as a reporting consumer receives them.
pub(super) type Flagged = (WatchEvent, Option<Directive>);

pub(super) fn settings(name: &str) -> ConsumerSettings {
    ConsumerSettings { name: name.into(), ..ConsumerSettings::default() }
}

fn reporting(name: &str) -> ConsumerSettings {
    ConsumerSettings { instance: Some(name.into()), kind: SessionKind::Reports, ..settings(name) }
}

fn ids_of((shard_id, batch_id, indexes): &WatchEvent) -> Vec<RecordId> {
    let id = |&batch_index| RecordId { shard_id: *shard_id, batch_id: *batch_id, batch_index };
    indexes.iter().map(id).collect()
}

/// Returns the entry of a directive, followed by the ids of these records.
pub(super) fn naming(directive: RecordId, records: &WatchEvent) -> Vec<RecordId> {
    [directive].into_iter().chain(ids_of(records)).collect()
}

fn records_of(ids: Vec<RecordId>) -> WatchEvent {
    let ids = id_runs::expanded(ids);
    (ids[0].shard_id, ids[0].batch_id, ids.iter().map(|id| id.batch_index).collect())
}

impl Sim {
    pub(super) fn attach_with(&mut self, settings: ConsumerSettings) -> ConsumerId {
        let (id, outbox) = self.state.attach(settings, self.now).unwrap();
        self.outboxes.insert(id, outbox);
        id
    }

    /// Attaches an upstream consumer.
    pub(super) fn attach(&mut self, name: &str) -> ConsumerId {
        self.attach_with(settings(name))
    }

    /// Attaches a consumer with version 1 of the reports.
    pub(super) fn attach_reporting(&mut self, name: &str) -> ConsumerId {
        self.attach_with(reporting(name))
    }

    /// Attaches a consumer with version 2 of the reports.
    pub(super) fn attach_worker(&mut self, name: &str) -> ConsumerId {
        self.attach_with(ConsumerSettings { kind: SessionKind::WorkQueues, ..reporting(name) })
    }

    /// Attaches a consumer with a lease, which has yet to [resume](Sim::resume).
    pub(super) fn attach_resuming(&mut self, name: &str) -> ConsumerId {
        self.attach_with(ConsumerSettings { kind: SessionKind::Leased(LEASE), ..reporting(name) })
    }

    /// Grants unlimited byte credit, and stores the lease.
    pub(super) fn resume(&mut self, consumer: ConsumerId) {
        self.grant(consumer, LeaseDirective::ByteCredit(u64::MAX));
        self.save_leases();
    }

    pub(super) fn attach_leased(&mut self, name: &str) -> ConsumerId {
        let consumer = self.attach_resuming(name);
        self.resume(consumer);
        consumer
    }

    pub(super) fn detach(&mut self, consumer: ConsumerId) {
        self.state.detach(consumer, self.now);
    }

    /// Takes the ids of a consumer's next message, and whether it has a batch.
    pub(super) fn poll(&self, consumer: ConsumerId) -> Option<(Vec<RecordId>, bool)> {
        let mut context = Context::from_waker(Waker::noop());
        let Poll::Ready(Ok((message, _))) = self.outboxes[&consumer].poll(&mut context) else { return None };
        let received = message.received_records.unwrap();
        Some((received.record_ids, received.record.is_some()))
    }

    /// Takes one message of a consumer without reports.
    pub(super) fn take(&mut self, consumer: ConsumerId) -> Option<WatchEvent> {
        self.poll(consumer).map(|(ids, _)| records_of(ids))
    }

    /// Takes all messages that a consumer without reports can receive.
    pub(super) fn drain(&mut self, consumer: ConsumerId) -> Vec<WatchEvent> {
        let mut all = Vec::new();
        loop {
            self.run();
            let before = all.len();
            while let Some(seen) = self.take(consumer) {
                all.push(seen);
            }
            if all.len() == before {
                return all;
            }
        }
    }

    /// The batches that reach a consumer, and the directives of messages without a batch.
    pub(super) fn receive_all(&mut self, consumer: ConsumerId) -> (Vec<Flagged>, Vec<Directive>) {
        let (mut batches, mut notices) = (Vec::new(), Vec::new());
        loop {
            self.run();
            let Some((mut ids, has_batch)) = self.poll(consumer) else { return (batches, notices) };
            let entries = ids.split_off(directives::start(&ids));
            let mut directives = directives::parse(&entries).map(|(directive, _)| directive);
            match has_batch {
                true => batches.push((records_of(ids), directives.next())),
                false => notices.extend(directives),
            }
        }
    }

    pub(super) fn receive(&mut self, consumer: ConsumerId) -> Vec<WatchEvent> {
        self.receive_all(consumer).0.into_iter().map(|(seen, _)| seen).collect()
    }

    /// Lets time pass, during which these consumers renew their leases.
    pub(super) fn pass(&mut self, time: Duration, renewing: &[ConsumerId]) {
        let end = self.now + time;
        let has_lease = renewing.iter().any(|consumer| self.state.leases.get(*consumer).is_some());
        while self.now < end {
            self.now = if has_lease { end.min(self.now + LEASE / 3) } else { end };
            renewing.iter().for_each(|consumer| self.send(*consumer, &[]));
        }
    }

    /// Asserts that nothing arrives before `wait` has passed, and returns what arrives then.
    #[track_caller]
    pub(super) fn after(&mut self, wait: Duration, consumer: ConsumerId) -> Vec<Flagged> {
        self.pass(wait - MS, &[consumer]);
        assert_eq!(self.receive(consumer), []);
        self.pass(MS, &[consumer]);
        self.receive_all(consumer).0
    }

    /// Acknowledges records for a consumer without a lease.
    pub(super) fn ack(&mut self, shard: ShardId, lsn: Lsn, indexes: impl IntoIterator<Item = u32>) {
        let ids = ids_of(&(shard, lsn, indexes.into_iter().collect()));
        self.state.ack(&ids, Sender { is_informed: true, with_lease: None, follows_fetch: false });
    }

    /// Acknowledges records for a consumer with a lease, and returns whether that settled any.
    pub(super) fn ack_as(&mut self, consumer: ConsumerId, records: &WatchEvent) -> bool {
        self.state.ack(
            &ids_of(records),
            Sender { is_informed: true, with_lease: Some(consumer), follows_fetch: false },
        )
    }

    pub(super) fn send(&mut self, consumer: ConsumerId, entries: &[RecordId]) {
        self.state.report(consumer, entries, "", false, self.now);
    }

    pub(super) fn grant(&mut self, consumer: ConsumerId, credit: LeaseDirective) {
        self.send(consumer, &[credit.entry()]);
    }

    pub(super) fn say(&mut self, consumer: ConsumerId, directive: Directive, records: &WatchEvent) {
        self.send(consumer, &naming(directive.entry(), records));
    }

    /// Reports on one record of the first batch of the first shard.
    pub(super) fn say_why(&mut self, consumer: ConsumerId, directive: Directive, index: u32, reason: &str) {
        self.state.report(
            consumer,
            &naming(directive.entry(), &(1, 1, vec![index])),
            reason,
            false,
            self.now,
        );
    }

    pub(super) fn start(&mut self, consumer: ConsumerId, records: &WatchEvent) {
        self.say(consumer, Directive::Started, records);
    }
}
