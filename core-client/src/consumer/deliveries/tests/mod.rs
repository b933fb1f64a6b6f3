//! Tests of the transitions, with the server's messages and the clock supplied by hand.

mod batch_limits;
mod handover;

use super::receiving::Arrival;
use super::*;
use crate::record::samples::batch_of;
use crate::record::{DecodeWatch, ReceivedBatch, RecordId};
use crate::runtime::CancelToken;
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::leases::{self, LeaseDirective};
use hstreamdb_proto::{api, id_runs};
use std::sync::{Arc, Weak};

const LEASE: Duration = Duration::from_secs(5);

struct Unwatched;

impl DecodeWatch for Unwatched {
    fn unreadable(&self, _: &[RecordId], _: &Error) {}
}

/// A record as its batch id and index. All records are in shard 1.
type Short = (u64, u32);

fn id((batch_id, batch_index): Short) -> RecordId {
    RecordId { shard_id: 1, batch_id, batch_index }
}

fn wire_id((batch_id, batch_index): Short) -> api::RecordId {
    api::RecordId { shard_id: 1, batch_id, batch_index }
}

fn shorts(ids: &[api::RecordId]) -> Vec<Short> {
    let ids = id_runs::expanded(ids.to_vec());
    ids.iter().map(|id| (id.batch_id, id.batch_index)).collect()
}

/// A consumer's state, and what its session would do.
struct Session {
    deliveries: Deliveries,
    terms: SessionTerms,
    now: Instant,
    /// The messages to the server that the test has not examined.
    sent: Vec<Vec<api::RecordId>>,
}

impl Session {
    fn set_unordered(&mut self, is_unordered: bool) {
        self.terms.is_unordered = is_unordered;
        self.deliveries.terms.iter_mut().for_each(|terms| terms.is_unordered = is_unordered);
    }

    fn new(has_strict_order: bool) -> Self {
        let terms = SessionTerms {
            kind: SessionKind::Leased(LEASE),
            has_strict_order,
            is_continued: true,
            ..SessionTerms::default()
        };
        let deliveries = Deliveries::new(Settings::default());
        let mut session = Session { deliveries, terms, now: Instant::now(), sent: Vec::new() };
        session.deliveries.set_ack_timeout(Duration::from_secs(60));
        session.connect();
        session
    }

    fn connect(&mut self) {
        self.deliveries.session_lost(self.now);
        self.sent = vec![self.deliveries.begin_call(self.now).0.ids];
        self.deliveries.opened(self.terms, self.now);
        self.exchange();
    }

    /// Sends the messages that are due, and receives their receipts.
    fn exchange(&mut self) {
        self.deliveries.tick(self.now);
        while self.deliveries.next_message_at(true, self.now).is_some_and(|due| due <= self.now) {
            let ids = self.deliveries.take_message(true, self.now).ids;
            let receipts = directives::parse(&ids).filter(|(kind, _)| matches!(kind, Directive::Receipt(_)));
            let answer: Vec<_> = receipts.map(|(receipt, _)| receipt.entry()).collect();
            self.deliveries.apply_directives(&answer, self.now);
            self.sent.push(ids);
        }
    }

    fn wait(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            self.exchange();
        }
    }

    fn reported(&self, wanted: Directive) -> Vec<Short> {
        let reports = self.sent.iter().flat_map(|ids| directives::parse(&ids[directives::start(ids)..]));
        reports.filter(|(kind, _)| *kind == wanted).flat_map(|(_, ids)| shorts(ids)).collect()
    }

    fn acknowledged(&self) -> Vec<Short> {
        self.sent.iter().flat_map(|ids| shorts(&ids[..directives::start(ids)])).collect()
    }

    /// Receives a batch with one record for each letter of `keys`.
    fn receive(&mut self, batch_id: u64, keys: &str) {
        let batch = batch_of(1, batch_id, keys);
        self.deliveries.receive(batch, Arrival::default(), Weak::<Unwatched>::new(), self.now);
    }

    /// Starts handlers until no record is eligible, or `max` have started.
    fn start(&mut self, order: Order, max: usize) -> Vec<Running> {
        let max_extension = Duration::from_secs(100);
        let run = RunSignals::new(
            "sub",
            CallLimits { max_extension, ..CallLimits::default() },
            CancelToken::new(),
            None,
        );
        self.set_unordered(order == Order::None);
        let concurrency = if order == Order::Shard { 1 } else { 8 };
        let demand = HandlerDemand { is_single: true, concurrency, limits: Default::default() };
        let mut running = Vec::new();
        while running.len() < max {
            let signal = CallSignal::new(&run);
            match self.deliveries.take(demand, &signal, self.now) {
                Take::Ready(taken) => running.push(Running { taken, signal }),
                Take::Decode(batches) => batches.decode(),
                Take::Wait | Take::End(_) => break,
            }
        }
        running
    }

    fn finish(&mut self, running: &Running, ending: Ending) {
        self.deliveries.finish(running.taken.key, ending).unwrap();
    }
}

