//! Holds back the records that the [queues of their keys](crate::subscription::key_order) have not released.
//!
//! While the queues are changed, they are taken out of the window, so that the changes do not lead back here.

use super::{AckWindow, Change};
use crate::subscription::ConsumerId;
use crate::subscription::key_order::{Gate, KeyHash, KeyOrder, KeyRule};
use crate::subscription::part::Part;
use crate::subscription::record_state::{RecordState, Stage};
use crate::subscription::schedule::Rank;
use hstream_store::Lsn;
use std::ops::Range;

impl AckWindow {
    /// Returns the queues, if the keys are tracked.
    pub(in crate::subscription) fn key_order(&self) -> Option<&KeyOrder> {
        self.order.as_deref()
    }

    /// Begins to track keys. The records of the window must then be [added](AckWindow::enqueue_existing) in order.
    pub(in crate::subscription) fn track_keys(&mut self, order: KeyOrder) {
        self.order = Some(Box::new(order));
        self.joined.last_keyed = Rank::default();
    }

    /// Stops tracking keys, and makes the held-back records due.
    pub(in crate::subscription) fn forget_keys(&mut self) {
        self.order = None;
        self.has_early_acks = false;
        if self.records_in(Stage::Blocked) > 0 {
            let is_blocked = |state: RecordState| state.stage == Stage::Blocked;
            self.change_all(Lsn::MAX, is_blocked, |state| Change::To(state.waiting()));
        }
    }

    pub(in crate::subscription) fn set_key_rule(&mut self, rule: KeyRule) {
        self.with_order(|window, order| {
            order.rule = rule;
            for key in order.keys() {
                if order.queue(key).exceeds(rule) {
                    window.close(order, key);
                }
                window.advance(order, key);
            }
        });
    }

    /// Names the consumer that gets the shard's records from now on. The keys that others hold wait for those.
    pub(in crate::subscription) fn set_receiver(&mut self, receiver: ConsumerId) {
        self.receiver = Some(receiver);
        let others: Vec<ConsumerId> =
            self.loads.keys().copied().filter(|holder| *holder != receiver).collect();
        self.has_incident |= !others.is_empty();
        self.with_order(|window, order| {
            for (lsn, indexes, _) in
                others.into_iter().flat_map(|other| window.held_by(other)).collect::<Vec<_>>()
            {
                for (_, key, _) in order.among(lsn, indexes) {
                    window.close(order, key);
                }
            }
        });
    }

    /// Makes the unstarted records of a consumer due. They are the last ones of their keys, so that breaks no order.
    pub(in crate::subscription) fn recall_unstarted(&mut self, consumer: ConsumerId) -> u64 {
        self.is_recalling = self.receiver == Some(consumer);
        let recall = |state: RecordState| match state.stage {
            Stage::Sent => Change::To(state.waiting()),
            _ => Change::Keep,
        };
        let changed = self.change_held(consumer, recall);
        self.is_recalling = false;
        changed
    }

    /// Adds a record that is about to enter the window to the queue of its key. Returns whether it may be delivered.
    pub(in crate::subscription) fn enqueue(&mut self, record: Part, key: KeyHash) -> bool {
        let Some(order) = self.order.as_deref_mut().filter(|order| order.has_queue_for(key)) else {
            return true;
        };
        let rule = order.rule;
        let is_flowing = order.queue(key).is_flowing(rule);
        let queue = order.push(record, key, false);
        if is_flowing {
            queue.release(Some(Stage::Waiting));
        }
        is_flowing
    }

    /// Adds a record of the window to the queue of its key. Without a key, it waits for no other record.
    pub(in crate::subscription) fn enqueue_existing(&mut self, record: Part, key: Option<KeyHash>) {
        let Some(state) = self.state_of(record) else { return };
        self.with_order(|window, order| {
            if order.key_of(record).is_some() {
                return;
            }
            let is_pending = state.stage != Stage::Delayed && !state.has_stalled();
            let key = key.filter(|key| order.orders(*key) || (order.has_queue_for(*key) && is_pending));
            let Some(key) = key else { return window.unblock(record, true) };
            let rule = order.rule;
            let queue = order.queue(key);
            let is_first = queue.first().is_none();
            let is_in_place = match state.stage {
                Stage::Sent | Stage::Started => {
                    queue.is_all_held() && !state.is_left && !window.is_foreign(state.holder)
                }
                Stage::Waiting | Stage::Blocked => queue.is_flowing(rule) && !state.is_retry,
                Stage::Delayed | Stage::Rejected => false,
            };
            let queue = order.push(record, key, state.stage.is_held());
            if is_in_place {
                queue.release(Some(state.stage));
                window.unblock(record, true);
            } else {
                window.block(record);
                if is_first || state.stage.is_held() {
                    window.close(order, key);
                }
                window.advance(order, key);
            }
            if state.has_stalled() {
                order.note_failure(record, key);
            }
        });
    }

    /// Holds back the records of a key until [`AckWindow::vacate`].
    pub(in crate::subscription) fn occupy(&mut self, key: KeyHash) {
        self.with_order(|window, order| {
            if order.orders(key) {
                order.occupy(key);
                window.close(order, key);
            }
        });
    }

    pub(in crate::subscription) fn vacate(&mut self, key: KeyHash) {
        self.with_order(|window, order| {
            order.vacate(key);
            window.advance(order, key);
        });
    }

