//! The producers of a round, which use every append method and record the results.

use super::plan::{Plan, ProducerPlan};
use futures::FutureExt as _;
use hstream_testkit::{
    HANG_TIMEOUT, eventually,
    history::{Event, History, Id, Outcome, Promise, payload},
};
use hstreamdb::{AppendOutcome, Client, Producer, Record, RecordBatch, RecordId, Result};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{sync::watch, time::timeout};

/// Timeout for closing a producer during the fault phase.
const SHORT: Duration = Duration::from_millis(300);

pub fn id(id: RecordId) -> Id {
    Id { shard: id.shard_id, batch: id.batch_id, index: id.batch_index }
}

/// One producer of the plan.
pub struct Producing {
    producer: Producer,
    number: u32,
    closes_early: bool,
    ledger: Arc<Ledger>,
}

/// The outcomes reported to a producer's callers.
struct Ledger {
    history: Arc<History>,
    /// Number of records that the producer accepted.
    accepted: AtomicU64,
    /// Number of pending outcomes.
    open: AtomicUsize,
}

impl Ledger {
    fn record_result(&self, record: u64, result: &Result<RecordId>) {
        let outcome = match result {
            Ok(stored) if stored.is_duplicate() => Outcome::Duplicate,
            Ok(stored) => Outcome::Stored(id(*stored)),
            Err(error) if error.may_have_been_applied() => Outcome::Unknown,
            Err(_) => Outcome::Failed,
        };
        self.history.resolve(record, outcome);
    }

    fn record_results(&self, records: &[u64], outcome: &AppendOutcome) {
        assert_eq!(outcome.ids.len(), records.len(), "one place per record");
        let mut reported = vec![false; records.len()];
        for (position, stored) in outcome.ids.iter().enumerate().filter_map(|(at, id)| Some((at, (*id)?))) {
            reported[position] = true;
            self.record_result(records[position], &Ok(stored));
        }
        for (range, error) in &outcome.errors {
            for position in range.clone() {
                // A record with both an id and an error is reported twice, which the checker detects.
                reported[position] = true;
                self.record_result(records[position], &Err(error.clone()));
            }
        }
    }
}

impl Producing {
    pub async fn start(
        client: &Client,
        stream: &str,
        plan: &ProducerPlan,
        number: u32,
        history: &Arc<History>,
    ) -> Self {
        let producer = client
            .producer(stream)
            .batch_max_records(plan.batch_max_records)
            .batch_max_bytes(plan.batch_max_bytes)
            .batch_max_age(plan.batch_max_age)
            .compression(plan.compression)
            .max_inflight_per_shard(plan.max_inflight)
            .flow_control_records(plan.flow_records)
            .when_full(plan.when_full)
            .delivery_timeout(plan.delivery_timeout)
            .allow_duplicates(plan.allow_duplicates);
        let producer =
            eventually("a producer", HANG_TIMEOUT, || producer.clone().build().map(Result::ok)).await;
        let ledger =
            Ledger { history: history.clone(), accepted: AtomicU64::new(0), open: AtomicUsize::new(0) };
        Producing { producer, number, closes_early: plan.closes_early, ledger: Arc::new(ledger) }
    }

    /// Runs the callers until the fault phase ends. They append nothing afterwards.
    pub async fn append(&self, plan: &Plan, of: &ProducerPlan, over: &watch::Receiver<bool>) {
        let promise = match (plan.capable, of.allow_duplicates) {
            (true, _) => Promise::ExactlyOnce,
            (false, false) => Promise::AtMostOnce,
            (false, true) => Promise::Duplicates,
        };
        let lanes = (0..of.lanes).map(|lane| {
            let seed = plan.seed ^ (u64::from(self.number) << 32) ^ (u64::from(lane) << 40);
            let caller = Caller {
                producer: self.producer.clone(),
                ledger: self.ledger.clone(),
                lane: self.ledger.history.lane(promise),
                // Stay within the flow control limit. Another test covers oversized appends.
                most: of.flow_records.min(25),
                keyed_share: [0.3, 0.9, 0.0][(self.number + lane) as usize % 3],
                random: StdRng::seed_from_u64(seed),
            };
            caller.run(over.clone())
        });
        futures::future::join_all(lanes).await;
    }

