//! Finds the definition that a table had just after an `ALTER TABLE`.
//!
//! The server shows only the current definition. The log from the statement to its end tells whether that is the same.

use super::{
    binlog::Interruption,
    clause::Clause,
    definition::{Definition, Unfit, describe},
    origin::Origin,
    position::Location,
    statement::Effect,
    transaction::Step,
};

/// Returns the definition at `location`, or `None` if later statements have done more than to add columns.
pub async fn definition_at(
    location: &Location,
    table: usize,
    origin: &Origin<'_>,
) -> Result<Option<Result<Definition, Unfit>>, Interruption> {
    let mut session = origin.session().await?;
    session.rows("START TRANSACTION READ ONLY", "start a transaction").await?;
    let described = describe(&mut session, &origin.captured.tables[table], origin.config).await?;
    let end = session.end_of_log().await?.location;
    session.close().await;

    let mut added = Vec::new();
    let mut reader = origin.transactions(location).await?;
    loop {
        let transaction = match reader.next(&mut || Ok(())).await? {
            Step::Transaction(transaction) if !transaction.changes.start.has_reached(&end) => transaction,
            Step::Idle => continue,
            _ => break,
        };
        for (_, effect) in transaction.changes.effects.into_iter().filter(|(changed, _)| *changed == table) {
            match effect {
                Effect::Altered(clauses) => {
                    for clause in clauses {
                        match clause {
                            Clause::Add { new, is_conditional: false }
                                if !new.is_key && new.column.name.is_ascii() =>
                            {
                                added.push(new.column.name)
                            }
                            Clause::ChangeRows | Clause::OtherOption => {}
                            _ => return Ok(None),
                        }
                    }
                }
                Effect::Replaced => return Ok(None),
                Effect::Truncated | Effect::Written | Effect::Relinked => {}
            }
        }
    }
    Ok(Some(described.map(|mut described| {
        described.definition.columns.retain(|column| !added.contains(&column.name));
        described.definition
    })))
}
