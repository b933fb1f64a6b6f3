//! Tests of the rule that moves records between the consumers of a shared subscription.

use super::*;
use hstreamdb_proto::workload::Activity;

/// Reports the lead time, the wait for a handler and the wait of the oldest record, in milliseconds.
fn report(sim: &mut Sim, consumer: ConsumerId, [lead, wait, waited]: [u64; 3]) {
    use LeaseDirective::{HandlerWait, LeadTime, Waited};
    sim.send(consumer, &[LeadTime(lead), HandlerWait(wait), Waited(waited)].map(LeaseDirective::entry));
}

fn is_recalled_after(sim: &mut Sim, ms: u32, consumer: ConsumerId) -> bool {
    sim.now += ms * MS;
    sim.run();
    let recalls = [LeaseDirective::Recall.entry(), Directive::Revoked.entry()];
    sim.poll(consumer).is_some_and(|(ids, _)| ids.iter().any(|id| recalls.contains(id)))
}

/// Returns two consumers, of which the first `batches` hold records.
fn pair(batches: usize) -> (Sim, ConsumerId, ConsumerId) {
    let mut sim = Sim::limited(0, 1).with(SHARED);
    let (holder, other) = (sim.attach_leased("holder"), sim.attach_leased("other"));
    (0..batches).for_each(|_| _ = sim.append(1, 2));
    assert_eq!(sim.receive(holder).len() + sim.receive(other).len(), batches);
    (sim, holder, other)
}

#[test]
fn records_move_only_if_they_would_start_sooner() {
    for (case, batches, of_holder, of_other, moves) in [
        ("in transit", 1, [0, 5000, 0], [0, 0, 0], false),
        ("behind a long job", 2, [0, 300, 300], [0, 20, 20], true),
        ("equally long jobs", 2, [0, 9000, 9000], [0, 9000, 0], false),
        ("a slow link", 1, [0, 3000, 3000], [2000, 0, 0], false),
        ("worth a slow link", 1, [0, 5000, 5000], [2000, 0, 0], true),
        ("behind a key that may be busy there too", 2, [0, 0, 900], [0, 0, 0], false),
        ("behind a key", 1, [0, 0, 900], [0, 0, 0], true),
    ] {
        let (mut sim, holder, other) = pair(batches);
        report(&mut sim, holder, of_holder);
        report(&mut sim, other, of_other);
        sim.send(other, &[Directive::Ready.entry()]);
        assert_eq!(is_recalled_after(&mut sim, 2100, holder), moves, "{case}");
    }
}

#[test]
fn a_moment_of_idleness_moves_nothing_and_recalled_records_do_not_go_back() {
    let (mut sim, holder, other) = pair(2);
    report(&mut sim, holder, [0, 900, 900]);
    report(&mut sim, other, [0, 900, 0]);
    assert!(!is_recalled_after(&mut sim, 100, holder));
    report(&mut sim, other, [0, 0, 0]);
    assert_eq!([50, 50].map(|ms| is_recalled_after(&mut sim, ms, holder)), [false, true]);
    sim.grant(other, LeaseDirective::RecordCredit(3));
    sim.say(holder, Directive::Returned, &(1, 1, vec![0, 1]));
    assert_eq!((sim.receive(holder), sim.receive(other)), (vec![], vec![(1, 1, vec![0])]));
    report(&mut sim, holder, [0, 0, 0]);
    assert_eq!(sim.receive(holder), [(1, 1, vec![1])]);
}

#[test]
fn a_new_consumer_relieves_one_holder_at_a_time_once_it_has_stayed_idle() {
    let (mut sim, first, second) = pair(2);
    report(&mut sim, first, [0, 900, 800]);
    report(&mut sim, second, [0, 900, 900]);
    let new = sim.attach_leased("new");
    report(&mut sim, new, [0, 0, 0]);
    for (ms, expected) in [(50, [false, false]), (50, [false, true]), (100, [true, false])] {
        assert_eq!(
            [is_recalled_after(&mut sim, ms, first), is_recalled_after(&mut sim, 0, second)],
            expected
        );
    }
}

#[test]
fn a_consumer_that_fills_a_batch_is_recalled_if_the_window_keeps_records_from_it() {
    for settings in [PLAIN, SHARED] {
        for (activity, batches, is_recalled) in
            [(Activity::Filling, 3, true), (Activity::Filling, 1, false), (Activity::Busy, 3, false)]
        {
            let mut sim = Sim::new(2, 1).with(settings);
            let consumer = sim.attach_leased("worker");
            (0..batches).for_each(|_| _ = sim.append(1, 1));
            sim.receive(consumer);
            sim.describe(consumer, |workload| workload.activity = activity);
            let recalls = [0, 99, 1, 99, 1].map(|ms| is_recalled_after(&mut sim, ms, consumer));
            assert_eq!(recalls, [false, false, is_recalled, false, is_recalled]);
        }
    }
}