    /// Closes the producer before the fault phase ends.
    pub async fn close_early(&self) {
        if self.closes_early {
            let closed = timeout(HANG_TIMEOUT, self.producer.close(SHORT)).await;
            closed.expect("a close with a deadline ends").unwrap();
        }
    }

    /// Closes the producer, and checks that every append has resolved and nothing is pending.
    pub async fn finish(self) {
        // Ignore the result: a flush returns the first error of any record.
        let _ = timeout(HANG_TIMEOUT, self.producer.flush()).await.expect("a flush ends");
        eventually("an answer for every append", HANG_TIMEOUT, || async {
            (self.ledger.open.load(Ordering::Acquire) == 0).then_some(())
        })
        .await;
        let pending = self.producer.pending();
        self.ledger.history.idle(self.number, pending.records, pending.bytes);
        let report = timeout(HANG_TIMEOUT, self.producer.close(SHORT))
            .await
            .expect("a close with a deadline ends")
            .unwrap();
        let accounted = report.acknowledged + report.failed + report.unresolved;
        assert_eq!(
            accounted,
            self.ledger.accepted.load(Ordering::Acquire),
            "{report:?} of producer {}",
            self.number
        );
    }
}

/// A caller that appends sequentially.
struct Caller {
    producer: Producer,
    ledger: Arc<Ledger>,
    lane: u32,
    most: usize,
    /// The probability that a record has an idempotency key.
    keyed_share: f64,
    random: StdRng,
}

