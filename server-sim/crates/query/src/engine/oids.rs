//! Derives the OIDs of PostgreSQL's catalog, which are not stored.

use std::collections::BTreeSet;

/// Lower OIDs are those of built-in objects.
const FIRST_OID: u32 = 16_384;
/// Each relation reserves this many OIDs: its own, that of its index and that of its constraint. The last is for
/// the rule of a view, and for defaults.
const OIDS_PER_RELATION: u32 = 4;
/// Some drivers read an OID as a signed 32-bit integer.
const SLOTS: u32 = (i32::MAX.cast_unsigned() - FIRST_OID) / OIDS_PER_RELATION;

/// Hashes with FNV-1a, which is the same on every node and in every release.
fn derived(salt: u64, name: &str) -> u32 {
    let bytes = salt.to_le_bytes().into_iter().chain(name.bytes());
    let hash = bytes.fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    FIRST_OID + hash % SLOTS * OIDS_PER_RELATION
}

/// Returns a distinct OID for each creation time and name. In a collision, the older relation keeps its OID.
///
/// The time is hashed too, so that a token cannot test for a hidden name by creating one that collides with it.
pub(super) fn of_relations(relations: &[(u64, &str)]) -> Vec<u32> {
    let mut oids = vec![0; relations.len()];
    let mut taken = BTreeSet::new();
    for ((created_ms, name), index) in BTreeSet::from_iter(relations.iter().copied().zip(0_usize..)) {
        let mut candidates = (created_ms..u64::MAX).map(|salt| derived(salt, name));
        oids[index] = candidates.find(|oid| taken.insert(*oid)).unwrap_or_default();
    }
    oids
}

pub(super) fn of_default(relation: &str, column: &str) -> u32 {
    derived(0, &format!("{relation}.{column}")) + OIDS_PER_RELATION - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_relation_never_takes_the_oid_of_an_older_one() {
        let (old, new) = ((1, "z14159"), (2, "a240428"));
        assert_eq!(of_relations(&[old]), of_relations(&[new]));
        let both = of_relations(&[new, old]);
        assert_eq!(of_relations(&[old]), [both[1]]);
        assert_ne!(both[0], both[1]);
    }
}
