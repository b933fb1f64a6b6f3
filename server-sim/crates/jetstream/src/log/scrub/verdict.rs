//! Turns the results of the streams into a report that names peers. It performs no I/O.
//!
//! A peer may be replaced only if each of its streams has a sound replica on another peer. That is known only at the
//! end of a pass, so the report shows the damage of the last finished one.

use super::record::{Messages, State, StreamResult};
use hstream_store::scrub::{Damage, DamageKind, FinishedScrub, ScrubProgress, ScrubReport};
use std::collections::{BTreeMap, BTreeSet};

type Results = BTreeMap<String, StreamResult>;

impl StreamResult {
    /// Keeps the damage that an earlier pass has found, as far as this one could not look at it.
    pub fn keep_unchecked_damage(&mut self, earlier: &StreamResult) {
        if self.unchecked.is_none() {
            return;
        }
        for (now, before) in [(&mut self.lacking, &earlier.lacking), (&mut self.surplus, &earlier.surplus)] {
            for (peer, messages) in before.iter().filter(|(peer, _)| !self.sound.contains(peer)) {
                now.entry(peer.clone()).or_insert_with(|| messages.clone());
            }
        }
        self.lost_shards.extend(&earlier.lost_shards);
    }
}

pub fn report(state: &State) -> ScrubReport {
    let running = state.running.as_ref().map(|running| ScrubProgress {
        started_ms: running.started_ms,
        checked_bytes: running.checked_bytes,
        total_bytes: running.total_bytes,
    });
    let Some(last) = &state.last else { return ScrubReport { running, ..ScrubReport::default() } };
    let unchecked = last.results.iter().filter_map(|(stream, result)| {
        let reason = result.unchecked.as_ref()?;
        Some(format!("NATS stream {stream}: {reason}"))
    });
    let finished = FinishedScrub {
        started_ms: last.started_ms,
        finished_ms: last.finished_ms,
        checked_bytes: last.checked_bytes,
        unchecked: unchecked.collect(),
    };
    ScrubReport { running, last: Some(finished), damage: damage(&last.results) }
}

fn damage(results: &Results) -> Vec<Damage> {
    let peers = results.values().flat_map(|result| result.lacking.keys().chain(result.surplus.keys()));
    let peers: BTreeSet<&String> = peers.collect();
    let mut damage: Vec<Damage> = peers.into_iter().map(|peer| of_peer(results, peer)).collect();
    for (stream, result) in results {
        if let Some(messages) = &result.undecided {
            let text = format!(
                "the replicas of {stream} differ in {}, and too few have answered to tell which is right",
                describe(messages)
            );
            damage.push(Damage { kind: DamageKind::DivergedReplica, peer: None, shards: Vec::new(), text });
        }
        if !result.lost_shards.is_empty() {
            let shards = result.lost_shards.iter().copied().collect();
            let text = format!("records are lost in every replica of the NATS stream {stream}");
            damage.push(Damage { kind: DamageKind::Segment, peer: None, shards, text });
        }
    }
    damage
}

fn of_peer(results: &Results, peer: &String) -> Damage {
    let mut facts = Vec::new();
    let mut shards = BTreeSet::new();
    let mut kind = DamageKind::IncompleteReplica;
    for (stream, result) in results {
        if let Some(messages) = result.lacking.get(peer) {
            facts.push(format!("lacks {} of {stream}", describe(messages)));
            shards.extend(&messages.shards);
        }
    }
    for (stream, result) in results {
        if let Some(fact) = reason_to_keep(stream, result, peer) {
            facts.push(fact);
            kind = DamageKind::DivergedReplica;
        }
    }
    let text = format!("it {}", facts.join("; it "));
    Damage { kind, peer: Some(peer.clone()), shards: shards.into_iter().collect(), text }
}

