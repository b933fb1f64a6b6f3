//! Decides whether the server's log continues the saved position.

use super::{
    progress::Progress,
    publication::Publication,
    slot::{Slot, cell},
    wire::Connection,
};
use crate::source;
use hstream_airbyte::failure::Result;
use pg_walstream::Lsn;

/// Completes a message about a lost position.
pub const REMEDY: &str =
    "to read the tables again, set \"on_lost_position\" to snapshot or reset all streams of the connector";

/// The identity of a server's log.
#[derive(Debug)]
pub struct History {
    pub system: String,
    pub timeline: u32,
    /// The end of the durable log.
    pub end: Lsn,
    /// A line for each earlier timeline, with the position at which the server left it.
    earlier_timelines: String,
}

impl History {
    pub fn of(connection: &mut Connection, saved: Option<&Progress>) -> Result<History> {
        const DOING: &str = "identify the server";
        let rows = connection.query("IDENTIFY_SYSTEM", DOING)?;
        let system = cell(&rows, 0, DOING)?;
        let timeline = cell(&rows, 1, DOING)?;
        let end = cell(&rows, 2, DOING)?;
        let mut history = History { system, timeline, end, earlier_timelines: String::new() };
        if saved.is_some_and(|saved| {
            saved.position.system == history.system && saved.position.timeline < timeline
        }) {
            history.earlier_timelines =
                cell(&connection.query(&format!("TIMELINE_HISTORY {timeline}"), DOING)?, 1, DOING)?;
        }
        Ok(history)
    }

    /// Names the history in which a change always has the same position and ordinal.
    pub fn id(&self, publication: &Publication) -> String {
        format!("{}/{}/{}", self.system, self.timeline, publication.oid)
    }

    /// Returns the timeline and the position of the newest change in the streams, which can be after the saved state.
    fn written(&self) -> Option<(u32, Lsn)> {
        let (position, id) = source::written_position()?;
        let (timeline, _) = id.strip_prefix(&self.system)?.strip_prefix('/')?.split_once('/')?;
        Some((timeline.parse().ok()?, Lsn(position)))
    }

    /// Returns how far this server has the log of a timeline.
    fn end_of(&self, timeline: u32) -> Option<Lsn> {
        if timeline == self.timeline {
            return Some(self.end);
        }
        self.earlier_timelines.lines().find_map(|line| {
            let mut words = line.split_whitespace();
            (words.next()?.parse() == Ok(timeline)).then(|| words.next()?.parse().ok())?
        })
    }

    /// Returns why changes after the saved position are missing, or why emitted changes no longer exist.
    pub fn gap(
        &self,
        saved: &Progress,
        name: &str,
        slot: Option<&Slot>,
        publication: Option<&Publication>,
    ) -> Option<String> {
        let position = &saved.position;
        if position.system != self.system {
            return Some(format!(
                "this is another database cluster ({}, not {})",
                self.system, position.system
            ));
        }
        let snapshots = saved.tables.values().filter_map(|table| table.follows_from());
        let written = self.written().filter(|(timeline, _)| *timeline == position.timeline);
        let newest = snapshots.chain(written.map(|(_, lsn)| lsn)).fold(position.lsn.0, Lsn::max);
        if self.end_of(position.timeline).is_none_or(|end| end < newest) {
            return Some(format!(
                "the server's log, on timeline {}, does not include the saved position {newest} of timeline {}, as after \
                 a failover or a restore",
                self.timeline, position.timeline
            ));
        }
        slot_gap(saved, name, slot).or_else(|| {
            let is_same = publication.is_some_and(|publication| publication.oid == position.publication_oid);
            (!is_same).then(|| format!("the publication {} was dropped or replaced", position.publication))
        })
    }
}

/// Returns why the slot cannot deliver the changes after the saved position.
fn slot_gap(saved: &Progress, name: &str, slot: Option<&Slot>) -> Option<String> {
    let lsn = saved.position.lsn.0;
    match slot {
        None => Some(format!("the replication slot {name} no longer exists")),
        Some(Slot { is_compatible: false, .. }) => {
            Some(format!("the replication slot {name} belongs to another database"))
        }
        Some(Slot { is_invalid: true, .. }) => {
            Some(format!("PostgreSQL has invalidated the replication slot {name} and removed its WAL"))
        }
        Some(slot) => (Lsn(slot.confirmed) > lsn).then(|| {
            format!(
                "the replication slot {name} is at {}, after the saved position {lsn}",
                Lsn(slot.confirmed)
            )
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_timelines_end_at_their_switch() {
        let earlier_timelines =
            "1\t0/3000158\tno recovery target specified\n\n3\t1/A0\tbefore 2026\n".to_owned();
        let history = History { system: "1".into(), timeline: 4, end: Lsn(2 << 32), earlier_timelines };
        let ends = [1, 2, 3, 4, 5].map(|timeline| history.end_of(timeline).map(|end| end.0));
        assert_eq!(ends, [Some(0x3000158), None, Some(0x1_0000_00A0), Some(2 << 32), None]);
    }
}
