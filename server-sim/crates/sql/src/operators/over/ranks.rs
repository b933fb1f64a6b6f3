//! The ranking functions, and the limit of a Top-N.

use super::row::{Row, peer_key};
use super::slab::Slab;
use super::sorted_rows::SortedRows;
use crate::logical::operator_plans::{OverFunction, OverPlan};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ranking {
    RowNumber,
    Rank,
    DenseRank,
}

impl Ranking {
    pub(super) fn of(function: &OverFunction) -> Option<Ranking> {
        match function {
            OverFunction::RowNumber => Some(Ranking::RowNumber),
            OverFunction::Rank => Some(Ranking::Rank),
            OverFunction::DenseRank => Some(Ranking::DenseRank),
            OverFunction::Offset { .. } | OverFunction::Aggregate { .. } => None,
        }
    }
}

/// The ranks of the last row that was counted. They are 0 before the first row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Ranks {
    pub(super) row_number: u64,
    pub(super) rank: u64,
    pub(super) dense_rank: u64,
}

impl Ranks {
    /// Counts the next row.
    pub(super) fn advance(&mut self, is_peer_of_previous: bool) {
        self.row_number += 1;
        if !is_peer_of_previous {
            (self.rank, self.dense_rank) = (self.row_number, self.dense_rank + 1);
        }
    }

    pub(super) fn get(&self, ranking: Ranking) -> u64 {
        match ranking {
            Ranking::RowNumber => self.row_number,
            Ranking::Rank => self.rank,
            Ranking::DenseRank => self.dense_rank,
        }
    }
}

/// Selects the rows whose rank is at most a limit.
#[derive(Debug, Clone, Copy)]
pub(super) struct Top {
    pub(super) ranking: Ranking,
    pub(super) limit: u64,
}

impl Top {
    /// Returns `None` unless all functions are ranks, because any other one can need the rows beyond the limit.
    pub(super) fn of(plan: &OverPlan) -> Option<Top> {
        let has_only_ranks = plan.functions.iter().all(|(_, function)| Ranking::of(function).is_some());
        let (function, limit) = plan.top.filter(|_| has_only_ranks)?;
        Some(Top { ranking: Ranking::of(&plan.functions.get(function)?.1)?, limit })
    }

    pub(super) fn includes(self, ranks: &Ranks) -> bool {
        ranks.get(self.ranking) <= self.limit
    }

    /// Whether no row after the last counted one can be included.
    pub(super) fn is_complete(self, ranks: &Ranks) -> bool {
        !self.includes(&Ranks { row_number: ranks.row_number + 1, ..*ranks })
    }

    /// The number of included rows among `slots`, which are in order.
    pub(super) fn count(self, rows: &Slab<Row>, slots: impl Iterator<Item = u32>) -> usize {
        let mut ranks = Ranks::default();
        let mut previous = None;
        let included = slots.take_while(|slot| {
            let key = (self.ranking != Ranking::RowNumber).then(|| rows[*slot].peer_key());
            ranks.advance(key.is_some() && std::mem::replace(&mut previous, key) == key);
            self.includes(&ranks)
        });
        included.count()
    }

    /// The number of included rows, if it does not depend on ties.
    pub(super) fn capacity(self) -> Option<usize> {
        (self.ranking == Ranking::RowNumber).then(|| self.limit.try_into().unwrap_or(usize::MAX))
    }

    /// Whether a new row is evidently beyond the limit.
    pub(super) fn rejects(self, rows: &Slab<Row>, sorted: &SortedRows, sort_key: &[u8]) -> bool {
        let Some(last) = sorted.last().filter(|_| sorted.len() as u64 >= self.limit) else { return false };
        match self.ranking {
            Ranking::RowNumber => sort_key > rows[last].sort_key(),
            Ranking::Rank => peer_key(sort_key) > rows[last].peer_key(),
            Ranking::DenseRank => false,
        }
    }
}
