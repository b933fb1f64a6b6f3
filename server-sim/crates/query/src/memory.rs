//! Decides whether the state of a query or statement may grow. Decision 0006 has the reasons.
//!
//! Estimates of state are too low, so the decision uses the measured usage of the process. Estimates only say when to
//! measure, and how much to keep free for hash tables that double.

use crate::engine::SqlError;
use crate::engine::cause::Cause;
use crate::eviction::{Evictable, evict_largest};
use crate::state_limit::StateLimit;
use hstream_records::MemoryPool;
use hstream_store::memory::{self, LASTING, MemoryLimit};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A change of less than this is neither counted nor checked.
const UNIT_BYTES: usize = 256 << 10;
/// Maximum wait for memory that is being freed, or that a burst of requests holds.
const SHORT_WAIT: Duration = Duration::from_secs(2);
/// Maximum wait of a continuous query for statements to end.
const LONG_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Reads of views share a measurement for this long.
const SAMPLE_LIFETIME: Duration = Duration::from_millis(100);

/// A table never doubles. This fraction of its size stays free for the rows that snapshots keep after a change.
const TABLE_GROWTH_SHARE: usize = 8;
/// A smaller allocation is not checked in advance, because the reserve covers it.
const MIN_CHECKED_BYTES: usize = 1 << 20;
/// The lowest supported memory limit.
const MIN_LIMIT_BYTES: usize = 128 << 20;

/// The estimated state of all holders, and of the reads, the writes and the tables among them.
static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);
static STATEMENT_BYTES: AtomicUsize = AtomicUsize::new(0);
static WRITE_BYTES: AtomicUsize = AtomicUsize::new(0);
static TABLE_BYTES: AtomicUsize = AtomicUsize::new(0);
/// The size of the tables and queries of this node once all are restored.
static EXPECTED_BYTES: AtomicUsize = AtomicUsize::new(0);
static RELEASED_BYTES: AtomicU64 = AtomicU64::new(0);
static REFUSALS: AtomicU64 = AtomicU64::new(0);

/// The memory for the input and the results of steps, and for replaying journals.
pub(crate) static STEP_POOL: LazyLock<Arc<MemoryPool>> =
    LazyLock::new(|| MemoryPool::new(memory::limit().bytes / 8));
/// The same for queries without a journal. They keep memory until their clients read, which must not delay views.
pub(crate) static TRANSIENT_POOL: LazyLock<Arc<MemoryPool>> =
    LazyLock::new(|| MemoryPool::new(memory::limit().bytes / 16));

/// The kinds of state, in the order in which they are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Holder {
    /// A `SELECT` that ends.
    Statement,
    /// A statement that changes rows. It can wait for a table, so no other holder waits for it.
    Write,
    /// A continuous query or a view.
    Query,
    /// A table. It evicts queries before it is refused.
    Table,
    /// State that is read from a journal. It gets more room, so that a query that ran can run again.
    Recovery,
    /// The same for a table.
    TableRecovery,
}

impl Holder {
    fn is_table(self) -> bool {
        matches!(self, Holder::Table | Holder::TableRecovery)
    }
}

/// The memory of the process at one instant.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct MemoryUsage {
    /// The limit.
    pub limit: MemoryLimit,
    /// The measured usage, plus the room that is kept for the growth of state.
    pub used_bytes: usize,
    /// The estimated state that has been freed since the process started.
    pub released_bytes: u64,
    /// The number of times that a query or statement has failed for lack of memory.
    pub refusals: u64,
}

impl MemoryUsage {
    /// Measures the process, which also updates the memory that ack windows and idempotency keys may use.
    pub fn now() -> MemoryUsage {
        let limit = memory::limit();
        let held = HELD_BYTES.load(Ordering::Relaxed);
        let measured = memory::used_bytes(limit.counts_mappings).unwrap_or(held + held / 2);
        let used_bytes = measured + reserved_bytes(limit);
        let states = held
            .saturating_sub(STATEMENT_BYTES.load(Ordering::Relaxed) + WRITE_BYTES.load(Ordering::Relaxed));
        let awaited = EXPECTED_BYTES.load(Ordering::Relaxed).saturating_sub(states);
        // Between the ceilings of running and of recovering states. Like placement, it doubles an estimate.
        let lasting_ceiling = limit.bytes.saturating_sub(reserve(limit.bytes) / 8 * 7);
        LASTING.adjust(used_bytes + 2 * awaited, lasting_ceiling, states + awaited);
        MemoryUsage {
            limit,
            used_bytes,
            released_bytes: RELEASED_BYTES.load(Ordering::Relaxed),
            refusals: REFUSALS.load(Ordering::Relaxed),
        }
    }

