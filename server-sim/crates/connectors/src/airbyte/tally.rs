//! Checks the record counts that a source reports against the records received.

/// The record counts of one run: for one stream, or for all if the source's states cover all.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    received: u64,
    claimed: f64,
}

impl Tally {
    /// Counts a received record.
    pub fn record(&mut self) {
        self.received += 1;
    }

    /// Adds the [`super::State::source_records`] of a state and checks the totals.
    ///
    /// Both counts are totals over the run. A source that reads partitions concurrently counts a
    /// record in the state of its partition, which may not be the next state. Records that no state
    /// counts are not an error.
    ///
    /// # Errors
    /// Fewer records arrived than the source has counted. The state must not be stored.
    pub fn state(&mut self, source_records: Option<f64>) -> Result<(), String> {
        self.claimed += source_records.unwrap_or_default().max(0.0);
        let Tally { received, claimed } = *self;
        if claimed <= received as f64 {
            return Ok(());
        }
        Err(format!("the source reports {claimed} records, but {received} arrived"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_records_than_counted_are_an_error() {
        let mut tally = Tally::default();
        (0..4).for_each(|_| tally.record());
        assert_eq!(tally.state(Some(4.0)), Ok(()));
        assert_eq!(tally.state(Some(0.0)), Ok(()), "the same cursor once more");
        tally.record();
        assert_eq!(tally.state(Some(2.0)), Err("the source reports 6 records, but 5 arrived".to_owned()));
    }

    #[test]
    fn state_may_count_records_late_or_not_at_all() {
        let mut tally = Tally::default();
        (0..10).for_each(|_| tally.record());
        assert_eq!(tally.state(Some(5.0)), Ok(()));
        (0..5).for_each(|_| tally.record());
        assert_eq!(tally.state(None), Ok(()));
        assert_eq!(tally.state(Some(-1.0)), Ok(()));
        assert_eq!(tally.state(Some(10.0)), Ok(()), "five of them came before the first state");
        assert!(tally.state(Some(1.0)).is_err());
    }
}