impl Caller {
    async fn run(mut self, over: watch::Receiver<bool>) {
        while !*over.borrow() {
            match self.random.random_range(0..24) {
                0..=5 => self.append(false).await,
                6..=10 => self.append_many(false).await,
                11 | 12 => self.try_append(),
                13..=15 => self.append_now(),
                16 => self.append_and_think_better_of_it(),
                17 => self.append_and_forget().await,
                18 => {
                    let limit = Duration::from_millis(self.random.random_range(0..20));
                    // The result does not matter. Cancelling a flush cancels only the wait.
                    let _ = timeout(limit, self.producer.flush()).await;
                }
                19 | 20 => self.append(true).await,
                21 | 22 => self.append_many(true).await,
                _ => {}
            }
            let pause = self.random.random_range(0..12);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    fn record(&mut self) -> (u64, Record) {
        let number = self.ledger.history.invoke(self.lane);
        let length = if self.random.random_ratio(1, 50) {
            self.random.random_range(0..30_000)
        } else {
            self.random.random_range(0..300)
        };
        // All callers draw from the same moving range, so that they race for the same idempotency keys.
        let key = number / 4 + self.random.random_range(0..48);
        let record = Record::raw(payload(number, length)).with_key(format!("key{}", key % 12));
        if !self.random.random_bool(self.keyed_share) {
            return (number, record);
        }
        self.ledger.history.note(Event::Keyed { record: number, key });
        (number, record.with_idempotency_key((key / 12).to_string()))
    }

    fn batch(&mut self) -> (Vec<u64>, RecordBatch) {
        let mut batch = RecordBatch::default();
        let numbers = (0..self.random.random_range(1..=self.most)).map(|_| {
            let (number, record) = self.record();
            batch.push_record(&record);
            number
        });
        (numbers.collect(), batch)
    }

    fn accept(&self, records: usize) {
        self.ledger.accepted.fetch_add(records as u64, Ordering::AcqRel);
    }

    /// Records the future's output when it resolves.
    fn await_answer<F>(&self, answer: F, note: impl FnOnce(&Ledger, F::Output) + Send + 'static)
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let ledger = self.ledger.clone();
        ledger.open.fetch_add(1, Ordering::AcqRel);
        tokio::spawn(async move {
            let answer = answer.await;
            note(&ledger, answer);
            ledger.open.fetch_sub(1, Ordering::AcqRel);
        });
    }

    /// Tries to withdraw records after a short wait, as a caller with a timeout does.
    async fn withdraw(&mut self, records: &[u64], withdraw: impl FnOnce(&Producer) -> bool) {
        tokio::time::sleep(Duration::from_millis(self.random.random_range(0..10))).await;
        if withdraw(&self.producer) {
            records.iter().for_each(|&record| self.ledger.history.note(Event::Withdrawn { record }));
        }
    }

    async fn append(&mut self, withdraws: bool) {
        let (number, record) = self.record();
        match self.producer.append(record).await {
            Ok(receipt) => {
                if withdraws {
                    self.withdraw(&[number], |producer| producer.withdraw(&receipt)).await;
                }
                self.accept(1);
                self.await_answer(receipt, move |ledger, result| ledger.record_result(number, &result));
            }
            Err(error) => self.refused(number, &error),
        }
    }

    fn try_append(&mut self) {
        let (number, record) = self.record();
        match self.producer.try_append(record) {
            Ok(receipt) => {
                self.accept(1);
                self.await_answer(receipt, move |ledger, result| ledger.record_result(number, &result));
            }
            Err(error) => self.refused(number, &error),
        }
    }

    fn refused(&self, number: u64, error: &hstreamdb::Error) {
        assert!(!error.may_have_been_applied(), "what was not taken on cannot be stored: {error}");
        self.ledger.history.resolve(number, Outcome::Failed);
    }

    async fn append_many(&mut self, withdraws: bool) {
        let (numbers, batch) = self.batch();
        match self.producer.append_many(batch).await {
            Ok(receipt) => {
                if withdraws {
                    self.withdraw(&numbers, |producer| producer.withdraw_many(&receipt)).await;
                }
                self.accept(numbers.len());
                self.await_answer(receipt, move |ledger, outcome| ledger.record_results(&numbers, &outcome));
            }
            Err(error) => numbers.iter().for_each(|number| self.refused(*number, &error)),
        }
    }

    fn append_now(&mut self) {
        let (numbers, batch) = self.batch();
        let ledger = self.ledger.clone();
        ledger.open.fetch_add(1, Ordering::AcqRel);
        let reported = numbers.clone();
        let done = Box::new(move |outcome: AppendOutcome| {
            ledger.record_results(&reported, &outcome);
            ledger.open.fetch_sub(1, Ordering::AcqRel);
        });
        match hstreamdb::bindings::append_now(&self.producer, &batch, done) {
            Ok(()) => self.accept(numbers.len()),
            Err((error, _)) => {
                self.ledger.open.fetch_sub(1, Ordering::AcqRel);
                numbers.iter().for_each(|number| self.refused(*number, &error));
            }
        }
    }

    /// Cancels the append if it has to wait for capacity.
    fn append_and_think_better_of_it(&mut self) {
        let (number, record) = self.record();
        let producer = self.producer.clone();
        let polled = pin!(producer.append(record)).now_or_never();
        match polled {
            None => self.ledger.history.resolve(number, Outcome::Failed),
            Some(Ok(receipt)) => {
                self.accept(1);
                self.await_answer(receipt, move |ledger, result| ledger.record_result(number, &result));
            }
            Some(Err(error)) => self.refused(number, &error),
        }
    }

    /// Drops the receipt.
    async fn append_and_forget(&mut self) {
        let (number, record) = self.record();
        match self.producer.append(record).await {
            Ok(receipt) => {
                self.accept(1);
                self.ledger.history.release(number);
                drop(receipt);
            }
            Err(error) => self.refused(number, &error),
        }
    }
}
