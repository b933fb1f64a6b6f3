//! The membership state machine of one node.

use super::collector::Collector;
use super::health::LocalHealth;
use super::identity::{Identity, MemberKey};
use super::io::{Event, Input, Output};
use super::node_metadata::{NodeMetadata, NodeMetadataTooLong, SharedMetadata};
use super::packet::{Refusal, accuse, inspect};
use super::records::Records;
use super::settings::{DOWN_RETENTION, GossipSettings};
use super::stats::SwimStats;
use super::table::{Row, Table};
use super::timer::{TimerToken, Wake};
use crate::{Member, MemberState, Members, NodeId, Phase};
use foca::{Foca, PostcardCodec, State, Timer};
use rand_0_10::rngs::SmallRng;
use rand_0_10::seq::IteratorRandom as _;
use rand_0_10::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum packet size in bytes. It leaves 120 bytes of a 1,400-byte datagram for the envelope.
pub const MAX_PACKET: usize = 1280;
/// Maximum number of known nodes, including dead ones. The longest-dead nodes are evicted first.
pub const MAX_MEMBERS: usize = 512;

/// Number of nodes that are told directly when this node changes. That covers a typical cluster; gossip reaches the
/// rest.
const DIRECT_FANOUT: usize = 8;
/// Maximum number of nodes that are told directly about a leave.
const MAX_LEAVE_TARGETS: usize = 64;
/// Interval between sweeps that remove long-dead nodes.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

const PACKET_SIZE: NonZeroUsize = NonZeroUsize::new(MAX_PACKET).unwrap();

type Swim = Foca<Identity, PostcardCodec, SmallRng, SharedMetadata>;

/// The membership state machine of one node.
///
/// It performs no I/O: [`Membership::handle`] takes an input and returns the actions to perform. Invalid network input
/// is counted and dropped, and cannot cause a failure or unbounded growth.
pub struct Membership {
    foca: Swim,
    /// Counts the foca instances. Timers of earlier instances are ignored.
    life: u64,
    settings: GossipSettings,
    /// The cluster size that foca is configured for.
    nodes: usize,
    identity: Identity,
    /// The SWIM incarnation of this identity, which rises with each refutation.
    incarnation: foca::Incarnation,
    me: NodeMetadata,
    table: Table,
    metadata: SharedMetadata,
    health: LocalHealth,
    /// Whether a probe is under way.
    probing: bool,
    /// Whether a timer for requesting missing metadata is pending.
    asking: bool,
    left: bool,
    stats: SwimStats,
    rng: SmallRng,
}

impl fmt::Debug for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Membership")
            .field("identity", &self.identity)
            .field("table", &self.table)
            .finish_non_exhaustive()
    }
}

impl Membership {
    /// Creates a membership that holds only `me`, and returns the initial actions.
    ///
    /// The node learns about others from their packets and records. Its generation must be higher than in all earlier
    /// runs.
    ///
    /// # Errors
    /// [`NodeMetadataTooLong`] if the node's metadata does not fit into a packet.
    pub fn new(
        me: &Member,
        settings: GossipSettings,
        seed: u64,
        now: Instant,
    ) -> Result<(Self, Output), NodeMetadataTooLong> {
        let identity = Identity::new(me.id, me.internal, me.generation, &me.advertised.main);
        let me = NodeMetadata::of(me);
        me.encode()?;
        let metadata = SharedMetadata::default();
        metadata.lock().set_me(me.clone());
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut membership = Membership {
            foca: swim(&identity, &settings, 1, &mut rng, &metadata),
            life: 0,
            nodes: 1,
            identity,
            incarnation: 0,
            me,
            table: Table::default(),
            metadata,
            health: LocalHealth::new(settings.max_local_health),
            probing: false,
            asking: false,
            left: false,
            stats: SwimStats::default(),
            rng,
            settings,
        };
        let mut output = Output::default();
        membership.broadcast_metadata();
        let first = membership.settings.push_pull_interval.mul_f64(membership.rng.random_range(0.1..1.0));
        membership.wake_in(first, Wake::PushPull, now, &mut output);
        membership.wake_in(membership.settings.reconnect(), Wake::Reconnect, now, &mut output);
        membership.wake_in(SWEEP_INTERVAL, Wake::Sweep, now, &mut output);
        Ok((membership, output))
    }

