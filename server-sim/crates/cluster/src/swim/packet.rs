//! Validates packets before foca processes them.

use super::identity::{Identity, MemberKey};
use super::io::Packet;
use super::table::Table;
use foca::{Header, Incarnation, Member, Message, State};
use std::borrow::Cow;

/// The content of a valid packet.
#[derive(Debug)]
pub(super) struct PacketContent<'a> {
    /// The sender.
    pub from: Identity,
    /// Members that are not in the table yet.
    pub unknown_members: Vec<MemberKey>,
    /// The packet, with deaths of unsuspected nodes downgraded to suspicions.
    pub packet: Cow<'a, [u8]>,
    /// The number of downgraded updates.
    pub softened: u64,
}

/// The reason why a packet is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// It cannot be decoded.
    Malformed,
    /// It names impossible nodes, or would make this node send to an unknown one.
    Implausible,
    /// It is addressed to another node or another run of this one.
    Misdirected,
}

/// Parses and validates a packet the way foca will read it.
///
/// # Errors
/// The reason why foca must not receive the packet.
pub(super) fn inspect<'a>(
    bytes: &'a [u8],
    me: &Identity,
    table: &Table,
) -> Result<PacketContent<'a>, Refusal> {
    let (header, rest): (Header<Identity>, _) =
        postcard::take_from_bytes(bytes).map_err(|_| Refusal::Malformed)?;
    if !header.src.is_plausible() {
        return Err(Refusal::Implausible);
    }
    if header.src.member_key() == me.member_key() {
        return Err(Refusal::Misdirected);
    }
    let to_own_key = header.message == Message::Announce && header.dst.member_key() == me.member_key();
    if header.dst != *me && !to_own_key {
        return Err(Refusal::Misdirected);
    }
    // These messages make this node send to their target.
    if let Message::PingReq { target, .. } | Message::IndirectAck { target, .. } = &header.message
        && (target == me || table.get(&target.member_key()).is_none())
    {
        return Err(Refusal::Implausible);
    }
    let mut seen = PacketContent {
        from: header.src.clone(),
        unknown_members: Vec::new(),
        packet: Cow::Borrowed(bytes),
        softened: 0,
    };
    seen.meet(&header.src, table);
    if matches!(header.message, Message::Broadcast | Message::Announce | Message::TurnUndead) {
        return Ok(seen);
    }
    let Some((count, mut rest)) = rest.split_first_chunk::<2>() else {
        return if rest.is_empty() { Ok(seen) } else { Err(Refusal::Malformed) };
    };
    for _ in 0..u16::from_be_bytes(*count) {
        let (member, after): (Member<Identity>, _) =
            postcard::take_from_bytes(rest).map_err(|_| Refusal::Malformed)?;
        if !member.id().is_plausible() {
            return Err(Refusal::Implausible);
        }
        seen.meet(member.id(), table);
        if table.is_surprised_by(&member) && *member.id() != header.src {
            // A member ends with its state, which is one byte.
            let state = (bytes.len() - after.len()).checked_sub(1);
            if let Some(state) = state.and_then(|state| seen.packet.to_mut().get_mut(state)) {
                *state = SUSPECT;
                seen.softened += 1;
            }
        }
        rest = after;
    }
    Ok(seen)
}

/// Builds a packet that tells a suspect about the suspicion.
pub(super) fn accuse(
    from: &Identity,
    incarnation: Incarnation,
    suspect: &Member<Identity>,
) -> Option<Packet> {
    let header = Header {
        src: from.clone(),
        src_incarnation: incarnation,
        dst: suspect.id().clone(),
        message: Message::Gossip,
    };
    let mut bytes = postcard::to_stdvec(&header).ok()?;
    bytes.extend(1_u16.to_be_bytes());
    bytes.extend(postcard::to_stdvec(suspect).ok()?);
    Some(Packet { to: suspect.id().peer(), bytes: bytes.into() })
}

/// The wire encoding of [`State::Suspect`].
const SUSPECT: u8 = State::Suspect as u8;

impl PacketContent<'_> {
    fn meet(&mut self, identity: &Identity, table: &Table) {
        let member_key = identity.member_key();
        if table.get(&member_key).is_none() && !self.unknown_members.contains(&member_key) {
            self.unknown_members.push(member_key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_written_as_expected() {
        for state in [State::Alive, State::Suspect, State::Down] {
            assert_eq!(
                postcard::to_stdvec(&Member::new(7_u8, 300, state)).unwrap().last(),
                Some(&(state as u8))
            );
        }
        assert_eq!(SUSPECT, 1);
    }
}
