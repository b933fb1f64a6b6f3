//! Tests of scheduled records.

use super::*;

const FIRST: Option<Directive> = Some(Directive::Deliveries(1));

/// Acknowledges records until none arrives, and returns their batches and indexes.
fn work(sim: &mut Sim, consumer: ConsumerId) -> Vec<(Lsn, u32)> {
    let mut done = Vec::new();
    while let batches @ [_, ..] = &sim.receive(consumer)[..] {
        for (shard, lsn, indexes) in batches {
            sim.ack(*shard, *lsn, indexes.clone());
            done.extend(indexes.iter().map(|index| (*lsn, *index)));
        }
    }
    done
}

/// Appends records of one key that are due after 1, 2, 3 … milliseconds.
fn append_series(sim: &mut Sim, records: usize) {
    sim.append_scheduled(1, &"a".repeat(records), &Vec::from_iter((1..=records as i64).map(|ms| -ms)));
}

fn list_bytes(sim: &Sim) -> usize {
    sim.stored.lists.values().map(|page| page.len()).sum()
}

#[test]
fn records_arrive_at_their_times_through_restarts_and_use_no_window() {
    for settings in [PLAIN, STRICT, SHARED] {
        let mut sim = Sim::new(1, 1).with(settings);
        let now_ms = sim.state.clock.ms as i64;
        sim.append_scheduled(1, "aaaa", &[-100 * 3_600_000, now_ms + 2000, 0, now_ms - 1]);
        sim.append_keys(1, "a");
        let consumer = sim.attach_worker("a");
        assert_eq!(work(&mut sim, consumer), [(1, 2), (1, 3), (2, 0)]);
        assert_eq!(sim.run(), Some(sim.now + 2001 * MS));
        assert_eq!(sim.after(2001 * MS, consumer), [((1, 1, vec![1]), FIRST)]);
        sim.ack(1, 1, [1]);
        sim.restart();
        let upstream = sim.attach("b");
        assert_eq!(sim.after(100 * HOUR - 2000 * MS, upstream), [((1, 1, vec![0]), None)]);
        assert_eq!(sim.state.unsaved(), []);
        sim.ack(1, 1, [0]);
        assert_eq!(sim.state.unsaved(), [(1, 2)]);
    }
}

#[test]
fn a_backlog_has_the_order_of_due_times_also_after_a_restart_or_a_disconnect() {
    for (settings, restarts) in [(PLAIN, false), (PLAIN, true), (STRICT, false), (STRICT, true)] {
        let mut sim = Sim::new(100, 1).with(settings);
        sim.set_policy(true, 0);
        sim.append_scheduled(1, "aaaa", &[-2500, -1600, -1500, -500]);
        for _ in 0..2 {
            sim.now += 1000 * MS;
            sim.append_keys(1, "a");
        }
        sim.now += HOUR;
        let first = sim.attach_worker("a");
        sim.receive(first);
        if restarts {
            sim.restart()
        } else {
            sim.detach(first)
        }
        let second = sim.attach_worker("b");
        assert_eq!(work(&mut sim, second), [(1, 3), (2, 0), (1, 2), (1, 1), (3, 0), (1, 0)]);
    }
}

#[test]
fn a_crash_never_repeats_a_record_without_the_scheduled_one_that_followed_it() {
    let mut sim = Sim::new(100, 1).with(STRICT);
    sim.append_scheduled(1, "a", &[-10]);
    sim.append_keys(1, "ab");
    sim.now += 20 * MS;
    let consumer = sim.attach_worker("a");
    for lsn in [2, 1] {
        sim.receive(consumer);
        sim.ack(1, lsn, [0]);
    }
    assert_eq!(sim.state.unsaved(), []);
    sim.save();
    assert_eq!(sim.state.unsaved(), [(1, 1)]);
}

#[test]
fn resent_outcomes_and_running_calls_from_before_a_crash_count() {
    let mut sim = Sim::new(100, 1);
    append_series(&mut sim, 3);
    sim.attach_leased("a");
    sim.run();
    sim.save();
    sim.now += 10 * MS;
    sim.crash();
    let consumer = sim.attach_resuming("a");
    sim.ack_as(consumer, &(1, 1, vec![0]));
    sim.say(consumer, Directive::Extend, &(1, 1, vec![1]));
    sim.resume(consumer);
    assert_eq!(sim.receive(consumer), [(1, 1, vec![2])]);
    assert_eq!(sim.records_in([Stage::Started]), [1]);
}