    /// Acknowledges a record if no earlier one of its key is unsettled. Otherwise a held record is settled after those,
    /// unless one of them comes back. Returns the number of changed records.
    pub(in crate::subscription) fn ack_in_turn(&mut self, record: Part) -> u64 {
        let has_predecessor = self.key_order().is_some_and(|order| order.has_predecessor(record));
        self.has_early_acks |= has_predecessor;
        self.change(record.lsn, record.indexes(), |_, state| match state.stage {
            _ if !has_predecessor => Change::Settle,
            Stage::Started => Change::To(state.acknowledged()),
            _ => Change::Keep,
        })
    }

    /// Updates the queues for records that have a new state, or none because they are settled.
    pub(super) fn reorder(
        &mut self,
        lsn: Lsn,
        indexes: Range<u32>,
        old: RecordState,
        new: Option<RecordState>,
    ) {
        let is_incident = new.is_some_and(|new| self.is_incident(old, new));
        self.has_incident |= is_incident;
        let stage = new.map(|new| new.stage);
        if !self.key_order().is_some_and(KeyOrder::has_keyed_records)
            || (stage == Some(old.stage) && !is_incident)
        {
            return;
        }
        let is_taken = !old.stage.is_held() && stage.is_some_and(Stage::is_held);
        self.with_order(|window, order| {
            let places = order.among(lsn, indexes);
            for &place @ (record, key, _) in &places {
                if !order.orders(key) && new.is_some_and(RecordState::has_stalled) {
                    // Nothing waits for a failed record without a key, so it leaves the queue.
                    order.update(place, old.stage, None);
                    continue;
                }
                let is_released = order.update(place, old.stage, stage);
                if is_incident || (is_taken && !is_released) {
                    window.close(order, key);
                }
                if !is_released && stage == Some(Stage::Waiting) {
                    window.block(record);
                }
                if is_incident && new.is_some_and(RecordState::has_stalled) {
                    order.note_failure(record, key);
                }
            }
            // A record that is sent frees no other.
            if stage != Some(Stage::Sent) || is_incident {
                places.into_iter().for_each(|(_, key, _)| window.advance(order, key));
            }
        });
    }

    /// Returns whether later records of the same keys could overtake records that change in this way.
    fn is_incident(&self, old: RecordState, new: RecordState) -> bool {
        match (old.stage.is_held(), new.stage.is_held()) {
            (true, true) => new.is_left && !old.is_left,
            (true, false) => !self.is_recalling,
            (false, true) => self.is_foreign(new.holder),
            // After a restart, consumers report on records that they had before.
            (false, false) => new.stage != old.stage && matches!(new.stage, Stage::Delayed | Stage::Rejected),
        }
    }

    fn is_foreign(&self, holder: ConsumerId) -> bool {
        self.receiver.is_some_and(|receiver| receiver != holder)
    }

    fn with_order(&mut self, change: impl FnOnce(&mut Self, &mut KeyOrder)) {
        if let Some(mut order) = self.order.take() {
            change(self, &mut order);
            self.order = Some(order);
        }
    }

    fn close(&mut self, order: &mut KeyOrder, key: KeyHash) {
        for record in order.queue(key).close() {
            self.block(record);
        }
    }

    /// Releases the records of a key that may follow now.
    fn advance(&mut self, order: &mut KeyOrder, key: KeyHash) {
        if self.has_early_acks {
            self.settle_acknowledged(order, key);
        }
        let rule = order.rule;
        let queue = order.queue(key);
        if queue.gate == Gate::Closed && !queue.is_in_use() {
            queue.gate = Gate::Retrying;
        }
        while queue.gate != Gate::Closed
            && let Some(record) = { queue.unreleased().next() }
        {
            let Some(state) = self.state_of(record) else {
                queue.release(None);
                continue;
            };
            let awaits_retries = queue.gate == Gate::Retrying && queue.has_released() && !state.is_retry;
            if awaits_retries || state.stage != Stage::Blocked || !queue.has_room(rule, state.is_retry) {
                break;
            }
            if !state.is_retry {
                queue.gate = Gate::Open;
            }
            // Retries take turns, so only one that is alone in its key may wait among them.
            let next = queue.unreleased().skip(1).find_map(|next| self.state_of(next));
            let is_alone = !queue.has_released() && !next.is_some_and(|next| next.is_retry);
            if state.is_retry && is_alone {
                queue.gate = Gate::Retrying;
            }
            self.unblock(record, is_alone || rule == KeyRule::Single);
            queue.release(Some(Stage::Waiting));
        }
        order.tidy(key);
    }

    /// Settles the first records of a key as far as their acknowledgements have waited for earlier ones.
    fn settle_acknowledged(&mut self, order: &mut KeyOrder, key: KeyHash) {
        while let Some(first) = order.queue(key).first()
            && let Some(state) = self.state_of(first).filter(|state| state.is_acknowledged)
            && let [place] = order.among(first.lsn, first.indexes())[..]
        {
            self.change(first.lsn, first.indexes(), |_, _| Change::Settle);
            order.update(place, state.stage, None);
        }
    }

    fn block(&mut self, record: Part) {
        self.change(record.lsn, record.indexes(), |_, state| match state.stage {
            Stage::Waiting => Change::To(state.blocked()),
            _ => Change::Keep,
        });
    }

    fn unblock(&mut self, record: Part, may_be_retry: bool) {
        self.change(record.lsn, record.indexes(), |_, state| match state.stage {
            Stage::Blocked if may_be_retry => Change::To(state.waiting()),
            Stage::Blocked => Change::To(state.waiting().in_record_order()),
            _ => Change::Keep,
        });
    }
}