    /// Handles an input and returns the actions to perform.
    pub fn handle(&mut self, input: Input<'_>, now: Instant) -> Output {
        let mut output = Output::default();
        if self.left {
            return output;
        }
        match input {
            Input::Packet(bytes) => self.packet(bytes, now, &mut output),
            Input::Timer(token) => self.timer(token, now, &mut output),
            Input::Records(bytes) => self.merge(bytes, now, &mut output),
            Input::Phase(phase) => {
                self.me.phase = phase;
                self.update_metadata();
                self.gossip(now, &mut output);
            }
            Input::Generation(generation) if generation > self.identity.generation => {
                let next = Identity { generation, returns: 0, ..self.identity.clone() };
                self.begin_again(next, now, &mut output);
            }
            Input::Generation(_) => {}
            Input::SessionOver(node, generation) => self.confirm(node, generation, now, &mut output),
            Input::WriteOff(node) => self.write_off(node, now, &mut output),
            Input::Leave => self.leave(now, &mut output),
        }
        self.mark_leavers_down(now, &mut output);
        self.follow(now, &mut output);
        output.members_changed |= self.metadata.lock().take_changed();
        output
    }

    /// Returns all known nodes, including this one, suspects and dead nodes. For a node with several runs, it lists the
    /// live run, or else the newest.
    pub fn members(&self) -> Members {
        let metadata = self.metadata.lock();
        let mut rows: BTreeMap<NodeId, &Row> = BTreeMap::new();
        for row in self.table.rows() {
            let best = rows.entry(row.identity.id).or_insert(row);
            if row.rank() > best.rank() {
                *best = row;
            }
        }
        let mut nodes: BTreeMap<NodeId, Member> =
            rows.into_iter().map(|(id, row)| (id, row.member(&metadata))).collect();
        nodes.insert(self.identity.id, self.as_member());
        Members { me: self.identity.id, nodes: Arc::new(nodes) }
    }

    /// Returns the state of one node, consistent with [`Membership::members`].
    pub fn state_of(&self, id: NodeId) -> Option<MemberState> {
        if id == self.identity.id {
            return Some(self.own_state());
        }
        let row = self.table.of_node(id).max_by_key(|row| row.rank())?;
        Some(row.member_state(&self.metadata.lock()))
    }

    fn own_state(&self) -> MemberState {
        if self.left { MemberState::Left } else { MemberState::Alive }
    }

    fn as_member(&self) -> Member {
        Member {
            id: self.identity.id,
            generation: self.identity.generation,
            internal: self.identity.internal,
            state: self.own_state(),
            phase: self.me.phase,
            advertised: self.me.advertised.clone(),
            version: self.me.version.clone(),
            commit: self.me.commit.clone(),
        }
    }

    /// Encodes the full state for a push/pull, in at most [`super::MAX_RECORDS`] bytes.
    pub fn records(&self) -> Vec<u8> {
        let own_key = self.member_key();
        let members =
            self.foca.iter_membership_state().filter(|member| member.id().member_key() != own_key).cloned();
        let metadata = self.metadata.lock().iter().cloned().collect();
        let records = Records {
            from: self.identity.clone(),
            incarnation: self.incarnation,
            members: members.collect(),
            metadata,
        };
        records.encode()
    }

    /// Returns the current counters.
    pub fn stats(&self) -> SwimStats {
        let count = |state| self.table.rows().filter(|row| row.state == state).count();
        SwimStats {
            local_health: self.health.score(),
            alive: count(State::Alive) + usize::from(!self.left),
            suspect: count(State::Suspect),
            down: count(State::Down),
            ..self.stats
        }
    }

