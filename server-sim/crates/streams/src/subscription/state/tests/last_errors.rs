//! Tests of the last errors of open records.

use super::*;
use crate::subscription::part::Part;
use crate::subscription::state::failures::MAX_ERROR_BYTES;
use hstreamdb_proto::directives::MAX_REASON_BYTES;

fn error_of(sim: &Sim, first: u32) -> Option<&str> {
    sim.state.open_job(1, Part { lsn: 1, first }, 0, sim.now)?.last_error
}

#[test]
fn each_failure_replaces_the_last_error_of_its_records() {
    let mut sim = Sim::limited(0, 1);
    sim.append(1, 5);
    let consumer = sim.attach_worker("a");
    let all = sim.receive(consumer).remove(0);
    sim.state.report(consumer, &naming(Directive::Nack(None).entry(), &all), "first", false, sim.now);
    sim.receive(consumer);
    sim.say_why(consumer, NACK_FOR_AN_HOUR, 1, "second");
    sim.say_why(consumer, NACK_FOR_AN_HOUR, 2, "");
    sim.start(consumer, &(1, 1, vec![3]));
    sim.after(TIMEOUT, consumer);
    let timeout = "the attempt has reached the ack timeout";
    let errors = [0, 1, 2, 3, 4].map(|index| error_of(&sim, index));
    assert_eq!(errors, [Some("first"), Some("second"), None, Some(timeout), Some("first")]);
    sim.ack(1, 1, 0..5);
    assert_eq!(sim.state.memory.bytes(), 0);
}

#[test]
fn the_memory_of_the_errors_is_bounded() {
    let records = u32::try_from(MAX_ERROR_BYTES / MAX_REASON_BYTES).unwrap();
    let mut sim = Sim::limited(0, 1);
    sim.append(1, records);
    let consumer = sim.attach_worker("a");
    sim.receive(consumer);
    let reason = "x".repeat(MAX_REASON_BYTES);
    (0..records).for_each(|index| sim.say_why(consumer, NACK_FOR_AN_HOUR, index, &reason));
    assert_eq!((error_of(&sim, 0), error_of(&sim, records - 1)), (Some(&*reason), None));
    assert_eq!(sim.records_in([Stage::Delayed]), [u64::from(records)]);
}
