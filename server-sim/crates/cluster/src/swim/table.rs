//! The member table, which is compared with foca's state after each input to derive events.

use super::identity::{Identity, MemberKey};
use super::io::Event;
use super::node_metadata::{MetadataTable, Run};
use super::peer::Peer;
use super::stats::SwimStats;
use crate::listener::Advertised;
use crate::{Member, MemberState, NodeId, Phase};
use foca::State;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Instant;

/// One run of another node.
#[derive(Debug)]
pub(super) struct Row {
    pub identity: Identity,
    pub state: State,
    /// When it entered this state.
    pub since: Instant,
    /// True for a dead node that foca forgot when this node rejoined. The state dates from the partition and is
    /// unreliable, but the node is listed as dead until an update arrives.
    pub doubtful: bool,
    /// When it was last told that it is a suspect.
    pub accused: Option<Instant>,
}

impl Row {
    pub fn peer(&self) -> Peer {
        self.identity.peer()
    }

    pub fn run(&self) -> Run {
        (self.identity.id, self.identity.generation)
    }

    pub fn is_down(&self) -> bool {
        self.state == State::Down
    }

    pub fn has_left(&self, metadata: &MetadataTable) -> bool {
        self.is_down() && metadata.get(self.run()).is_some_and(|description| description.left)
    }

    pub fn member_state(&self, metadata: &MetadataTable) -> MemberState {
        match self.state {
            State::Alive => MemberState::Alive,
            State::Suspect => MemberState::Suspect,
            State::Down if self.has_left(metadata) => MemberState::Left,
            State::Down => MemberState::Down,
        }
    }

    /// Ranks the runs of a node: live runs first, then the latest.
    pub fn rank(&self) -> (bool, (u64, u32)) {
        (!self.is_down(), self.identity.age())
    }

    pub fn member(&self, metadata: &MetadataTable) -> Member {
        let identity = &self.identity;
        let description = metadata.get(self.run());
        Member {
            id: identity.id,
            generation: identity.generation,
            internal: identity.internal,
            state: self.member_state(metadata),
            phase: description.map_or(Phase::Starting, |description| description.phase),
            advertised: description.map_or_else(
                || Advertised { main: identity.client(), extra: Vec::new() },
                |description| description.advertised.clone(),
            ),
            version: description.map_or_else(String::new, |description| description.version.clone()),
            commit: description.map_or_else(String::new, |description| description.commit.clone()),
        }
    }
}

/// The changes that an input caused.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// Whether any row changed.
    pub any: bool,
    pub events: Vec<Event>,
}

/// All other nodes that are known, dead ones included.
#[derive(Debug, Default)]
pub(super) struct Table {
    rows: BTreeMap<MemberKey, Row>,
}