    fn member_key(&self) -> MemberKey {
        self.identity.member_key()
    }

    fn packet(&mut self, bytes: &[u8], now: Instant, output: &mut Output) {
        self.stats.packets_received += 1;
        self.stats.bytes_received += bytes.len() as u64;
        let seen = match inspect(bytes, &self.identity, &self.table) {
            Ok(seen) if self.make_room(seen.unknown_members.len()) => seen,
            Ok(_) | Err(Refusal::Implausible) => return self.stats.refused += 1,
            Err(Refusal::Malformed) => return self.stats.malformed += 1,
            Err(Refusal::Misdirected) => return self.stats.misdirected += 1,
        };
        self.stats.doubted_verdicts += seen.softened;
        let life = self.life;
        let mut run = Collector::default();
        if self.foca.handle_data(&seen.packet, &mut run).is_err() {
            self.stats.malformed += 1;
        }
        self.settle(run, now, output);
        self.accuse(&seen.from, now, output);
        if self.life != life {
            // The sender reported this node dead, so it also has the other updates that this node missed.
            output.push_pull.push(seen.from.peer());
        }
    }

    fn timer(&mut self, mut token: TimerToken, now: Instant, output: &mut Output) {
        let timer = match token.what {
            Wake::Foca(_) if token.life != self.life => return,
            Wake::Foca(ref timer) => timer.clone(),
            ref own => return self.own_timer(own.clone(), now, output),
        };
        let late = now.saturating_duration_since(token.due) > self.settings.roundtrip_timeout;
        if late && !token.postponed {
            // Responses may be waiting in the socket. Postpone the timeout until they have been read.
            let pause = match timer {
                Timer::ProbeRandomMember(_) if self.probing => {
                    self.health.worse();
                    Some(self.settings.probe_interval.saturating_sub(self.settings.roundtrip_timeout))
                }
                Timer::ChangeSuspectToDown { .. } => Some(self.settings.probe_interval),
                _ => None,
            };
            if let Some(pause) = pause {
                self.stats.late_timers += 1;
                (token.due, token.postponed) = (now + pause, true);
                output.timers.push((pause, token));
                return;
            }
        }
        if let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = &timer
            && !self.is_suspect(member_id, *incarnation)
        {
            // Foca would tell the node that it is dead, although it has refuted the suspicion.
            return;
        }
        // Scale the suspicion timeout by the health before this probe. Otherwise a first failure would double its own
        // timeout.
        let local_health = self.health;
        let mut run = Collector::default();
        let ends_probe = matches!(timer, Timer::ProbeRandomMember(_)) && self.probing;
        // The only error is an incomplete probe, from which foca recovers by itself.
        let _ = self.foca.handle_timer(timer, &mut run);
        if ends_probe {
            self.judge_probe(run.failed.as_ref());
            self.probing = run.pinged.is_some();
        } else {
            self.probing |= run.pinged.is_some();
        }
        let pinged = run.pinged.clone();
        self.settle_after(run, local_health, now, output);
        if let Some(pinged) = pinged {
            self.accuse(&pinged, now, output);
        }
    }

    /// Tells a suspect about the suspicion when it is probed or heard from. Gossip is retransmitted a limited number of
    /// times, and the suspect cannot refute an update that it never received. Sent at most once per round trip, so that
    /// two slow nodes do not flood each other.
    fn accuse(&mut self, node: &Identity, now: Instant, output: &mut Output) {
        let pause = self.settings.roundtrip_timeout;
        let Some(row) = self.table.row_of(node).filter(|row| row.state == State::Suspect) else { return };
        if row.accused.is_some_and(|notified_at| now.saturating_duration_since(notified_at) < pause) {
            return;
        }
        let suspect =
            self.foca.iter_members().find(|member| member.id() == node && member.state() == State::Suspect);
        if let Some(packet) = suspect.and_then(|suspect| accuse(&self.identity, self.incarnation, suspect)) {
            row.accused = Some(now);
            self.stats.packets_sent += 1;
            self.stats.gossip_sent += 1;
            self.stats.bytes_sent += packet.bytes.len() as u64;
            output.packets.push(packet);
        }
    }

