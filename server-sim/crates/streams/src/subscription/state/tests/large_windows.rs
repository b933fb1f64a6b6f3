//! Tests of windows with a million delayed or held-back records. The quick sample has fewer.

use super::*;
use hstream_testkit::sample::some_or_all;

/// The number of batches of 1,000 records.
fn batches() -> Lsn {
    some_or_all(20, 1000)
}

#[test]
fn a_million_delayed_records_stop_no_other_and_survive_a_restart() {
    let mut sim = Sim::new(1000, 1);
    let consumer = sim.attach_worker("a");
    for lsn in 1..=batches() {
        sim.append(1, 1000);
        assert_eq!(sim.receive(consumer), [(1, lsn, (0..1000).collect())]);
        // With its own delay, each record needs its own entry.
        let nack = |index| {
            naming(Directive::Nack(Some(3_600_000 + u64::from(index))).entry(), &(1, lsn, vec![index]))
        };
        sim.send(consumer, &(0..1000).flat_map(nack).collect::<Vec<_>>());
    }
    sim.restart();
    assert_eq!(
        (sim.state.parts as u64, sim.records_in([Stage::Delayed])),
        (batches() * 1000, [batches() * 1000])
    );
    assert!(sim.stored.snapshots.values().all(|page| page.len() < 1 << 19));
    // Each of these consumers would take long if its departure visited the delayed records.
    for _ in 0..1000 {
        let (lsn, consumer) = (sim.append(1, 1), sim.attach_worker("a"));
        assert_eq!(sim.receive(consumer), [(1, lsn, vec![0])]);
        sim.state.leave(consumer, sim.now);
        sim.ack(1, lsn, [0]);
    }
    let consumer = sim.attach_worker("a");
    sim.now += HOUR;
    assert_eq!(sim.receive(consumer), []);
    sim.now += 1000 * MS;
    for lsn in 1..=batches() {
        assert_eq!(
            sim.receive_all(consumer).0,
            [((1, lsn, (0..1000).collect()), Some(Directive::Deliveries(2)))]
        );
        sim.ack(1, lsn, 0..1000);
    }
    assert_eq!(sim.state.unsaved(), [(1, batches() + 1000)]);
}

#[test]
fn a_million_records_behind_one_key_stop_no_other_and_survive_a_restart() {
    let mut sim = Sim::new(1000, 1).with(STRICT);
    for _ in 0..batches() {
        sim.append_keys(1, &"a".repeat(1000));
    }
    let other = sim.append_keys(1, "b");
    let consumer = sim.attach_worker("a");
    assert_eq!(sim.receive(consumer), [(1, 1, vec![0])]);
    sim.say(consumer, NACK_FOR_AN_HOUR, &(1, 1, vec![0]));
    assert_eq!(sim.receive(consumer), [(1, other, vec![0])]);
    sim.ack(1, other, [0]);
    sim.restart();
    let last = sim.append_keys(1, "ac");
    let consumer = sim.attach_worker("a");
    assert_eq!(sim.receive(consumer), [(1, last, vec![1])]);
    assert_eq!(sim.records_in([Stage::Delayed, Stage::Blocked]), [1, batches() * 1000]);
    sim.now += HOUR + MS;
    for index in 0..3 {
        assert_eq!(sim.receive(consumer), [(1, 1, vec![index])]);
        sim.ack(1, 1, [index]);
    }
    assert_eq!(sim.trim(1, last), Some(batches() * 1000 - 3));
    assert_eq!(sim.receive(consumer), [(1, last, vec![0])]);
}
