//! Tests of batch limits.

use super::*;
use crate::record::BatchLimits;
use crate::record::samples::{keys_of, unreadable};

const WAIT: Duration = Duration::from_secs(2);
const NONE: [&str; 0] = [];

fn limited(records: usize, bytes: usize, wait: Duration) -> Session {
    let mut session = Session::new(false);
    session.deliveries.settings.batch_limits = BatchLimits { records, bytes, wait };
    session
}

fn keys(taken: &[Taken]) -> Vec<String> {
    taken.iter().map(|taken| keys_of(&taken.to_batch())).collect()
}

impl Session {
    fn deliver(&mut self, batch: ReceivedBatch, directives: &[Directive]) {
        let entries: Vec<_> = directives.iter().map(|directive| directive.entry()).collect();
        let arrival = self.deliveries.apply_directives(&entries, self.now);
        self.deliveries.receive(batch, arrival, Weak::<Unwatched>::new(), self.now);
    }

    /// Delivers a batch for each word.
    fn deliver_all(&mut self, shard: u64, words: &str, directives: &[Directive]) {
        for word in words.split(' ') {
            self.deliver(batch_of(shard, word.as_bytes()[0].into(), word), directives);
        }
    }

    fn take_all(&mut self, mut ask: impl FnMut(&mut Deliveries, Instant) -> Take) -> Vec<Taken> {
        let mut all = Vec::new();
        loop {
            match ask(&mut self.deliveries, self.now) {
                Take::Ready(taken) => all.push(taken),
                Take::Decode(batches) => batches.decode(),
                Take::Wait | Take::End(_) => return all,
            }
        }
    }

    fn pull_all(&mut self) -> Vec<Taken> {
        let all = self.take_all(|deliveries, now| deliveries.pull(usize::MAX, now));
        all.iter().for_each(|taken| self.deliveries.pulled(taken.key, self.now));
        all
    }

    fn call_all(&mut self, order: Order, concurrency: usize) -> Vec<Taken> {
        let run = RunSignals::new("sub", CallLimits::default(), CancelToken::new(), None);
        self.set_unordered(order == Order::None);
        let demand = HandlerDemand { is_single: false, concurrency, limits: BatchLimits::default() };
        self.take_all(|deliveries, now| deliveries.take(demand, &CallSignal::new(&run), now))
    }

    fn share(&mut self) {
        self.terms.is_shared = true;
        self.connect();
    }
}

#[test]
fn batches_do_not_depend_on_the_appends() {
    for appends in ["a b c d e f g", "abcdefg", "ab cdef g"] {
        for (records, bytes, expected) in [
            (3, 0, "abc def g"),
            (0, 45, "abcd efg"),
            (3, 20, "ab cd ef g"),
            (0, 1, "a b c d e f g"),
            (0, 0, appends),
        ] {
            let mut session = limited(records, bytes, Duration::ZERO);
            session.deliver_all(1, appends, &[]);
            assert_eq!(keys(&session.pull_all()).join(" "), expected);
            assert_eq!(session.deliveries.buffered(), (0, 0));
        }
    }
}

#[test]
fn a_batch_waits_unstarted_until_it_is_full_or_its_oldest_record_is_due() {
    let mut session = limited(3, 0, WAIT);
    let start = session.now;
    session.deliver_all(1, "a", &[]);
    session.wait(1);
    session.deliver_all(2, "b", &[]);
    assert_eq!(keys(&session.pull_all()), NONE);
    assert!(session.deliveries.tick_at().is_some_and(|at| at <= start + WAIT));
    session.wait(1);
    assert_eq!(session.reported(Directive::Started), []);
    assert_eq!(keys(&session.pull_all()), ["ab"]);
    session.deliver_all(1, "c def", &[]);
    assert_eq!(keys(&session.pull_all()), ["cde"]);
    assert_eq!(keys(&session.take_all(Deliveries::pull_now)), ["f"]);
}

#[test]
fn a_recall_ends_the_wait_of_the_records_that_have_arrived() {
    let mut session = limited(3, 0, WAIT);
    session.deliver_all(1, "a b", &[]);
    assert_eq!(keys(&session.pull_all()), NONE);
    session.deliveries.set_waiting(true);
    session.deliveries.apply_directives(&[LeaseDirective::Recall.entry()], session.now);
    assert_eq!(keys(&session.pull_all()), ["ab"]);
    session.wait(1);
    session.deliver_all(1, "c", &[]);
    assert_eq!(keys(&session.pull_all()), NONE);
}

#[test]
fn a_batch_does_not_wait_if_it_cannot_grow() {
    let causes: [fn(&mut Deliveries); 3] = [
        |deliveries| deliveries.window = 2,
        |deliveries| deliveries.settings.prefetch_bytes = 400,
        |deliveries| deliveries.has_ended = true,
    ];
    for cause in causes {
        let mut session = limited(3, 0, WAIT);
        session.deliver_all(1, "a b", &[]);
        cause(&mut session.deliveries);
        assert_eq!(keys(&session.pull_all()), ["ab"]);
    }
}

#[test]
fn an_unreadable_batch_arrives_alone_and_in_order() {
    let mut session = limited(9, 0, Duration::ZERO);
    session.deliver_all(1, "a b", &[]);
    session.deliver(unreadable(1, b'c'.into()), &[]);
    session.deliver_all(1, "d e", &[]);
    assert_eq!(keys(&session.pull_all()), ["ab", "?", "de"]);
}

