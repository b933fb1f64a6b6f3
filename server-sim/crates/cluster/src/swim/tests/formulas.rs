//! Compares simulated results with the formulas of the papers. To print the tables, run:
//!
//! ```text
//! cargo test -p hstream-cluster --lib swim::tests::formulas -- --nocapture
//! cargo test -p hstream-cluster --lib swim::tests::formulas -- --nocapture --ignored    (up to 128 nodes, minutes)
//! ```

use super::measure::{Deaths, deaths, mean, most, quiet};
use crate::swim::GossipSettings;
use hstream_testkit::sample::some_or_all;

/// The formula's mean number of whole periods until some node probes a given node. Nodes are not synchronised and
/// evaluate a probe at the end of its period, so the measurement is up to half a period higher. It must still not grow
/// with the cluster size.
fn picked_after(nodes: usize) -> f64 {
    let others = nodes as f64 - 1.0;
    1.0 / (1.0 - (1.0 - 1.0 / others).powf(others))
}

fn print_head() {
    println!(
        "\n                |          first suspicion, T         | spread to all, T | verdict, T       | known to all, T   |     per member and period, no loss\n\
         nodes  deaths |  mean   max   picked after (formula) |  mean      ln n  | mean   formula   |  mean    max      | messages (2)    bytes"
    );
}

fn print(nodes: usize, times: usize, deaths: &Deaths, packets: f64, bytes: f64) {
    println!(
        "{nodes:>5} {times:>7} | {:>5.2} {:>5.2}   {:>22.2} | {:>5.2}    {:>6.2}  | {:>4.1}   {:>7}   | {:>5.1}  {:>5.1}      | {packets:>12.2} {bytes:>8.0}",
        mean(&deaths.detection),
        most(&deaths.detection),
        picked_after(nodes),
        mean(&deaths.spread),
        (nodes as f64).ln(),
        mean(&deaths.declared_dead),
        suspicion(nodes),
        mean(&deaths.known),
        most(&deaths.known),
    );
}

/// Returns the suspicion timeout in probe periods.
fn suspicion(nodes: usize) -> u32 {
    let settings = GossipSettings::default();
    (settings.suspicion(nodes).as_secs_f64() / settings.probe_interval.as_secs_f64()).round() as u32
}

/// Prints and checks one row of the table.
fn hold(nodes: usize, times: usize) -> f64 {
    let deaths = deaths(nodes, times, nodes as u64);
    let quiet = quiet(nodes, 100, 0.0, false, nodes as u64);
    let packets = quiet.probes + quiet.gossip;
    print(nodes, times, &deaths, packets, quiet.bytes);
    let detection = mean(&deaths.detection);
    assert!(detection <= 2.2, "{nodes} nodes need {detection} periods to notice a death");
    assert!(mean(&deaths.spread) <= (nodes as f64).ln() + 1.0, "{nodes} nodes: {:?}", deaths.spread);
    let expected = f64::from(suspicion(nodes));
    assert!(
        deaths.declared_dead.iter().all(|declared_dead| *declared_dead >= expected - 0.01),
        "{nodes} nodes: {:?}",
        deaths.declared_dead
    );
    assert!(mean(&deaths.declared_dead) <= expected * 1.1, "{nodes} nodes: {:?}", deaths.declared_dead);
    // Announcements to dead nodes and TCP state exchanges add a few packets.
    assert!((1.95..=2.05).contains(&packets), "{nodes} nodes send {packets} packets");
    assert_eq!((quiet.downs, quiet.suspicions), (0, 0));
    detection
}

fn hold_all(sizes: &[(usize, usize)]) {
    print_head();
    let means: Vec<f64> = sizes.iter().map(|(nodes, times)| hold(*nodes, *times)).collect();
    let (least, greatest) = (means.iter().copied().fold(f64::MAX, f64::min), most(&means));
    assert!(greatest - least <= 0.8, "not flat in the number of nodes: {means:?}");
}

/// Checks that 5 % loss causes no false deaths with suspicion, and many without it.
fn lose(sizes: &[usize], periods: u32) {
    println!(
        "\n{periods} periods at 5 % loss, per member and period: probes (at most 3.2) | news | bytes | suspicions | false verdicts | without suspicion"
    );
    for nodes in sizes.iter().copied() {
        let careful = quiet(nodes, periods, 0.05, false, nodes as u64);
        let rash = quiet(nodes, periods, 0.05, true, nodes as u64);
        println!(
            "{nodes:>51} {:>20.2} | {:>4.2} | {:>5.0} | {:>10} | {:>14} | {:>17}",
            careful.probes, careful.gossip, careful.bytes, careful.suspicions, careful.downs, rash.downs
        );
        assert_eq!(careful.downs, 0, "{nodes} nodes found dead who is not");
        assert!(careful.agree && careful.probes <= 3.2, "{nodes} nodes: {careful:?}");
    }
}

#[test]
fn detection_time_and_load_are_flat_and_spread_is_logarithmic() {
    let sizes = [(3, 60), (8, 40), (16, 30), (5, 60), (32, 10)];
    hold_all(some_or_all(&sizes[..3], &sizes));
}

#[test]
fn five_percent_loss_causes_no_false_deaths() {
    lose(some_or_all(&[3, 8], &[3, 8, 16]), 500);
}

mod full_size {
    use super::*;

    #[test]
    #[ignore = "minutes; `HSTREAM_TEST_FULL=1 make test-all` runs it"]
    fn detection_time_and_load_are_flat_up_to_128_nodes() {
        hold_all(&[(3, 200), (5, 200), (8, 200), (16, 200), (32, 200), (64, 60), (128, 60)]);
    }

    #[test]
    #[ignore = "minutes; `HSTREAM_TEST_FULL=1 make test-all` runs it"]
    fn loss_causes_no_false_deaths_up_to_128_nodes() {
        lose(&[3, 5, 8, 16, 32, 64, 128], 500);
        let bad = quiet(100, 500, 0.10, false, 1);
        println!("\n100 nodes, 500 periods at 10 % loss: {bad:?}");
        assert!(bad.agree, "a node is still considered dead");
    }
}
