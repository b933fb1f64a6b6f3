//! Whether all records came that a source says it has sent.

/// Records of one stream, or of all if the source speaks of all at once, within one run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    received: u64,
    claimed: f64,
}

impl Tally {
    /// A record came.
    pub fn record(&mut self) {
        self.received += 1;
    }

    /// A state came with [`super::State::source_records`].
    ///
    /// Both sides are summed up over the run: a source that reads several parts of a stream at a time counts a record with
    /// the state of its part, which may not be the next one. Records that no state counts are not an error.
    ///
    /// # Errors
    /// A clause, if fewer records came than the source has counted: this state must not be saved.
    pub fn state(&mut self, source_records: Option<f64>) -> Result<(), String> {
        self.claimed += source_records.unwrap_or_default().max(0.0);
        let Tally { received, claimed } = *self;
        if claimed <= received as f64 {
            return Ok(());
        }
        Err(format!("the source counts {claimed} records, and {received} came"))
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
        assert_eq!(tally.state(Some(2.0)), Err("the source counts 6 records, and 5 came".to_owned()));
    }

    #[test]
    fn records_may_be_counted_later_or_never() {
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