#[test]
fn ordered_handlers_divide_the_shards_and_occupy_them() {
    let mut session = limited(9, 0, Duration::ZERO);
    (1..).zip(["a b", "c", "d", "e"]).for_each(|(shard, words)| session.deliver_all(shard, words, &[]));
    let calls = session.call_all(Order::Shard, 2);
    assert_eq!(keys(&calls), ["abc", "de"]);
    session.deliver_all(2, "f", &[]);
    session.deliver_all(4, "g", &[]);
    session.deliveries.finish(calls[0].key, Ending::Acknowledge).unwrap();
    assert_eq!(keys(&session.call_all(Order::Shard, 2)), ["f"]);
    session.deliveries.finish(calls[1].key, Ending::Return).unwrap();
    session.exchange();
    let records = |keys: &[u8]| keys.iter().map(|key| (u64::from(*key), 0)).collect::<Vec<Short>>();
    assert_eq!(
        (session.acknowledged(), session.reported(Directive::Returned)),
        (records(b"abc"), records(b"deg"))
    );
}

#[test]
fn retries_shrink_with_their_attempts() {
    for (limit, attempt, expected) in [
        (Some(0), 2, "abcd"),
        (Some(0), 9, "a b c d"),
        (Some(u32::MAX.into()), 9, "a b c d"),
        (Some(5), 2, "abc d"),
        (Some(5), 3, "a b c d"),
        (Some(2), 2, "a b c d"),
        (None, 2, "ab c d"),
    ] {
        let mut session = limited(24, 0, Duration::ZERO);
        let rules = limit
            .map(LeaseDirective::MaxDeliveries)
            .into_iter()
            .chain([LeaseDirective::HasDeadLetterStream(true)]);
        session
            .deliveries
            .apply_directives(&rules.map(LeaseDirective::entry).collect::<Vec<_>>(), session.now);
        for (retry, first) in [("ab", "x"), ("c d", "y")] {
            session.deliver_all(1, retry, &[Directive::Deliveries(attempt)]);
            session.deliver_all(1, first, &[]);
        }
        let (retries, firsts): (Vec<_>, Vec<_>) =
            session.pull_all().into_iter().partition(|taken| taken.batch.delivery_count() == Some(attempt));
        assert_eq!((&*keys(&retries).join(" "), &*keys(&firsts).concat()), (expected, "xy"));
    }
}

#[test]
fn suspects_share_a_receipt_and_last_attempts_run_alone() {
    let mut session = limited(9, 0, Duration::ZERO);
    session.deliver_all(1, "a b", &[Directive::Suspect]);
    session.deliver_all(1, "c d", &[Directive::LastAttempt]);
    for expected in ["ab", "c", "d"] {
        let calls = session.call_all(Order::None, 4);
        assert_eq!((keys(&calls), calls[0].receipt.is_some()), (vec![expected.to_owned()], true));
        session.deliveries.finish(calls[0].key, Ending::Acknowledge).unwrap();
    }
}

#[test]
fn the_record_after_a_lone_attempt_waits_until_the_server_knows_its_outcome() {
    let mut session = limited(9, 0, Duration::ZERO);
    session.deliver_all(1, "a", &[Directive::LastAttempt]);
    session.deliver_all(1, "b", &[]);
    let lone = session.call_all(Order::None, 4).remove(0);
    session.deliveries.finish(lone.key, Ending::Acknowledge).unwrap();
    assert!(session.call_all(Order::None, 4)[0].receipt.is_some());
    session.exchange();
    session.deliver_all(1, "c", &[]);
    assert!(session.call_all(Order::None, 4)[0].receipt.is_none());
}

#[test]
fn a_late_ack_of_a_merged_batch_spares_the_redelivery_of_a_nacked_record() {
    let mut session = limited(9, 0, Duration::ZERO);
    session.deliver_all(1, "a b", &[]);
    let first = session.pull_all().remove(0).batch;
    let nack = Release::Nack { delay_ms: None, reason: "" };
    session.deliveries.release(nack, &first.ids()[1..], DeliveryId::of(&first)).unwrap();
    session.deliver_all(1, "b", &[Directive::Deliveries(2)]);
    let second = session.pull_all().remove(0).batch;
    for (batch, acknowledged) in [(first, 1), (second, 2)] {
        session.deliveries.ack(batch.ids(), DeliveryId::of(&batch)).unwrap();
        session.exchange();
        assert_eq!(session.acknowledged().len(), acknowledged);
    }
    assert!(session.deliveries.started.is_empty());
}

#[test]
fn no_record_of_a_running_merged_batch_starts_again() {
    let mut session = limited(9, 0, Duration::ZERO);
    for expected in [&["abc"][..], &NONE] {
        session.deliver_all(1, "a b", &[]);
        session.deliver_all(2, "c", &[]);
        assert_eq!(keys(&session.call_all(Order::None, 2)), expected);
        session.connect();
    }
}

#[test]
fn the_credit_covers_a_batch_for_each_handler() {
    let mut session = limited(1000, 0, WAIT);
    session.call_all(Order::None, 2);
    session.share();
    let credit = LeaseDirective::RecordCredit(2500).entry();
    assert!(session.sent.iter().any(|ids| ids.contains(&credit)));
    assert_eq!(session.deliveries.begin_call(session.now).1, 2500);
}

#[test]
fn with_a_byte_limit_the_credit_follows_the_size_of_the_records() {
    let mut session = limited(1000, 95, WAIT);
    session.pull_all();
    assert_eq!(session.deliveries.demanded_records(), 1);
    session.deliver_all(1, "a", &[]);
    assert_eq!(keys(&session.pull_all()), NONE);
    assert_eq!(session.deliveries.demanded_records(), 12);
    session.deliver_all(2, "bcdefgh", &[]);
    assert_eq!(keys(&session.pull_all()), NONE);
    assert_eq!(session.deliveries.demanded_records(), 15);
}