struct Running {
    taken: Taken,
    signal: Arc<CallSignal>,
}

fn pull(session: &mut Session) -> Vec<RecordId> {
    let Take::Ready(taken) = session.deliveries.pull(usize::MAX, session.now) else { return Vec::new() };
    session.deliveries.pulled(taken.key, session.now);
    taken.ids().to_vec()
}

fn records(running: &[Running]) -> Vec<Short> {
    running.iter().flat_map(|one| one.taken.ids()).map(|id| (id.batch_id, id.batch_index)).collect()
}

#[test]
fn the_order_decides_which_records_run_together() {
    let all = [(1, 0), (1, 1), (1, 2), (2, 0), (2, 1)];
    for (order, expected) in
        [(Order::Shard, &all[..1]), (Order::Key, &[(1, 0), (1, 2), (2, 1)]), (Order::None, &all)]
    {
        let mut session = Session::new(false);
        session.receive(1, "aab");
        session.receive(2, "bc");
        assert_eq!(records(&session.start(order, 8)), expected, "{order:?}");
    }
}

#[test]
fn the_next_record_of_a_key_starts_when_its_handler_ends() {
    let mut session = Session::new(false);
    session.receive(1, "aaba");
    let first = session.start(Order::Key, 8);
    session.finish(&first[1], Ending::Acknowledge);
    assert_eq!(records(&session.start(Order::Key, 8)), []);
    session.finish(&first[0], Ending::Acknowledge);
    assert_eq!(records(&session.start(Order::Key, 8)), [(1, 1)]);
}

#[test]
fn quick_handlers_combine_their_acks_until_these_outnumber_the_backlog() {
    let mut session = Session::new(false);
    session.receive(1, &"a".repeat(401));
    let mut handled_per_message = vec![0];
    while let Some(running) = session.start(Order::Shard, 1).pop() {
        session.finish(&running, Ending::Acknowledge);
        *handled_per_message.last_mut().unwrap() += 1;
        if session.deliveries.next_message_at(false, session.now).is_some_and(|due| due <= session.now) {
            session.exchange();
            handled_per_message.push(0);
        }
    }
    assert_eq!(handled_per_message, [1, 200, 100, 100, 0]);
}

#[test]
fn a_record_that_ends_before_the_tick_is_never_reported_as_started() {
    let mut session = Session::new(false);
    session.receive(1, "ab");
    let running = session.start(Order::None, 8);
    session.finish(&running[0], Ending::Acknowledge);
    session.exchange();
    assert_eq!((session.acknowledged(), session.reported(Directive::Started)), (vec![(1, 0)], vec![(1, 1)]));
}

#[test]
fn a_new_session_has_no_unstarted_record_and_claims_the_running_ones() {
    let mut session = Session::new(true);
    session.receive(1, "abc");
    let running = session.start(Order::None, 1);
    session.exchange();
    session.connect();
    assert_eq!(session.reported(Directive::Extend), [(1, 0)]);
    assert_eq!(records(&session.start(Order::None, 8)), []);
    assert!(!running[0].signal.is_lost());
}

#[test]
fn a_record_that_arrives_again_while_it_runs_does_not_start_twice() {
    let mut session = Session::new(false);
    session.receive(1, "ab");
    let running = session.start(Order::None, 1);
    session.connect();
    session.receive(1, "ab");
    assert_eq!(records(&session.start(Order::None, 8)), [(1, 1)]);
    session.finish(&running[0], Ending::Acknowledge);
    assert_eq!(records(&session.start(Order::None, 8)), []);
}

#[test]
fn no_record_starts_while_the_lease_has_lapsed() {
    for has_strict_order in [false, true] {
        let mut session = Session::new(has_strict_order);
        session.receive(1, "ab");
        let running = session.start(Order::None, 1);
        session.now += LEASE;
        session.deliveries.tick(session.now);
        assert_eq!(records(&session.start(Order::None, 8)), []);
        assert!(running[0].signal.is_lost());
        session.exchange();
        assert_eq!(records(&session.start(Order::None, 8)), [(1, 1)]);
    }
}

#[test]
fn after_a_seek_no_earlier_delivery_starts_or_is_acknowledged() {
    let mut session = Session::new(false);
    session.receive(1, "ab");
    let running = session.start(Order::None, 1);
    session.deliveries.start_over();
    assert!(running[0].signal.is_lost());
    assert_eq!(records(&session.start(Order::None, 8)), []);
    session.deliveries.ack(&[id((1, 0))], None).unwrap();
    session.finish(&running[0], Ending::Acknowledge);
    session.exchange();
    assert_eq!(session.acknowledged(), []);
}