    /// Sets the size of all states that should run on this node. Ack windows and idempotency keys leave room for those
    /// that are not restored yet.
    pub fn expect_states(bytes: usize) {
        if EXPECTED_BYTES.swap(bytes, Ordering::Relaxed) != bytes {
            MemoryUsage::now();
        }
    }

    /// Returns whether large statements are refused, or are about to be.
    pub fn is_under_pressure(&self) -> bool {
        self.used_bytes > ceiling(self.limit.bytes, Holder::Statement, usize::MAX) / 10 * 9
    }

    /// Returns the memory that is left for large queries and tables.
    pub fn free_bytes(&self) -> usize {
        self.room(Holder::Query, usize::MAX)
    }

    /// Returns the memory with which a stopped query or table of this size could start again.
    pub fn room_to_resume(&self, is_table: bool, bytes: usize) -> usize {
        match is_table {
            true => self.room(Holder::TableRecovery, bytes),
            // Beyond that, a table would evict it again.
            false if Evictable::is_large(bytes) => self.free_bytes(),
            false => self.room(Holder::Query, bytes),
        }
    }

    /// Returns the memory beyond [`MemoryUsage::free_bytes`] that restoring a table may use on any node.
    pub fn table_recovery_bytes() -> usize {
        let of = |holder| ceiling(MIN_LIMIT_BYTES, holder, usize::MAX);
        of(Holder::TableRecovery) - of(Holder::Query)
    }

    /// Returns whether a state of this size may be restored for a read.
    pub fn can_restore(&self, is_table: bool, bytes: usize) -> bool {
        let holder = if is_table { Holder::TableRecovery } else { Holder::Recovery };
        self.cost(is_table, bytes) <= self.room(holder, bytes)
    }

    /// Returns the least usage that a state of this size adds.
    pub fn cost(&self, is_table: bool, bytes: usize) -> usize {
        bytes + if is_table { growth_bytes(self.limit, 0, bytes) } else { growth_bytes(self.limit, bytes, 0) }
    }

    /// Returns the memory that is left for a state of this size.
    pub(crate) fn room(&self, holder: Holder, bytes: usize) -> usize {
        // Stored schedules and keys are loaded even beyond their allowance, as after a failover.
        let excused = match holder {
            Holder::TableRecovery => LASTING.bytes().min(reserve(self.limit.bytes) / 4),
            _ => 0,
        };
        (ceiling(self.limit.bytes, holder, bytes) + excused).saturating_sub(self.used_bytes)
    }

    /// Returns the memory that is left for short-lived buffers.
    fn spare_bytes(&self) -> usize {
        let unused = ceiling(self.limit.bytes, Holder::Query, 0).saturating_sub(self.used_bytes);
        unused.min(mappable_bytes(self.limit))
    }
}

/// Returns the room that is kept for the growth of states with these sizes.
fn growth_bytes(limit: MemoryLimit, queries: usize, tables: usize) -> usize {
    // An rlimit counts a doubled hash table at once. Otherwise only rehashing needs both copies, of one query.
    tables / TABLE_GROWTH_SHARE
        + if limit.counts_mappings { queries } else { (queries / 2).min(StateLimit::stored_bytes()) }
}

fn reserved_bytes(limit: MemoryLimit) -> usize {
    let tables = TABLE_BYTES.load(Ordering::Relaxed);
    growth_bytes(limit, HELD_BYTES.load(Ordering::Relaxed).saturating_sub(tables), tables)
}

/// Returns whether reads hold memory, which they will free soon.
pub(crate) fn has_large_statements() -> bool {
    STATEMENT_BYTES.load(Ordering::Relaxed) > 0
}

fn refuse(holder: Holder, bytes: usize) -> SqlError {
    REFUSALS.fetch_add(1, Ordering::Relaxed);
    // Only the caller knows whether a query can be resumed.
    let (subject, retry) = match holder {
        Holder::Statement | Holder::Write => ("this SELECT", ", and try again"),
        Holder::Query | Holder::Table => ("the query", ""),
        Holder::Recovery | Holder::TableRecovery => ("restoring the state", ""),
    };
    let text = format!(
        "{subject} needs more memory than the node has left: it has reached {} MiB, and the node's memory \
         limit is {}. Raise the limit or drop other queries{retry}",
        bytes.div_ceil(1 << 20),
        memory::limit(),
    );
    Cause::Memory.error(text)
}