#[test]
fn a_release_rewrites_no_page_of_the_list_until_half_is_obsolete() {
    let mut sim = Sim::new(10_000, 1);
    let consumer = sim.attach_worker("a");
    for _ in 0..2 {
        append_series(&mut sim, 2500);
        sim.run();
        sim.save();
    }
    let (pages, bytes) = (sim.stored.lists.clone(), list_bytes(&sim));
    assert!(pages.len() == 3 && bytes < 5000 * 13, "{bytes}");
    sim.now += 1001 * MS;
    assert_eq!((work(&mut sim, consumer).len(), sim.state.unsaved_parts()), (2000, Some(0)));
    sim.restart();
    assert_eq!(sim.stored.lists, pages);
    for (records, max_bytes) in [(2000, bytes / 4), (1000, 0)] {
        sim.now += 1000 * MS;
        let consumer = sim.attach_worker("a");
        assert_eq!(work(&mut sim, consumer).len(), records);
        sim.restart();
        assert!(list_bytes(&sim) <= max_bytes);
    }
}

#[test]
fn an_interrupted_write_or_a_missing_page_loses_no_record() {
    for (written, has_list) in [(0, true), (1, true), (2, true), (2, false)] {
        let mut sim = Sim::new(10_000, 1);
        let consumer = sim.attach_worker("a");
        let [older, newer] = [(); 2].map(|()| {
            append_series(&mut sim, 1000);
            sim.now += 600 * MS;
            sim.receive(consumer);
            sim.save();
            sim.stored.snapshots.clone()
        });
        assert_eq!((older.len(), newer.len()), (2, 2));
        let first_page: serde_json::Value = serde_json::from_slice(newer.values().next().unwrap()).unwrap();
        assert!(first_page.get("end").is_none(), "an earlier release must not accept the snapshot");
        sim.stored.snapshots = older.into_iter().chain(newer.into_iter().take(written)).collect();
        sim.stored.lists.retain(|_, _| has_list);
        sim.crash();
        let consumer = sim.attach_worker("a");
        assert_eq!(BTreeSet::from_iter(work(&mut sim, consumer)).len(), 1599);
        sim.restart();
        sim.now += HOUR;
        let consumer = sim.attach_worker("a");
        assert_eq!(work(&mut sim, consumer).len(), 401);
    }
}

#[test]
fn at_the_memory_limit_due_records_make_room_for_unread_ones() {
    let mut sim = Sim::new(100, 1);
    append_series(&mut sim, 3);
    let consumer = sim.attach_worker("a");
    sim.run();
    // Other shards use the rest of the memory.
    for step in [1 << 20, 1] {
        while sim.state.memory.has_room() {
            sim.state.memory.change(0, step);
        }
        sim.state.memory.change(step, 1);
    }
    sim.append(1, 1);
    assert!(work(&mut sim, consumer).is_empty() && sim.state.counts().is_memory_full);
    sim.now += 2 * MS;
    assert_eq!(work(&mut sim, consumer), [(1, 0), (2, 0)]);
}

#[test]
fn a_clock_that_was_ahead_does_not_affect_later_records() {
    let mut sim = Sim::new(100, 1);
    sim.append_scheduled(1, "ab", &[-3_600_000, -9_000_000]);
    let (consumer, right) = (sim.attach_worker("a"), sim.state.clock);
    sim.run();
    sim.save();
    sim.state.set_due_clock(WallClock { ms: right.ms + 4_000_000, ..right });
    assert_eq!(work(&mut sim, consumer), [(1, 0)]);
    sim.state.set_due_clock(right);
    sim.append_scheduled(1, "a", &[-1000]);
    sim.run();
    sim.restart();
    let consumer = sim.attach_worker("a");
    assert_eq!(sim.after(1001 * MS, consumer), [((1, 2, vec![0]), FIRST)]);
    assert_eq!(sim.trim(1, 2), Some(1));
}
