//! Append-only byte logs that are stored in pages, so that a step stores little more than the bytes that it appends.
//!
//! The key of a page is the id of its log and its index, as varints. The state of a group holds a reference to its log:
//! the id, the number of pages, and the bytes after the last page.

use super::column::PageChanges;
use crate::values::struct_codec::{varint, write_varint};
use std::collections::BTreeMap;

/// The size of every page. Stored pages depend on it, so it must never change.
const PAGE_BYTES: usize = 1024;

/// Memory of a restored page, with its share of the map.
const RESTORED_PAGE_BYTES: usize = PAGE_BYTES + 64;

/// The log of one group.
#[derive(Debug, Default)]
pub(super) struct Log {
    pub(super) bytes: Vec<u8>,
    /// 0 until the first page is stored.
    id: u64,
    stored_pages: usize,
}

impl Log {
    pub(super) fn has_new_page(&self) -> bool {
        self.bytes.len() / PAGE_BYTES > self.stored_pages
    }

    pub(super) fn write_reference(&self, out: &mut Vec<u8>) {
        write_varint(out, self.id);
        write_varint(out, self.stored_pages as u64);
        out.extend_from_slice(self.bytes.get(self.stored_pages * PAGE_BYTES..).unwrap_or_default());
    }

    /// Visits the stored pages from the given index.
    pub(super) fn visit_pages(&self, first: usize, mut each: impl FnMut(&[u8], &[u8])) {
        let mut key = Vec::new();
        for (index, page) in self.bytes.chunks(PAGE_BYTES).enumerate().take(self.stored_pages).skip(first) {
            each(page_key(&mut key, self.id, index as u64), page);
        }
    }
}

fn page_key(key: &mut Vec<u8>, id: u64, index: u64) -> &[u8] {
    key.clear();
    write_varint(key, id);
    write_varint(key, index);
    key
}

/// Tracks the stored pages of one column's logs.
#[derive(Debug, Default)]
pub(super) struct PageStore {
    last_id: u64,
    /// Restored pages that no group has claimed yet, by log id and index.
    restored: BTreeMap<(u64, u64), Box<[u8]>>,
    /// The id and page count of each log that was discarded since the last [`PageStore::take_deletions`].
    discarded: Vec<(u64, usize)>,
}

impl PageStore {
    /// Reports the pages of a log that are full but not stored yet.
    pub(super) fn store(&mut self, log: &mut Log, each: &mut PageChanges<'_>) {
        if !log.has_new_page() {
            return;
        }
        if log.id == 0 {
            self.last_id += 1;
            log.id = self.last_id;
        }
        let first = std::mem::replace(&mut log.stored_pages, log.bytes.len() / PAGE_BYTES);
        log.visit_pages(first, |key, page| each(key, Some(page)));
    }

    pub(super) fn discard(&mut self, log: &Log) {
        if log.stored_pages > 0 {
            self.discarded.push((log.id, log.stored_pages));
        }
    }

    /// Reports the pages of discarded logs, and restored pages that belong to no group.
    pub(super) fn take_deletions(&mut self, each: &mut PageChanges<'_>) {
        let discarded = self.discarded.drain(..);
        let discarded = discarded.flat_map(|(id, pages)| (0..pages as u64).map(move |index| (id, index)));
        let mut key = Vec::new();
        for (id, index) in discarded.chain(std::mem::take(&mut self.restored).into_keys()) {
            each(page_key(&mut key, id, index), None);
        }
    }

    pub(super) fn restore_page(&mut self, mut key: &[u8], page: &[u8]) -> Option<()> {
        let id = varint(&mut key)?;
        let index = varint(&mut key)?;
        (key.is_empty() && page.len() == PAGE_BYTES && id < u64::MAX / 2).then(|| {
            self.last_id = self.last_id.max(id);
            self.restored.insert((id, index), page.into());
        })
    }

    /// The memory of the restored pages that no group has claimed yet.
    pub(super) fn held_bytes(&self) -> usize {
        self.restored.len() * RESTORED_PAGE_BYTES
    }

    /// Returns the size of the stored pages that a reference describes.
    pub(super) fn paged_bytes(&self, mut reference: &[u8]) -> Option<usize> {
        let _ = varint(&mut reference)?;
        let pages = varint(&mut reference)?;
        Some(usize::try_from(pages).ok()?.min(self.restored.len()) * PAGE_BYTES)
    }

    /// Assembles the log that a reference describes. Returns `None` if a page is missing.
    pub(super) fn restore_log(&mut self, mut reference: &[u8]) -> Option<Log> {
        let id = varint(&mut reference)?;
        let pages = varint(&mut reference)?;
        let stored_pages = usize::try_from(pages).ok().filter(|pages| *pages <= self.restored.len())?;
        let mut bytes = Vec::with_capacity(stored_pages * PAGE_BYTES + reference.len());
        for index in 0..pages {
            bytes.extend_from_slice(&self.restored.remove(&(id, index))?);
        }
        bytes.extend_from_slice(reference);
        Some(Log { bytes, id, stored_pages })
    }
}