    fn is_suspect(&self, identity: &Identity, incarnation: foca::Incarnation) -> bool {
        let suspicion = foca::Member::new(identity.clone(), incarnation, State::Suspect);
        self.foca.iter_members().any(|member| *member == suspicion)
    }

    /// Updates local health after a probe. A failure counts against this node unless the target is already suspected.
    fn judge_probe(&mut self, failed: Option<&Identity>) {
        let Some(failed) = failed else { return self.health.better() };
        self.stats.probes_failed += 1;
        let alone = self.table.get(&failed.member_key()).is_some_and(|row| row.state == State::Alive);
        if alone {
            self.health.worse();
        }
    }

    fn own_timer(&mut self, what: Wake, now: Instant, output: &mut Output) {
        match what {
            Wake::PushPull => {
                let active = self.table.rows().filter(|row| !row.is_down());
                output.push_pull.extend(active.choose(&mut self.rng).map(Row::peer));
                self.wake_in(self.settings.push_pull(self.nodes), what, now, output);
            }
            Wake::Reconnect => {
                let metadata = self.metadata.lock();
                let dead = self.table.rows().filter(|row| {
                    row.is_down()
                        && !row.has_left(&metadata)
                        && !self.table.lives_elsewhere(row, &self.identity)
                });
                output.push_pull.extend(dead.choose(&mut self.rng).map(Row::peer));
                drop(metadata);
                self.wake_in(self.settings.reconnect(), what, now, output);
            }
            Wake::Missing => {
                let metadata = self.metadata.lock();
                let missing =
                    self.table.rows().filter(|row| !row.is_down() && metadata.get(row.run()).is_none());
                // Any node is likely to have most of the other nodes' metadata too.
                let asked = missing.choose(&mut self.rng).map(Row::peer);
                drop(metadata);
                self.asking = false;
                if let Some(peer) = asked {
                    output.push_pull.push(peer);
                    self.ask_in(self.settings.probe_interval.saturating_mul(2), now, output);
                }
            }
            Wake::Sweep => {
                let old =
                    |row: &&Row| row.is_down() && now.saturating_duration_since(row.since) >= DOWN_RETENTION;
                let old: Vec<Identity> =
                    self.table.rows().filter(old).map(|row| row.identity.clone()).collect();
                output.members_changed |= !old.is_empty();
                old.into_iter().for_each(|identity| self.forget(identity));
                self.metadata.lock().retain(self.table.rows().map(Row::run));
                self.wake_in(SWEEP_INTERVAL, what, now, output);
            }
            Wake::Foca(_) => {}
        }
    }

    /// Evicts the longest-dead nodes to make room for `newcomers`. Returns false if that is impossible.
    fn make_room(&mut self, newcomers: usize) -> bool {
        let room = (MAX_MEMBERS - 1).saturating_sub(self.table.len());
        if newcomers <= room {
            return true;
        }
        let down = self.table.oldest_down();
        let missing = newcomers - room;
        if down.len() < missing {
            return false;
        }
        down.into_iter().take(missing).for_each(|identity| self.forget(identity));
        true
    }

    fn forget(&mut self, identity: Identity) {
        self.table.remove(&identity.member_key());
        // This timer only removes the member.
        let _ = self.foca.handle_timer(Timer::RemoveDown(identity), Collector::default());
    }