/// Returns the size of the largest new allocation that an rlimit allows, less a part of the reserve.
///
/// An rlimit also counts the gaps in the heap. They are not resident, but only small allocations are sure to fit into
/// them.
fn mappable_bytes(limit: MemoryLimit) -> usize {
    let mapped = || {
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmData:"))?;
        Some(line.trim_end_matches("kB").trim().parse::<usize>().ok()? << 10)
    };
    let mapped = limit.counts_mappings.then(mapped).flatten();
    mapped.map_or(usize::MAX, |mapped| ceiling(limit.bytes, Holder::Query, 0).saturating_sub(mapped))
}

fn is_small(limit: usize, bytes: usize) -> bool {
    bytes <= (limit / 32).clamp(12 << 20, 64 << 20)
}

/// Returns the usage of the process up to which a state of this size may grow.
///
/// The reserve above it is for requests, responses and the rows of running steps. Small states may use half of it, so
/// that they continue when a large one has taken all that it can.
fn ceiling(limit: usize, holder: Holder, bytes: usize) -> usize {
    let quarters = match holder {
        Holder::TableRecovery => 2,
        // Many small tables must leave room for their reads.
        Holder::Table if is_small(limit, bytes) => 3,
        _ if is_small(limit, bytes) => 2,
        Holder::Recovery => 3,
        Holder::Query | Holder::Table => 4,
        Holder::Statement | Holder::Write => 5,
    };
    limit.saturating_sub(reserve(limit) / 4 * quarters)
}

fn reserve(limit: usize) -> usize {
    ((32 << 20) + limit / 8).min(1 << 30)
}

/// The share of the node's memory that one state has. Dropping it releases the share.
#[derive(Debug)]
pub struct StateMemory {
    holder: Holder,
    bytes: usize,
}

impl StateMemory {
    /// Returns an empty share.
    pub fn new(holder: Holder) -> StateMemory {
        StateMemory { holder, bytes: 0 }
    }

    /// Turns the share of a recovered state into that of a running query.
    pub(crate) fn into_running(mut self) -> StateMemory {
        debug_assert_ne!(self.holder, Holder::Statement);
        self.holder = if self.holder.is_table() { Holder::Table } else { Holder::Query };
        self
    }

    /// Records the estimated size of the state. Returns `false` if it has grown, and the node has no room for more
    /// growth.
    pub(crate) fn fits(&mut self, bytes: usize) -> bool {
        if bytes.abs_diff(self.bytes) < UNIT_BYTES {
            return true;
        }
        let has_shrunk = bytes < self.bytes;
        self.set(bytes);
        has_shrunk || self.has_room()
    }

    /// Records the estimated size of the state. It may block, so it is for the blocking thread pool.
    ///
    /// # Errors
    /// The state has grown, and the node has no room for more growth. The caller must free the state.
    pub fn resize_blocking(&mut self, bytes: usize) -> Result<(), SqlError> {
        if self.fits(bytes) {
            return Ok(());
        }
        memory::release_free_memory();
        if self.has_room() { Ok(()) } else { Err(refuse(self.holder, bytes)) }
    }

    /// Like [`StateMemory::resize_blocking`], but first waits for others to free memory.
    ///
    /// # Errors
    /// As [`StateMemory::resize_blocking`].
    pub async fn resize(&mut self, bytes: usize) -> Result<(), SqlError> {
        if self.fits(bytes) { Ok(()) } else { self.wait_for_room().await }
    }

    /// Waits until the node has room for the recorded size to grow.
    pub(crate) async fn wait_for_room(&self) -> Result<(), SqlError> {
        wait_until(self.holder, self.bytes, || self.has_room()).await
    }

    pub(crate) fn has_room(&self) -> bool {
        let usage @ MemoryUsage { limit, .. } = MemoryUsage::now();
        usage.room(self.holder, self.bytes) > 0
            && (is_small(limit.bytes, self.bytes)
                || self.holder.is_table()
                || reserved_bytes(limit) <= mappable_bytes(limit))
    }

    fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        HELD_BYTES.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        if self.holder == Holder::Statement {
            STATEMENT_BYTES.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        } else if self.holder == Holder::Write {
            WRITE_BYTES.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        } else if self.holder.is_table() {
            TABLE_BYTES.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        }
        RELEASED_BYTES.fetch_add(before.saturating_sub(bytes) as u64, Ordering::Relaxed);
    }
}

impl Drop for StateMemory {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.set(0);
        }
    }
}

async fn wait_until(holder: Holder, bytes: usize, has_room: impl Fn() -> bool) -> Result<(), SqlError> {
    let mut began = Instant::now();
    loop {
        // It cannot panic, and the runtime cancels it only when it shuts down.
        let _ = tokio::task::spawn_blocking(memory::release_free_memory).await;
        if has_room() {
            return Ok(());
        }
        let outlasts = !matches!(holder, Holder::Statement | Holder::Write) && has_large_statements();
        if holder.is_table() && began.elapsed() >= SHORT_WAIT && evict_largest() {
            began = Instant::now();
        } else if began.elapsed() >= if outlasts { LONG_WAIT } else { SHORT_WAIT } {
            return Err(refuse(holder, bytes));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns whether `bytes` can be allocated at once. They may use the room that is kept for the growth of state.
fn can_allocate(bytes: usize) -> bool {
    if bytes < MIN_CHECKED_BYTES {
        return true;
    }
    let limit = memory::limit();
    let measured =
        memory::used_bytes(limit.counts_mappings).unwrap_or_else(|| HELD_BYTES.load(Ordering::Relaxed));
    measured + bytes <= ceiling(limit.bytes, Holder::Query, 0) && bytes <= mappable_bytes(limit)
}

/// Waits until a query or a recovery can allocate `bytes` for a short time.
///
/// # Errors
/// The node does not have that much memory left.
pub(crate) async fn wait_for_buffer(holder: Holder, bytes: usize) -> Result<(), SqlError> {
    if can_allocate(bytes) { Ok(()) } else { wait_until(holder, bytes, || can_allocate(bytes)).await }
}

/// Checks that an operator can allocate `bytes` while it restores one state entry. It may block.
///
/// # Errors
/// The node does not have that much memory left.
pub fn check_restored_bytes(bytes: usize) -> Result<(), SqlError> {
    if can_allocate(bytes) {
        return Ok(());
    }
    memory::release_free_memory();
    if can_allocate(bytes) { Ok(()) } else { Err(refuse(Holder::Recovery, bytes)) }
}

/// Keeps a state from being resident twice while it is copied piece by piece. The copies may go to another arena of the
/// allocator, which cannot reuse the freed originals.
#[derive(Debug, Default)]
pub(crate) struct CopyMeter {
    unchecked_bytes: usize,
}

impl CopyMeter {
    /// Call this before a piece is copied. It returns free pages to the system if memory is short, so it may block.
    pub(crate) fn add(&mut self, bytes: usize) {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes >= MIN_CHECKED_BYTES
            && !can_allocate(std::mem::take(&mut self.unchecked_bytes))
        {
            memory::release_free_memory();
        }
    }
}

/// Lowers the size limit of a view's snapshot to the memory that the node has left.
pub fn snapshot_limit(max_bytes: usize) -> usize {
    static SAMPLE: Mutex<Option<(std::time::Instant, usize)>> = Mutex::new(None);
    let mut sample = SAMPLE.lock();
    sample.take_if(|(taken, _)| taken.elapsed() >= SAMPLE_LIFETIME);
    let (_, spare) =
        *sample.get_or_insert_with(|| (std::time::Instant::now(), MemoryUsage::now().spare_bytes()));
    max_bytes.min((spare / 2).max(1 << 20))
}

/// Lowers a bound on the rows or values of one step to an eighth of the memory limit.
pub fn step_limit(full_bytes: usize) -> usize {
    full_bytes.min(memory::limit().bytes / 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_statements_are_refused_first_and_small_states_last() {
        let ceilings = |limit: usize| {
            let (large, small) = (100 << 20, 1 << 20);
            [
                (Holder::Statement, large),
                (Holder::Query, large),
                (Holder::Recovery, large),
                (Holder::Statement, small),
            ]
            .map(|(holder, bytes)| ceiling(limit << 20, holder, bytes) >> 20)
        };
        assert_eq!(ceilings(256), [176, 192, 208, 224]);
        assert_eq!(ceilings(768), [608, 640, 672, 704]);
        assert_eq!(ceilings(24 << 10), [23_296, 23_552, 23_808, 24_064]);
    }
}
