//! Gives each table of the destination to one mirror. The claims are entries of `_hstream_tables`, in any schema.

use super::ledger::{Entry, TABLES, table_name};
use crate::{
    bookkeeping::{Bookkeeping, connector_id, connector_name},
    catalog::{Catalog, Peers, Stream},
};
use hstream_airbyte::{failure::Result, output};
use hstreamdb_proto::change::TableState;
use serde::{Deserialize, Serialize};

const ABANDONED: &str =
    "its mirror was dropped, so no changes arrive; mirror the table again, or delete this row";

/// A mirror's claim to a table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Claim {
    /// See [`Engine::target_name`](super::Engine::target_name).
    pub target: String,
    cluster: String,
    /// A time at which the mirror has existed.
    time_ms: u64,
}

impl Claim {
    pub fn new(target: &str, peers: &Peers) -> Claim {
        Claim { target: target.to_owned(), cluster: peers.cluster.clone(), time_ms: peers.time_ms }
    }
}

/// The entry of another mirror that has written a table.
#[derive(Debug)]
pub struct Owner {
    /// The quoted name of its `_hstream_tables`, and whether this mirror has the same.
    ledger: String,
    shares_ledger: bool,
    connector: String,
    connector_id: String,
    table_name: String,
    /// The columns of its source's table.
    columns: Vec<String>,
    /// Release 0.8 stores none.
    pub claim: Option<Claim>,
}

impl Owner {
    /// Reads the entries of all other mirrors.
    pub fn all(database: &mut dyn Bookkeeping) -> Result<Vec<Owner>> {
        let mut owners = Vec::new();
        let own_name = connector_name();
        for (ledger, shares_ledger) in database.tables_named(TABLES)? {
            let sql = format!(
                "SELECT connector, connector_id, table_name, details FROM {ledger} WHERE connector_id <> $1"
            );
            for row in database.texts(&sql, &[&connector_id()], &format!("read the table {ledger}"))? {
                let Ok([connector, connector_id, table_name, details]) = <[String; 4]>::try_from(row) else {
                    continue;
                };
                let Entry { claim, table_id, upstream, dropped, declaration, .. } =
                    serde_json::from_str(&details).unwrap_or_default();
                let is_written =
                    table_id.is_some() && upstream.is_none_or(|one| one.state != TableState::Failed);
                // A mirror replaces the entries of an earlier one with its name.
                let is_replaced = shares_ledger && connector == own_name;
                if (claim.is_some() || is_written) && dropped.is_none() && !is_replaced {
                    owners.push(Owner {
                        ledger: ledger.clone(),
                        shares_ledger,
                        connector,
                        connector_id,
                        table_name,
                        columns: declaration.columns.into_iter().map(|column| column.name).collect(),
                        claim,
                    });
                }
            }
        }
        Ok(owners)
    }

    /// Whether the entry is about `target`, to which `stream` leads.
    pub fn has(&self, stream: &Stream, target: &str) -> bool {
        match &self.claim {
            Some(claim) => claim.target == target,
            None => {
                (self.shares_ledger || stream.namespace.is_some())
                    && self.table_name == table_name(stream.namespace.as_deref(), &stream.name)
            }
        }
    }

    /// Whether its mirror is known to be dropped. The list says nothing about other clusters and later mirrors.
    pub fn is_gone(&self, peers: &Peers) -> bool {
        !peers.ids.contains(&self.connector_id)
            && self
                .claim
                .as_ref()
                .is_none_or(|claim| claim.cluster == peers.cluster && claim.time_ms < peers.time_ms)
    }

    /// Removes the entry of a dropped mirror and marks its others, unless this one may not write their schema.
    pub fn remove(&self, database: &mut dyn Bookkeeping) -> Result<()> {
        if !self.shares_ledger {
            return Ok(());
        }
        let sql = format!("DELETE FROM {} WHERE connector_id = $1 AND table_name = $2", self.ledger);
        database.texts(&sql, &[&self.connector_id, &self.table_name], "take over a table")?;
        // Without a claim, it may still run in another cluster.
        if self.claim.is_some() {
            let sql = format!(
                "UPDATE {} SET state = 'failed', reason = $1 WHERE connector_id = $2 AND state <> 'dropped' AND reason <> $1",
                self.ledger
            );
            database.texts(&sql, &[ABANDONED, &self.connector_id], "mark the tables of a dropped mirror")?;
        }
        output::log(
            "INFO",
            &format!("taking over {} from the dropped mirror {}", self.table_name, self.connector),
        )
    }

    /// Warns of the columns that no mirror writes after `stream` has taken over the table.
    pub fn warn_of_left_columns(&self, stream: &Stream) -> Result<()> {
        let is_left = |name: &&String| stream.declaration.columns.iter().all(|column| column.name != **name);
        let left = Vec::from_iter(self.columns.iter().filter(is_left));
        if left.is_empty() {
            return Ok(());
        }
        let Owner { table_name, connector, .. } = self;
        let text = format!(
            "the source lacks the columns {left:?} of {table_name}, which keep the values of the dropped mirror {connector}; drop them"
        );
        output::log("WARN", &text)
    }

    pub fn refusal(&self, target: &str) -> String {
        let Owner { connector, ledger, .. } = self;
        format!(
            "{target} belongs to the mirror {connector}; give this sink another \"schema\" or database, or drop that mirror. \
             If it is gone or writes elsewhere, run DELETE FROM {ledger} WHERE connector = '{}'",
            connector.replace('\'', "''")
        )
    }
}

/// Warns during the check of a mirror. `targets` has the table of each stream.
pub fn warn_of_owners(database: &mut dyn Bookkeeping, catalog: &Catalog, targets: &[String]) -> Result<()> {
    let mut owners = Owner::all(database)?;
    owners.retain(|owner| !owner.is_gone(&catalog.peers));
    for (stream, target) in catalog.streams.iter().zip(targets) {
        if let Some(owner) = owners.iter().find(|owner| owner.has(stream, target)) {
            output::warn(&format!("owner of {target}"), &owner.refusal(target))?;
        }
    }
    Ok(())
}