    /// Merges another node's state.
    fn merge(&mut self, bytes: &[u8], now: Instant, output: &mut Output) {
        let Some(records) = Records::decode(bytes) else { return self.stats.malformed += 1 };
        let member_key = records.from.member_key();
        let identities = || records.members.iter().map(foca::Member::id).chain([&records.from]);
        let known = |identity: &Identity| {
            identity.member_key() == self.member_key() || self.table.get(&identity.member_key()).is_some()
        };
        let unknown_members = identities().filter(|identity| !known(identity)).count();
        let fits = records.members.len() < MAX_MEMBERS && identities().all(Identity::is_plausible);
        if member_key == self.member_key() || !fits || !self.make_room(unknown_members) {
            return self.stats.refused += 1;
        }
        self.merge_metadata(&records);
        let stale = self
            .table
            .get(&member_key)
            .is_some_and(|row| row.is_down() && !row.doubtful && row.identity.age() >= records.from.age());
        let says_dead =
            |member: &&foca::Member<Identity>| *member.id() == self.identity && member.state() == State::Down;
        let says_dead = records.members.iter().find(says_dead).is_some();
        if stale {
            // Each node considers the other dead. The one that sees fewer nodes was partitioned: it rejoins and
            // discards its list of dead nodes. If that is the other node, it does so on receiving this node's records.
            let theirs = (records.active(), records.from.id);
            if !says_dead || theirs < (self.foca.num_members() + 1, self.identity.id) {
                return;
            }
            self.rejoin(now, output);
        }
        let from = foca::Member::new(records.from, records.incarnation, State::Alive);
        let members = records.members.into_iter().filter(|member| !stale || member.state() != State::Down);
        let mut updates: Vec<_> = [from].into_iter().chain(members).collect();
        for member in &mut updates {
            if self.table.is_surprised_by(member) {
                self.stats.doubted_verdicts += 1;
                *member = foca::Member::new(member.id().clone(), member.incarnation(), State::Suspect);
            }
        }
        let life = self.life;
        self.apply(updates.clone(), now, output);
        if self.life != life {
            // This node rejoined while applying the updates, which discarded them.
            self.apply(updates, now, output);
        }
    }

    /// Marks the nodes that announced a leave as down, overriding other updates.
    fn mark_leavers_down(&mut self, now: Instant, output: &mut Output) {
        let leaving = self.metadata.lock().take_leaving();
        if leaving.is_empty() {
            return;
        }
        let run = |identity: &Identity| (identity.id, identity.generation);
        let left = self.foca.iter_members().filter(|member| leaving.contains(&run(member.id())));
        let left =
            left.map(|member| foca::Member::new(member.id().clone(), member.incarnation(), State::Down));
        let left: Vec<_> = left.collect();
        self.apply(left, now, output);
    }

    /// Declares a suspect dead when its session has ended, because it serves nothing even if it is only slow. A node
    /// that still responds is unaffected.
    fn confirm(&mut self, node: NodeId, generation: u64, now: Instant, output: &mut Output) {
        let is_meant = |member: &&foca::Member<Identity>| {
            let identity = member.id();
            member.state() == State::Suspect && identity.id == node && identity.generation == generation
        };
        let dead = self.foca.iter_members().filter(is_meant);
        let dead =
            dead.map(|member| foca::Member::new(member.id().clone(), member.incarnation(), State::Down));
        let dead: Vec<_> = dead.collect();
        if dead.is_empty() {
            return;
        }
        self.stats.confirmed += dead.len() as u64;
        self.apply(dead, now, output);
        self.gossip(now, output);
    }

    /// Marks a dead node as having left, by broadcasting changed metadata on its behalf. Live and later runs are
    /// unaffected.
    fn write_off(&mut self, node: NodeId, now: Instant, output: &mut Output) {
        let mut metadata = self.metadata.lock();
        let dead = self.table.of_node(node).filter(|row| row.is_down() && !row.has_left(&metadata));
        let gone: Vec<NodeMetadata> = dead
            .map(|row| match metadata.get(row.run()) {
                Some(last) => {
                    NodeMetadata { left: true, counter: last.counter.saturating_add(1), ..last.clone() }
                }
                None => NodeMetadata { left: true, ..NodeMetadata::of(&row.member(&metadata)) },
            })
            .collect();
        // The metadata fitted before this change.
        let news: Vec<_> = gone.iter().filter_map(|description| description.encode().ok()).collect();
        for description in gone {
            metadata.take(description);
        }
        drop(metadata);
        for bytes in news {
            let _ = self.foca.add_broadcast(&bytes);
        }
        self.gossip(now, output);
    }

