//! Compares the tree and its earlier versions with `BTreeMap`.

use super::*;
use hstream_query::part_of;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::BTreeMap;

/// Some keys differ only after their first 8 bytes, and some are larger than a leaf.
fn any_key(random: &mut StdRng) -> Vec<u8> {
    let mut key = vec![0; [0, 0, 7, 300][random.random_range(0..4)]];
    key.extend((0..random.random_range(0..5)).map(|_| [0, 1, 2, 255][random.random_range(0..4)]));
    key
}

#[test]
fn every_version_keeps_its_entries() {
    for seed in hstream_testkit::sample::every(25, 0..50) {
        let random = &mut StdRng::seed_from_u64(seed);
        let (mut tree, mut model, mut versions) = (RowTree::default(), BTreeMap::new(), Vec::new());
        for step in 0..4000 {
            let (key, value) = (any_key(random), vec![step as u8 % 2; random.random_range(0..6) * 10]);
            if random.random_bool(if step < 2000 { 0.8 } else { 0.2 }) {
                let has_changed = tree.insert(&key, part_of(&key), &value);
                assert_eq!(has_changed, model.insert(key, value.clone()) != Some(value));
            } else {
                assert_eq!(tree.get(&key).map(|(_, value)| value), model.get(&key).map(Vec::as_slice));
                assert_eq!(tree.remove(&key), model.remove(&key).is_some());
            }
            versions.extend((step % 200 == 0).then(|| (tree.clone(), model.clone())));
        }
        model.keys().for_each(|key| assert!(tree.remove(key)));
        for (tree, model) in versions {
            let all = || model.iter().map(|(key, value)| (&key[..], &value[..]));
            assert!(tree.range(&KeyRange::ALL).eq(all()) && tree.len() == model.len());
            assert!(tree.part(7).eq(all().filter(|(key, _)| part_of(key) == 7)));
            let (start, end) = (any_key(random), any_key(random));
            assert!(
                tree.range(&KeyRange::prefix(&start)).eq(all().filter(|(key, _)| key.starts_with(&start)))
            );
            let range = KeyRange { end: Some(end.clone()), ..KeyRange::after(&start) };
            assert!(
                tree.range(&range).rev().eq(all().rev().filter(|(key, _)| **key > *start && **key < *end))
            );
        }
        assert!(matches!(tree.root, Node::Leaf(_)));
        assert_eq!((tree.held_bytes(), tree.pinned_bytes()), (0, 0));
    }
}

#[test]
fn a_clone_pins_only_the_leaves_that_change() {
    let mut tree = RowTree::default();
    (0..1000_u32).for_each(|key| _ = tree.insert(&key.to_be_bytes(), 0, b"old"));
    let snapshot = tree.clone();
    assert_eq!(snapshot.pinned_bytes(), 0);
    tree.insert(&[0; 4], 0, b"new");
    assert!((1..=leaf::MAX_LEAF_BYTES).contains(&snapshot.pinned_bytes()));
    (0..1000_u32).for_each(|key| _ = tree.remove(&key.to_be_bytes()));
    assert_eq!(snapshot.pinned_bytes(), snapshot.held_bytes());
}