#[test]
fn under_strict_order_a_crash_of_the_server_voids_unconfirmed_acknowledgements() {
    for (is_continued, expected) in [(true, vec![(1, 0)]), (false, vec![])] {
        let mut session = Session::new(true);
        session.receive(1, "a");
        let running = session.start(Order::None, 1);
        session.finish(&running[0], Ending::Acknowledge);
        session.terms.is_continued = is_continued;
        session.connect();
        assert_eq!(session.acknowledged(), expected);
    }
}

#[test]
fn a_recall_returns_the_unstarted_records_and_reports_the_running_ones() {
    let mut session = Session::new(false);
    session.receive(1, "abc");
    let _running = session.start(Order::None, 1);
    session.deliveries.apply_directives(&[Directive::Revoked.entry(), wire_id((0, 0))], session.now);
    session.exchange();
    assert_eq!(session.reported(Directive::Returned), [(1, 1), (1, 2)]);
    assert_eq!(session.reported(Directive::Started), [(1, 0)]);
}

#[test]
fn buffered_records_do_not_overtake_a_returned_one() {
    let mut session = Session::new(false);
    session.receive(1, "ab");
    let running = session.start(Order::Shard, 1);
    session.finish(&running[0], Ending::Return);
    assert_eq!(records(&session.start(Order::Shard, 8)), []);
    session.exchange();
    assert_eq!(session.reported(Directive::Returned), [(1, 0), (1, 1)]);
}

#[test]
fn a_handler_is_extended_until_it_times_out() {
    let mut session = Session::new(false);
    session.receive(1, "a");
    let running = session.start(Order::None, 1);
    session.wait(99);
    assert!(!running[0].signal.is_timed_out());
    session.wait(1);
    assert!(running[0].signal.is_timed_out());
    // Every third of the ack timeout.
    assert_eq!(session.reported(Directive::Extend), [(1, 0); 5]);
}

#[test]
fn the_first_outcome_stands_and_an_unconfirmed_one_is_sent_again() {
    let mut session = Session::new(false);
    session.receive(1, "a");
    let running = session.start(Order::None, 1);
    session.deliveries.release(Release::Postpone { delay_ms: 70 }, &[id((1, 0))], None).unwrap();
    session.finish(&running[0], Ending::Acknowledge);
    let _lost = session.deliveries.take_message(true, session.now);
    session.connect();
    let reports = session.sent.iter().flat_map(|ids| leases::parse(ids));
    let postponed = reports.filter(|(kind, _)| *kind == LeaseDirective::Postpone(70));
    assert_eq!(postponed.flat_map(|(_, ids)| shorts(ids)).collect::<Vec<_>>(), [(1, 0)]);
    assert_eq!(session.acknowledged(), []);
}

#[test]
fn a_worker_of_a_shared_subscription_that_has_never_received_a_record_says_that_it_is_idle() {
    let mut session = Session::new(false);
    session.terms.is_shared = true;
    session.connect();
    assert_eq!(records(&session.start(Order::None, 8)), []);
    session.now += Duration::from_millis(100);
    session.exchange();
    assert!(session.sent.iter().any(|ids| ids.contains(&Directive::Ready.entry())));
}

#[test]
fn after_a_seek_only_the_record_of_a_running_handler_waits_for_it() {
    for order in [Order::None, Order::Key] {
        let mut session = Session::new(false);
        session.receive(1, "abc");
        let running = session.start(order, 1);
        session.deliveries.start_over();
        session.connect();
        session.receive(1, "abc");
        assert_eq!(records(&session.start(order, 8)), [(1, 1), (1, 2)]);
        session.finish(&running[0], Ending::Acknowledge);
        assert_eq!(records(&session.start(order, 8)), [(1, 0)]);
    }
}

#[test]
fn a_recalled_worker_gives_no_credit_until_a_handler_is_idle() {
    let mut session = Session::new(false);
    session.terms.is_shared = true;
    session.connect();
    session.receive(1, "abc");
    session.deliveries.apply_directives(&[LeaseDirective::MaxDeliveries(0).entry()], session.now);
    let _running = session.start(Order::None, 1);
    session.deliveries.apply_directives(&[Directive::Revoked.entry(), wire_id((0, 0))], session.now);
    let gives_credit = |session: &mut Session| {
        session.sent.clear();
        session.exchange();
        let mut directives = session.sent.iter().flat_map(|ids| leases::parse(ids));
        directives.any(|(kind, _)| matches!(kind, LeaseDirective::RecordCredit(_)))
    };
    assert!(!gives_credit(&mut session));
    assert_eq!(records(&session.start(Order::None, 1)), []);
    assert!(gives_credit(&mut session));
}