    fn apply(&mut self, updates: Vec<foca::Member<Identity>>, now: Instant, output: &mut Output) {
        let mut run = Collector::default();
        // It fails only if a member cannot be written into a vector.
        let _ = self.foca.apply_many(updates.into_iter(), true, &mut run);
        self.settle(run, now, output);
    }

    /// Merges node metadata. Only the sender's own is broadcast again; the rest has already been gossiped.
    fn merge_metadata(&mut self, records: &Records) {
        for description in &records.metadata {
            let Ok(bytes) = description.encode() else {
                self.stats.refused += 1;
                continue;
            };
            let own = description.run() == (records.from.id, records.from.generation);
            let news = self.metadata.lock().take(description.clone());
            if own && news {
                let _ = self.foca.add_broadcast(&bytes);
            }
        }
    }

    /// Converts foca's output into actions for the caller.
    fn settle(&mut self, run: Collector, now: Instant, output: &mut Output) {
        self.settle_after(run, self.health, now, output);
    }

    fn settle_after(&mut self, run: Collector, local_health: LocalHealth, now: Instant, output: &mut Output) {
        if let Some(incarnation) = run.incarnation.filter(|incarnation| *incarnation > self.incarnation) {
            self.incarnation = incarnation;
            self.stats.own_refutations += 1;
            self.health.worse();
        }
        self.stats.probes += u64::from(run.pinged.is_some());
        self.stats.indirect_probes += run.indirect;
        self.stats.gossip_sent += run.gossip;
        self.stats.packets_sent += run.packets.len() as u64;
        self.stats.bytes_sent += run.packets.iter().map(|packet| packet.bytes.len() as u64).sum::<u64>();
        output.packets.extend(run.packets);
        for (after, timer) in run.timers {
            let after = match timer {
                // The sweep does this. A node that dies often would otherwise accumulate a day of timers.
                Timer::RemoveDown(_) => continue,
                Timer::ChangeSuspectToDown { .. } => after.saturating_mul(local_health.factor()),
                Timer::ProbeRandomMember(_) | Timer::SendIndirectProbe { .. } => {
                    after.saturating_mul(self.health.factor())
                }
                _ => after,
            };
            self.wake_in(after, Wake::Foca(timer), now, output);
        }
        if run.defunct && !self.left {
            self.rejoin(now, output);
        }
    }

    fn wake_in(&self, after: Duration, what: Wake, now: Instant, output: &mut Output) {
        let token = TimerToken { what, due: now + after, life: self.life, postponed: false };
        output.timers.push((after, token));
    }

    fn ask_in(&mut self, after: Duration, now: Instant, output: &mut Output) {
        if !std::mem::replace(&mut self.asking, true) {
            self.wake_in(after, Wake::Missing, now, output);
        }
    }

    /// Updates the table from foca's state and adapts foca's configuration to the cluster size.
    fn follow(&mut self, now: Instant, output: &mut Output) {
        let mut metadata = self.metadata.lock();
        let members = self.foca.iter_membership_state();
        let changes = self.table.follow(&self.identity, members, &mut metadata, &mut self.stats, now);
        let missing =
            changes.any && self.table.rows().any(|row| !row.is_down() && metadata.get(row.run()).is_none());
        drop(metadata);
        output.members_changed |= changes.any;
        output.events.extend(changes.events);
        if missing {
            self.ask_in(self.settings.gossip_interval.saturating_mul(2), now, output);
        }
        let nodes = self.foca.num_members() + 1;
        if nodes != self.nodes {
            self.nodes = nodes;
            // Only mutable settings change, so this cannot fail.
            let _ = self.foca.set_config(self.settings.of_foca(nodes, PACKET_SIZE));
        }
    }

