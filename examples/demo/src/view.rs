//! A view with the number of flights and their total delay for each airport.

use anyhow::{Context as _, Result};
use hstreamdb::Client;
use serde::Deserialize;
use serde_json::Value;
use std::{collections::BTreeMap, fs, path::Path, time::Duration};

/// Flights and minutes of delay, by airport.
pub type Airports = BTreeMap<String, (i64, i64)>;

/// Creates the view over `stream`.
///
/// # Errors
/// When the server refuses it.
pub async fn create(client: &Client, stream: &str) -> Result<()> {
    let select =
        format!("SELECT origin, COUNT(*) AS flights, SUM(delay) AS delay FROM {stream} GROUP BY origin");
    client.execute(&format!("CREATE VIEW airports AS {select};"), ()).await?;
    Ok(())
}

/// Reads the view. The result reflects all earlier appends.
///
/// # Errors
/// When the server does not answer, or a row lacks a column.
pub async fn read(url: &str) -> Result<Airports> {
    #[derive(Deserialize)]
    struct Airport {
        origin: String,
        flights: i64,
        delay: i64,
    }
    let client = Client::builder().url(url).await?;
    let mut airports = Airports::new();
    let mut rows = client.execute("SELECT origin, flights, delay FROM airports", ()).await?;
    while let Some(row) = rows.next().await? {
        let Airport { origin, flights, delay } = serde_json::from_value(Value::Object(row))?;
        airports.insert(origin, (flights, delay));
    }
    client.close(Duration::from_secs(5)).await?;
    Ok(airports)
}

/// Computes the expected view after the flights in `source` were appended `repeat` times.
///
/// # Errors
/// When the file cannot be read or is not a list of flights.
pub fn expected(source: &Path, repeat: u64) -> Result<Airports> {
    #[derive(Deserialize)]
    struct Flight {
        origin: String,
        delay: i64,
    }
    let text = fs::read_to_string(source).with_context(|| format!("cannot read {}", source.display()))?;
    let flights: Vec<Flight> = serde_json::from_str(&text)
        .with_context(|| format!("{} is not a list of flights", source.display()))?;
    let mut airports = Airports::new();
    for flight in (0..repeat).flat_map(|_| &flights) {
        let (count, delay) = airports.entry(flight.origin.clone()).or_default();
        *count += 1;
        *delay += flight.delay;
    }
    Ok(airports)
}