#[test]
fn a_pause_between_retries_does_not_fail_the_attempt() {
    for (paused_secs, after_the_pause) in [(99, Begin::Now), (101, Begin::Never)] {
        let mut session = Session::new(false);
        session.receive(1, "a");
        let Running { taken, signal } = session.start(Order::None, 1).remove(0);
        session.deliveries.set_paused(true);
        assert_eq!(session.deliveries.begin(taken.key, &signal, None, session.now), Begin::Later);
        session.wait(paused_secs);
        session.deliveries.set_paused(false);
        assert_eq!(session.deliveries.begin(taken.key, &signal, None, session.now), after_the_pause);
        if after_the_pause == Begin::Now {
            session.wait(50);
        }
        assert!(!signal.is_timed_out());
    }
}

#[test]
fn a_disconnected_handler_is_signalled_when_its_lease_lapses() {
    let mut session = Session::new(false);
    session.receive(1, "a");
    let running = session.start(Order::None, 1);
    session.deliveries.session_lost(session.now);
    for (seconds, is_lost) in [(4, false), (5, true)] {
        session.deliveries.tick(session.now + Duration::from_secs(seconds));
        assert_eq!(running[0].signal.is_lost(), is_lost);
    }
}

#[test]
fn a_handler_that_blocks_beyond_its_time_limit_uses_one_attempt() {
    let mut session = Session::new(false);
    session.receive(1, "a");
    let running = session.start(Order::Shard, 1);
    session.wait(160);
    session.receive(1, "a");
    assert_eq!(records(&session.start(Order::Shard, 1)), []);
    let (nack, delivery) =
        (Release::Nack { delay_ms: None, reason: "" }, DeliveryId::of(&running[0].taken.batch));
    session.deliveries.release(nack, &[id((1, 0))], delivery).unwrap();
    session.finish(&running[0], Ending::Leave);
    session.exchange();
    assert_eq!(session.reported(Directive::Started), [(1, 0)]);
    assert_eq!(session.reported(Directive::Nack(None)), []);
    assert_eq!(records(&session.start(Order::Shard, 1)), [(1, 0)]);
}

#[test]
fn after_a_crash_under_strict_order_a_pulled_record_returns_after_its_outcome_or_timeout() {
    let mut session = Session::new(true);
    session.receive(1, "ab");
    assert_eq!(pull(&mut session).len(), 2);
    session.terms.is_continued = false;
    session.connect();
    session.receive(1, "abc");
    assert_eq!([pull(&mut session), pull(&mut session)], [vec![id((1, 2))], vec![]]);
    session.deliveries.ack(&[id((1, 1))], None).unwrap();
    assert_eq!([pull(&mut session), pull(&mut session)], [vec![id((1, 1))], vec![]]);
    session.wait(70);
    assert_eq!((pull(&mut session), session.acknowledged()), (vec![id((1, 0))], vec![]));
}

#[test]
fn a_queued_record_has_its_own_clock_and_returns_unless_it_begins() {
    let mut session = Session::new(false);
    session.deliveries.settings.is_queued = true;
    session.deliveries.settings.auto_extend = Some(Duration::from_secs(100));
    let extended_after = |session: &mut Session, seconds| {
        session.wait(seconds);
        session.sent.clear();
        session.wait(20);
        session.reported(Directive::Extend)
    };
    session.receive(1, "abc");
    assert_eq!(pull(&mut session).len(), 3);
    session.deliveries.begin_record(id((1, 0)), session.now);
    assert_eq!(extended_after(&mut session, 200), [(1, 1), (1, 2)]);
    session.deliveries.begin_record(id((1, 1)), session.now);
    assert_eq!(extended_after(&mut session, 60), [(1, 1), (1, 2)]);
    assert_eq!(extended_after(&mut session, 60), [(1, 2)]);
    session.wait(300);
    assert_eq!(session.reported(Directive::Returned), [(1, 2)]);
    assert!(session.deliveries.started.is_empty());

    session.receive(2, "ab");
    assert_eq!(pull(&mut session).len(), 2);
    session.deliveries.begin_record(id((2, 0)), session.now);
    session.deliveries.give_up_calls();
    session.wait(1);
    assert_eq!(session.reported(Directive::Returned), [(1, 2), (2, 1)]);
}

#[test]
fn a_pulled_record_of_an_earlier_session_returns_after_its_ack_timeout() {
    let mut session = Session::new(false);
    session.receive(1, "ab");
    assert_eq!(pull(&mut session).len(), 2);
    session.wait(2);
    session.connect();
    // A shared subscription can send a part of a batch.
    session.receive(1, "a");
    assert_eq!(pull(&mut session), []);
    session.wait(60);
    session.receive(1, "a");
    assert_eq!(pull(&mut session), [id((1, 0))]);
}