    /// Rejoins under a new identity after being wrongly declared dead.
    fn rejoin(&mut self, now: Instant, output: &mut Output) {
        // The 32-bit counter does not overflow in practice.
        let Some(next) = self.identity.again() else { return };
        self.follow(now, output);
        // This node was cut off, so its list of dead nodes is unreliable.
        self.table.doubt(&self.metadata.lock());
        self.stats.returns += 1;
        self.health.worse();
        output.events.push(Event::Returned);
        self.begin_again(next, now, output);
    }

    /// Restarts foca under a new identity, keeping all members that are not doubtful.
    fn begin_again(&mut self, next: Identity, now: Instant, output: &mut Output) {
        let own_key = self.member_key();
        let known: Vec<_> = self
            .foca
            .iter_membership_state()
            .filter(|member| {
                let member_key = member.id().member_key();
                member_key != own_key && self.table.get(&member_key).is_some_and(|row| !row.doubtful)
            })
            .cloned()
            .collect();
        self.foca = swim(&next, &self.settings, self.nodes, &mut self.rng, &self.metadata);
        self.life += 1;
        (self.incarnation, self.probing) = (0, false);
        if self.identity.generation != next.generation {
            self.me.generation = next.generation;
            self.me.counter = 0;
            self.metadata.lock().set_me(self.me.clone());
        }
        self.identity = next;
        let mut run = Collector::default();
        // No broadcast is needed. This fails only if a member cannot be serialised.
        let _ = self.foca.apply_many(known.into_iter(), false, &mut run);
        self.settle(run, now, output);
        self.broadcast_metadata();
        self.gossip(now, output);
    }

    fn update_metadata(&mut self) {
        self.me.counter += 1;
        self.metadata.lock().set_me(self.me.clone());
        self.broadcast_metadata();
    }

    fn broadcast_metadata(&mut self) {
        // The length was checked at start, and only numeric fields have changed since.
        if let Ok(bytes) = self.me.encode() {
            let _ = self.foca.add_broadcast(&bytes);
        }
    }

    /// Sends the pending updates immediately.
    fn gossip(&mut self, now: Instant, output: &mut Output) {
        let usual = self.settings.of_foca(self.nodes, PACKET_SIZE);
        let mut wide = usual.clone();
        // Foca also uses this setting as the gossip fan-out.
        wide.num_indirect_probes = NonZeroUsize::new(DIRECT_FANOUT).unwrap_or(NonZeroUsize::MIN);
        let mut run = Collector::default();
        // Only mutable settings change, so this cannot fail.
        let _ = self.foca.set_config(wide);
        // It fails only if a packet has no room for two identities.
        let _ = self.foca.gossip(&mut run);
        let _ = self.foca.set_config(usual);
        self.settle(run, now, output);
    }

    /// Announces the leave to the other nodes, twice.
    fn leave(&mut self, now: Instant, output: &mut Output) {
        let others = self.foca.num_members().clamp(1, MAX_LEAVE_TARGETS);
        let mut config = self.settings.of_foca(self.nodes, PACKET_SIZE);
        config.num_indirect_probes = NonZeroUsize::new(others).unwrap_or(NonZeroUsize::MIN);
        config.max_transmissions = std::num::NonZeroU8::MAX;
        let _ = self.foca.set_config(config);
        self.me.left = true;
        self.me.phase = Phase::Draining;
        self.update_metadata();
        self.left = true;
        let mut run = Collector::default();
        let _ = self.foca.leave_cluster(&mut run);
        let _ = self.foca.gossip(&mut run);
        self.settle(run, now, output);
        output.timers.clear();
        output.members_changed = true;
    }
}

fn swim(
    identity: &Identity,
    settings: &GossipSettings,
    nodes: usize,
    rng: &mut SmallRng,
    metadata: &SharedMetadata,
) -> Swim {
    Foca::with_custom_broadcast(
        identity.clone(),
        settings.of_foca(nodes, PACKET_SIZE),
        SmallRng::seed_from_u64(rng.random()),
        PostcardCodec,
        metadata.clone(),
    )
}