/// Returns why erasing a peer could lose messages of a stream.
fn reason_to_keep(stream: &str, result: &StreamResult, peer: &String) -> Option<String> {
    if let Some(messages) = result.surplus.get(peer) {
        return Some(format!("has {} of {stream} that the majority has deleted or lost", describe(messages)));
    }
    if result.peers.is_empty() {
        return Some(format!("may have the only complete replica of {stream}, which did not answer"));
    }
    if !result.peers.contains(peer) || result.sound.iter().any(|sound| sound != peer) {
        return None;
    }
    if result.peers.len() == 1 {
        return Some(format!(
            "has the only replica of {stream}, until `hstream stream raise-replicas` adds more"
        ));
    }
    Some(format!("may have messages of {stream} that no other peer has"))
}

fn describe(messages: &Messages) -> String {
    let noun = if messages.count == 1 { "message" } else { "messages" };
    format!("at least {} {noun}", messages.count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use DamageKind::{DivergedReplica, IncompleteReplica};

    /// A stream on the peers with these one-letter names. Those that are not sound lack a message.
    fn stream(peers: &str, sound: &str) -> StreamResult {
        let names = |letters: &str| letters.chars().map(String::from).collect::<Vec<_>>();
        let lacking = names(peers).into_iter().filter(|peer| !sound.contains(peer.as_str()));
        let lacking = lacking.map(|peer| (peer, Messages { count: 1, ..Messages::default() })).collect();
        StreamResult { peers: names(peers), sound: names(sound), lacking, ..StreamResult::default() }
    }

    fn verdicts(streams: &[StreamResult]) -> Vec<(String, DamageKind)> {
        let results = streams.iter().enumerate().map(|(index, result)| (index.to_string(), result.clone()));
        damage(&results.collect()).into_iter().map(|damage| (damage.peer.unwrap(), damage.kind)).collect()
    }

    #[test]
    fn a_peer_may_be_replaced_only_if_each_of_its_streams_is_sound_elsewhere() {
        let expected = |peers: &[(&str, DamageKind)]| {
            peers.iter().map(|(peer, kind)| ((*peer).to_owned(), *kind)).collect::<Vec<_>>()
        };
        let damaged = stream("abc", "bc");
        assert_eq!(verdicts(&[stream("abc", "abc"), stream("a", "a")]), []);
        assert_eq!(verdicts(&[damaged.clone(), stream("b", "b")]), expected(&[("a", IncompleteReplica)]));
        // The damage has been copied to a second peer.
        let copied = [("a", IncompleteReplica), ("b", IncompleteReplica)];
        assert_eq!(verdicts(&[stream("abc", "c")]), expected(&copied));
        // Each peer has messages that another lacks.
        let split = [("a", DivergedReplica), ("b", DivergedReplica), ("c", DivergedReplica)];
        assert_eq!(verdicts(&[stream("abc", "")]), expected(&split));
        let crossed = [("a", DivergedReplica), ("b", IncompleteReplica), ("c", IncompleteReplica)];
        assert_eq!(verdicts(&[damaged.clone(), stream("abc", "a")]), expected(&crossed));
        let surplus = StreamResult { surplus: damaged.lacking.clone(), ..damaged.clone() };
        for other in [stream("a", "a"), StreamResult::default(), surplus] {
            assert_eq!(verdicts(&[damaged.clone(), other]), expected(&[("a", DivergedReplica)]));
        }
    }

    #[test]
    fn damage_stays_reported_until_its_peer_is_compared_again() {
        let earlier = stream("abc", "bc");
        let unchecked = Some("a peer is down".to_owned());
        let mut without_a = StreamResult { unchecked: unchecked.clone(), ..stream("bc", "bc") };
        without_a.keep_unchecked_damage(&earlier);
        assert_eq!(without_a.lacking, earlier.lacking);
        let mut without_c = StreamResult { unchecked, ..stream("ab", "ab") };
        without_c.keep_unchecked_damage(&earlier);
        assert!(without_c.lacking.is_empty());
    }
}
