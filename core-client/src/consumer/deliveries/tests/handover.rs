//! Tests of the records that move to another consumer, and of those that stay after a crash.

use super::*;
use LeaseDirective::{ByteCredit, HandlerWait, LeadTime, Occupied, Recall, RecordCredit, Vacated, Waited};

fn shared() -> Session {
    let mut session = Session::new(false);
    session.terms.is_shared = true;
    session.connect();
    session
}

fn recall(session: &mut Session) -> Vec<Short> {
    session.sent.clear();
    session.deliveries.apply_directives(&[Recall.entry()], session.now);
    session.exchange();
    session.reported(Directive::Returned)
}

fn said(session: &Session) -> impl Iterator<Item = (LeaseDirective, &[api::RecordId])> {
    session.sent.iter().flat_map(|ids| leases::parse(ids))
}

fn has_said(session: &Session, wanted: &[LeaseDirective]) -> bool {
    wanted.iter().all(|wanted| said(session).any(|(kind, _)| kind == *wanted))
}

fn named(session: &Session, wanted: LeaseDirective) -> Vec<Short> {
    said(session).filter(|(kind, _)| *kind == wanted).flat_map(|(_, ids)| shorts(ids)).collect()
}

#[test]
fn a_busy_worker_returns_what_has_waited_and_then_asks_only_for_its_idle_handlers() {
    let mut session = shared();
    session.receive(1, "abcdefghij");
    let running = session.start(Order::None, 8);
    assert_eq!(recall(&mut session), []);
    session.receive(2, "abcdef");
    session.wait(1);
    assert!(has_said(&session, &[HandlerWait(1000), Waited(1000)]));
    assert_eq!(recall(&mut session).len(), 8);
    assert!(!said(&session).any(|(kind, _)| matches!(kind, RecordCredit(_))));
    session.finish(&running[0], Ending::Acknowledge);
    session.start(Order::None, 1);
    session.exchange();
    assert!(has_said(&session, &[HandlerWait(0), RecordCredit(17)]));
}

#[test]
fn a_worker_that_waits_for_bytes_reports_their_time_instead_of_idleness() {
    let mut session = shared();
    session.start(Order::None, 8);
    session.deliveries.receive_piece(1000, 1000, session.now);
    session.wait(2);
    assert!(has_said(&session, &[LeadTime(2000)]));
    assert!(!session.sent.iter().any(|ids| ids.contains(&Directive::Ready.entry())));
}

#[test]
fn a_full_buffer_asks_for_the_last_piece_of_a_batch_at_once() {
    let mut session = Session::new(false);
    let full = session.deliveries.settings.prefetch_bytes as u64;
    session.deliveries.receive_piece(full, 10, session.now);
    assert!(session.deliveries.is_credit_due());
    session.exchange();
    assert!(has_said(&session, &[ByteCredit(full + 10)]));
}

#[test]
fn a_signalled_call_occupies_its_key_in_every_session_until_it_ends() {
    let mut session = Session::new(true);
    session.receive(1, "ab");
    let running = session.start(Order::None, 1);
    // Longer than the lease and the ack timeout.
    session.now += Duration::from_secs(70);
    for is_continued in [false, true, false] {
        session.terms.is_continued = is_continued;
        session.connect();
        assert_eq!([Occupied, Vacated].map(|kind| named(&session, kind)), [vec![(1, 0)], vec![]]);
    }
    assert!(running[0].signal.is_lost());
    session.finish(&running[0], Ending::Acknowledge);
    session.exchange();
    assert_eq!((named(&session, Vacated), session.acknowledged()), (vec![(1, 0)], vec![]));
}

#[test]
fn a_pulled_record_occupies_its_key_until_its_outcome_or_its_extended_timeout() {
    let mut session = Session::new(true);
    session.receive(1, "abc");
    pull(&mut session);
    session.terms.is_continued = false;
    session.connect();
    assert_eq!(named(&session, Occupied), [(1, 0), (1, 1), (1, 2)]);
    session.deliveries.ack(&[id((1, 2))], None).unwrap();
    session.wait(40);
    session.deliveries.extend(&[id((1, 0))], None, session.now).unwrap();
    session.wait(40);
    assert_eq!(named(&session, Vacated), [(1, 2), (1, 1)]);
}
