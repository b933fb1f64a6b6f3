//! The memory that the scans of a node share.

use crate::error::{Class, Result, ServerError};
use crate::limits::{Budget, Charge, Limits};
use hstream_query::{Holder, StateMemory};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The budget of all scans, as a multiple of [`Limits::response_memory`]. One scan may take half of it.
const BUDGET_FACTOR: usize = 16;
/// Scans reserve the budget in units of this fraction, which also limits their number.
const UNITS: usize = 256;
/// Maximum wait for memory. Scans that wait for each other's memory continue when the first of them fails.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The memory budget for scans.
#[derive(Debug, Clone)]
pub struct ScanBudget {
    pub budget: Arc<Budget>,
    total: usize,
}

impl ScanBudget {
    pub fn new(limits: &Limits) -> ScanBudget {
        let total = limits.response_memory.saturating_mul(BUDGET_FACTOR).min(u32::MAX as usize);
        ScanBudget { budget: Budget::new(total, limits.stall), total }
    }

    /// Returns the memory limit of one query.
    pub fn max_query_bytes(&self) -> usize {
        self.total / 2
    }

    /// Returns an empty reservation.
    pub fn reservation(&self) -> Reservation {
        Reservation { shared: self.clone(), units: Vec::new(), buffers: StateMemory::new(Holder::Statement) }
    }
}

/// The share of the budget that one scan holds. Dropping it releases the memory.
#[derive(Debug)]
pub struct Reservation {
    shared: ScanBudget,
    units: Vec<Charge>,
    buffers: StateMemory,
}

impl Reservation {
    /// Grows or shrinks the reservation to cover buffers of `bytes`.
    ///
    /// # Errors
    /// [`Class::ResourceExhausted`] if other scans and queries do not release enough memory in time.
    pub async fn resize(&mut self, bytes: usize) -> Result<()> {
        self.resize_with_state(bytes, 0).await
    }

    /// Like [`Reservation::resize`], and also covers the state of the query. The query has checked that against the
    /// node's limit.
    pub async fn resize_with_state(&mut self, buffer_bytes: usize, state_bytes: usize) -> Result<()> {
        let resized = self.buffers.resize(buffer_bytes).await;
        resized.map_err(|error| ServerError::new(Class::ResourceExhausted, error.text))?;
        let bytes = buffer_bytes + state_bytes;
        let ScanBudget { budget, total } = &self.shared;
        let unit = (total / UNITS).max(1);
        let needed = bytes.div_ceil(unit).min(UNITS);
        // With a spare unit, a scan whose size varies slightly does not queue behind new scans again.
        self.units.truncate(needed + 1);
        let missing = needed.saturating_sub(self.units.len());
        if missing == 0 {
            return Ok(());
        }
        let mut charge = timeout(MAX_WAIT, budget.reserve(missing * unit)).await.map_err(|_| {
            let text = format!(
                "other SELECT statements are using this node's {} MiB for reading stored records; try again when they have ended",
                total >> 20
            );
            ServerError::new(Class::ResourceExhausted, text)
        })?;
        self.units.extend((0..missing).map(|_| charge.split(unit)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn scans_wait_for_memory_and_then_fail() {
        let shared = ScanBudget::new(&Limits { response_memory: 1 << 20, ..Limits::default() });
        let (mut first, mut second) = (shared.reservation(), shared.reservation());
        first.resize(12 << 20).await.unwrap();
        second.resize(4 << 20).await.unwrap();
        let refused = second.resize(5 << 20).await.unwrap_err();
        assert_eq!(refused.class(), Some(Class::ResourceExhausted));
        assert!(refused.to_string().contains("16 MiB"), "{refused}");
        let (grown, shrunk) = tokio::join!(second.resize(5 << 20), first.resize(10 << 20));
        assert_eq!((grown, shrunk), (Ok(()), Ok(())));
        drop((first, second));
        assert_eq!(shared.budget.usage("").used, 0);
    }
}
