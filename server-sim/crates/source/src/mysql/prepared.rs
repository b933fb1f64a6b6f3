//! Holds the changes of prepared XA transactions until they commit.
//!
//! The state does not list them. After a restart or a snapshot, they are found in the binlog.

use super::{
    binlog::Interruption,
    changes::Changes,
    origin::Origin,
    position::Location,
    transaction::{Outcome, Step},
};
use std::collections::HashMap;

/// Further transactions are forgotten, and searched for at their commit.
const MAX_TRANSACTIONS: usize = 10_000;
/// Beyond this total, a transaction's events are read again at its commit.
const MAX_KEPT_BYTES: usize = 16 << 20;

#[derive(Debug, Default)]
pub struct Prepared {
    transactions: HashMap<String, Changes>,
    kept_bytes: usize,
}

impl Prepared {
    pub fn insert(&mut self, id: String, mut changes: Changes) {
        self.remove(&id);
        if self.kept_bytes.saturating_add(changes.bytes) > MAX_KEPT_BYTES {
            (changes.kept, changes.bytes) = (Vec::new(), 0);
        }
        if self.transactions.len() < MAX_TRANSACTIONS {
            self.kept_bytes += changes.bytes;
            self.transactions.insert(id, changes);
        }
    }

    pub fn remove(&mut self, id: &str) -> Option<Changes> {
        self.transactions.remove(id).inspect(|changes| self.kept_bytes -= changes.bytes)
    }

    /// Returns the changes of the transaction whose commit starts at `commit`.
    pub async fn take(
        &mut self,
        id: &str,
        commit: &Location,
        origin: &Origin<'_>,
    ) -> Result<Changes, Interruption> {
        if let Some(changes) = self.remove(id) {
            return Ok(changes);
        }
        let mut session = origin.session().await?;
        let files = session.log_files().await?;
        session.close().await;
        for start in files
            .iter()
            .rev()
            .map(|end| Location::start_of(&end.file))
            .filter(|start| commit.has_reached(start))
        {
            let (wanted, others) = search(id, &start, commit, origin).await?;
            // The others are still prepared only if no later file can have ended them.
            if start.file == commit.file {
                others.transactions.into_iter().for_each(|(id, changes)| self.insert(id, changes));
            }
            if let Some(changes) = wanted {
                return Ok(changes);
            }
        }
        Err(Interruption::Gap(format!(
            "the binlog no longer has the XA transaction that commits at {commit}"
        )))
    }
}

/// Reads one file, at most up to `commit`. Returns the transaction `id`, and the others that are prepared at the end.
async fn search(
    id: &str,
    start: &Location,
    commit: &Location,
    origin: &Origin<'_>,
) -> Result<(Option<Changes>, Prepared), Interruption> {
    let mut wanted = None;
    let mut others = Prepared::default();
    let mut reader = origin.transactions(start).await?;
    loop {
        let step = reader.next(&mut || Ok(())).await?;
        let transaction = match step {
            Step::Transaction(transaction) if !transaction.changes.start.has_reached(commit) => transaction,
            Step::Idle if reader.binlog.location.file == start.file => continue,
            _ => return Ok((wanted, others)),
        };
        match transaction.outcome {
            Outcome::Prepare(prepared) if prepared == id => wanted = Some(transaction.changes),
            Outcome::Prepare(prepared) => others.insert(prepared, transaction.changes),
            Outcome::CommitPrepared(ended) | Outcome::RollBackPrepared(ended) => drop(others.remove(&ended)),
            Outcome::Commit | Outcome::Rollback => {}
        }
    }
}
