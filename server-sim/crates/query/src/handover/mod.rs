//! Withdraws the results of a replaced query that its successor lacks. Decision 0109 has the reasons.
//!
//! The successor's journal begins with a deletion for each old result. The successor holds its own results until they
//! are complete. It then writes the deletions that match none of them, and after those its results.
//!
//! | Key after [`KeyKind::Handover`] | Value |
//! | --- | --- |
//! | `i` | The [`Identity`] of a result |
//! | `d`, and a number of 8 bytes | A [page] of deletions |
//! | `h`, and a number of 8 bytes | A page of held results |
//! | `r` | Empty. The entry exists once the held results are complete. |

mod identity;
mod listing;
mod page;

pub use listing::OldResults;

use crate::engine::{Output, SqlError};
use crate::journal::Change;
use crate::state_table::{HANDOVER_GUARD, KeyKind, StateTable};
use bytes::Bytes;
use identity::Identity;
use prost::Message as _;
use std::collections::VecDeque;

const IDENTITY: &[u8] = b"i";
const DELETIONS: u8 = b'd';
const HELD: u8 = b'h';
const RELEASING: &[u8] = b"r";

fn page_key(kind: u8, number: usize) -> Bytes {
    KeyKind::Handover.key(&[&[kind][..], &(number as u64).to_be_bytes()].concat())
}

/// A handover in progress.
#[derive(Debug)]
pub(crate) struct Handover {
    identity: Identity,
    /// The key and the content of each page that is not released yet.
    deletions: VecDeque<(Bytes, Bytes)>,
    held: VecDeque<(Bytes, Bytes)>,
    pub is_releasing: bool,
    /// The sorted hashes of the held results. They are computed for the first deletions.
    hashes: Vec<u128>,
}

impl Handover {
    /// Returns `None` if no handover is in progress.
    pub fn restore(table: &StateTable) -> Result<Option<Handover>, SqlError> {
        let Some(identity) = table.get(&KeyKind::Handover.key(IDENTITY)) else { return Ok(None) };
        let pages = |kind| {
            let entries = table.about(KeyKind::Handover).filter(|(key, _)| key.get(1) == Some(&kind));
            entries.map(|(key, page)| (key.clone(), page.clone())).collect()
        };
        Ok(Some(Handover {
            identity: Identity::decode(&identity[..]).map_err(page::damaged)?,
            deletions: pages(DELETIONS),
            held: pages(HELD),
            is_releasing: table.get(&KeyKind::Handover.key(RELEASING)).is_some(),
            hashes: Vec::new(),
        }))
    }

    pub fn held_bytes(&self) -> usize {
        let pages = self.deletions.iter().chain(&self.held).map(|(_, page)| page.len());
        pages.sum::<usize>() + size_of_val(&self.hashes[..])
    }

    /// Whether all pages are released.
    pub fn is_over(&self) -> bool {
        self.deletions.is_empty() && self.held.is_empty()
    }

    /// Holds the results of a step, and returns the journal changes. It blocks.
    pub fn hold(&mut self, results: Vec<Output>, are_complete: bool) -> Result<Vec<Change>, SqlError> {
        let mut changes = Vec::new();
        for page in page::pack(results)? {
            let key = page_key(HELD, self.held.len());
            changes.push(Change { key: key.clone(), value: Some(page.clone()) });
            self.held.push_back((key, page));
        }
        if are_complete {
            self.is_releasing = true;
            changes.push(Change { key: KeyKind::Handover.key(RELEASING), value: Some(Bytes::new()) });
        }
        Ok(changes)
    }

    /// Returns the results of the next page, and the journal changes. It blocks.
    pub fn release(&mut self) -> Result<(Vec<Output>, Vec<Change>), SqlError> {
        let mut results = Vec::new();
        let mut removed = Vec::new();
        if let Some((key, page)) = self.deletions.pop_front() {
            self.hash_held()?;
            results = page::unpack(&page)?;
            results.retain(|deletion| self.hashes.binary_search(&self.identity.hash(deletion)).is_err());
            removed.push(key);
        } else if let Some((key, page)) = self.held.pop_front() {
            (results, self.hashes) = (page::unpack(&page)?, Vec::new());
            removed.push(key);
        }
        if self.is_over() {
            removed.extend([IDENTITY, RELEASING].map(|key| KeyKind::Handover.key(key)));
            removed.push(KeyKind::Results.shard(HANDOVER_GUARD.0));
        }
        Ok((results, removed.into_iter().map(|key| Change { key, value: None }).collect()))
    }

    fn hash_held(&mut self) -> Result<(), SqlError> {
        if self.hashes.is_empty() {
            for (_, page) in &self.held {
                self.hashes.extend(page::unpack(page)?.iter().map(|result| self.identity.hash(result)));
            }
            self.hashes.sort_unstable();
        }
        Ok(())
    }
}