impl Table {
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn get(&self, member_key: &MemberKey) -> Option<&Row> {
        self.rows.get(member_key)
    }

    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.rows.values()
    }

    /// Returns the row with exactly this identity.
    pub fn row_of(&mut self, identity: &Identity) -> Option<&mut Row> {
        self.rows.get_mut(&identity.member_key()).filter(|row| row.identity == *identity)
    }

    /// The runs of one node, by their addresses.
    pub fn of_node(&self, id: NodeId) -> impl Iterator<Item = &Row> {
        let first = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
        self.rows.range((id, first)..).take_while(move |((other, _), _)| *other == id).map(|(_, row)| row)
    }

    pub fn remove(&mut self, member_key: &MemberKey) -> Option<Row> {
        self.rows.remove(member_key)
    }

    /// Returns the dead nodes, longest dead first.
    pub fn oldest_down(&self) -> Vec<Identity> {
        let mut down: Vec<&Row> = self.rows().filter(|row| row.is_down()).collect();
        down.sort_by_key(|row| row.since);
        down.into_iter().map(|row| row.identity.clone()).collect()
    }

    /// Whether the update reports the death of a node that is not a suspect here.
    ///
    /// A suspicion reaches all nodes long before the death is declared. An unexpected death therefore comes from a node
    /// that missed the refutation or was partitioned. It is treated as a refutable suspicion, so that one node's
    /// mistake does not spread.
    pub fn is_surprised_by(&self, member: &foca::Member<Identity>) -> bool {
        let unsuspected = |row: &Row| row.state == State::Alive && row.identity == *member.id();
        member.state() == State::Down && self.get(&member.id().member_key()).is_some_and(unsuspected)
    }

    /// Whether the node of a dead run is alive at another address.
    pub fn lives_elsewhere(&self, row: &Row, me: &Identity) -> bool {
        let id = row.identity.id;
        id == me.id || self.of_node(id).any(|other| !other.is_down())
    }

    /// Marks all dead nodes as doubtful, except those that left.
    pub fn doubt(&mut self, metadata: &MetadataTable) {
        for row in self.rows.values_mut() {
            row.doubtful = row.is_down() && !row.has_left(metadata);
        }
    }

    /// Updates the table from foca's members and returns the changes.
    pub fn follow<'a>(
        &mut self,
        me: &Identity,
        members: impl Iterator<Item = &'a foca::Member<Identity>>,
        metadata: &mut MetadataTable,
        stats: &mut SwimStats,
        now: Instant,
    ) -> Changes {
        let mut any = false;
        let mut events = Vec::new();
        let own_key = me.member_key();
        for member in members {
            let (identity, state) = (member.id(), member.state());
            let member_key = identity.member_key();
            if member_key == own_key {
                continue;
            }
            let Some(row) = self.rows.get_mut(&member_key) else {
                let row =
                    Row { identity: identity.clone(), state, since: now, doubtful: false, accused: None };
                metadata.expect(row.run());
                if state != State::Down {
                    events.push(Event::Up(row.peer()));
                }
                if state == State::Suspect {
                    stats.suspicions += 1;
                    events.push(Event::Suspect(row.peer()));
                }
                self.rows.insert(member_key, row);
                any = true;
                continue;
            };
            if row.doubtful && identity.age() < row.identity.age() {
                // Foca has forgotten the later run, and a peer still gossips about this older one.
                continue;
            }
            row.doubtful = false;
            if row.state == state && row.identity.age() == identity.age() {
                continue;
            }
            any = true;
            let before = std::mem::replace(&mut row.state, state);
            row.since = now;
            row.accused = None;
            let same_run = row.identity.generation == identity.generation;
            if row.identity != *identity {
                row.identity = identity.clone();
                metadata.expect(row.run());
            }
            let peer = row.peer();
            if before == State::Down && state != State::Down && same_run {
                stats.false_downs += 1;
                events.push(Event::WronglyDown(peer));
            }
            if state != State::Down && (before == State::Down || !same_run) {
                events.push(Event::Up(peer));
            }
            match state {
                State::Alive if before == State::Suspect && same_run => {
                    stats.refutations += 1;
                    events.push(Event::Refuted(peer));
                }
                State::Alive => {}
                State::Suspect if before == State::Suspect => {}
                State::Suspect => {
                    stats.suspicions += 1;
                    events.push(Event::Suspect(peer));
                }
                State::Down if before == State::Down => {}
                State::Down if row.has_left(metadata) => {
                    stats.lefts += 1;
                    events.push(Event::Left(peer));
                }
                State::Down => {
                    stats.downs += 1;
                    events.push(Event::Down(peer));
                }
            }
        }
        let ups: Vec<Peer> = events
            .iter()
            .filter_map(|event| match event {
                Event::Up(peer) => Some(*peer),
                _ => None,
            })
            .collect();
        for up in ups {
            events.extend(self.duplicates(me, up));
        }
        Changes { any, events }
    }

    /// Returns a duplicate event for each other live node with the id of `up`.
    fn duplicates(&self, me: &Identity, up: Peer) -> Vec<Event> {
        let others = self.rows().filter(|row| row.state == State::Alive).map(Row::peer);
        let duplicates =
            others.chain([me.peer()]).filter(|other| other.id == up.id && other.internal != up.internal);
        duplicates.map(|other| Event::Duplicate { older: other.min(up), newer: other.max(up) }).collect()
    }
}
