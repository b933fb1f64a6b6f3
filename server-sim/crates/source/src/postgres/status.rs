//! Reports the WAL that the slot retains, and the tables that need an operator.

use super::{config::Config, continuity::REMEDY, inspection::Inspection, protection, slot::Slot};
use crate::{source::Status, state::State};

/// The slot is in danger once the spare WAL is less than one part in this many of the retained WAL.
const DANGER_RATIO: u64 = 4;

/// `has_position` tells whether the source has saved a position, and so has had a slot.
pub fn of(config: &Config, slot: Option<&Slot>, has_position: bool) -> Status {
    let name = config.slot_name();
    let slot = slot.filter(|slot| slot.is_compatible);
    let retained_bytes = slot.map(|slot| if slot.is_invalid { 0 } else { slot.retained_bytes });
    let retained = retained_bytes.unwrap_or(0);
    let mebibytes = retained >> 20;
    let is_low = |spare: i64| u64::try_from(spare).unwrap_or(0).saturating_mul(DANGER_RATIO) < retained;
    let warning = match slot {
        None => has_position.then(|| format!("the replication slot {name} no longer exists; {REMEDY}")),
        Some(Slot { is_invalid: true, .. }) => {
            Some(format!("PostgreSQL has invalidated the replication slot {name} and removed its WAL; {REMEDY}"))
        }
        Some(slot) if slot.spare_bytes.is_some_and(is_low) => Some(format!(
            "the replication slot {name} retains {mebibytes} MiB of WAL and will soon be invalidated; let the connector \
             catch up, or raise max_slot_wal_keep_size"
        )),
        Some(&Slot { idle_seconds, idle_timeout: Some(timeout), .. }) if idle_seconds >= timeout.div_ceil(2) => Some(format!(
            "the replication slot {name} has been unused for {idle_seconds} s, and will be invalidated after {timeout} s; \
             resume the connector, or raise idle_replication_slot_timeout"
        )),
        Some(_) => (retained > config.warning_bytes).then(|| {
            format!(
                "the replication slot {name} retains {mebibytes} MiB of WAL on PostgreSQL's disk; let the connector catch \
                 up, end long transactions, or delete the connector"
            )
        }),
    };
    Status { retained_bytes, warning }
}

pub fn table_warnings(found: &Inspection, state: &State) -> Vec<String> {
    let Some(publication) = &found.publication else { return Vec::new() };
    let captured = found.tables.iter().filter(|table| state.streams.contains_key(&table.stream()));
    let withdrawn = captured.filter(|table| !publication.includes(table)).map(protection::withdrawal);
    found.refusals().into_iter().chain(withdrawn).collect()
}
