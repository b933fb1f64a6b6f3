//! Lifeguard's local health score.

/// A node that misses responses may itself be slow. The score rises with each failed probe, refuted suspicion and late
/// timer, and falls with each successful probe. Probe and suspicion timeouts are multiplied by score + 1.
#[derive(Debug, Clone, Copy)]
pub(super) struct LocalHealth {
    score: u32,
    max: u32,
}

impl LocalHealth {
    pub fn new(max: u32) -> Self {
        LocalHealth { score: 0, max }
    }

    pub fn score(self) -> u32 {
        self.score
    }

    /// The multiplier for timeouts.
    pub fn factor(self) -> u32 {
        self.score.saturating_add(1)
    }

    pub fn worse(&mut self) {
        self.score = self.score.saturating_add(1).min(self.max);
    }

    pub fn better(&mut self) {
        self.score = self.score.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_score_is_clamped_to_its_range() {
        let mut health = LocalHealth::new(7);
        assert_eq!(health.factor(), 1);
        health.better();
        assert_eq!(health.factor(), 1);
        for _ in 0..20 {
            health.worse();
        }
        assert_eq!((health.score(), health.factor()), (7, 8));
        health.better();
        assert_eq!(health.factor(), 7);
        let mut off = LocalHealth::new(0);
        off.worse();
        assert_eq!(off.factor(), 1);
    }
}
