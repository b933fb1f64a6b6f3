//! Tests of consumers that make one short fetch, as those of REST do.

use super::*;

#[test]
fn a_bad_record_stalls_only_its_own_key_of_a_fetch() {
    let mut sim = Sim::limited(0, 1);
    sim.append_keys(1, &"abcdefghij".repeat(10));
    let mut open = Vec::from_iter(0..100);
    for _ in 0..200 {
        let fetch = sim.attach_with(ConsumerSettings { record_limit: Some(100), ..settings("fetch") });
        let received = Vec::from_iter(sim.drain(fetch).into_iter().flat_map(|(.., indexes)| indexes));
        sim.detach(fetch);
        if received.is_empty() {
            sim.now += TIMEOUT;
        } else if !received.contains(&23) {
            open.retain(|index| !received.contains(index));
            sim.ack(1, 1, received);
        }
    }
    assert_eq!(open, Vec::from_iter((23..100).step_by(10)));
}
