//! Prints the first three large orders that a SQL push query finds. Run `produce` first.

use hstreamdb::{Client, Result};
use std::{env, time::Duration};

// Without `START = EARLIEST`, the query would see only new records.
const SQL: &str =
    "SELECT item, quantity FROM example_orders WHERE quantity > 5 EMIT CHANGES WITH (START = EARLIEST)";

#[tokio::main]
async fn main() -> Result<()> {
    let url = env::var("HSTREAM_URL").unwrap_or_else(|_| "hstream://127.0.0.1:6570".into());
    let client = Client::connect(&url).await?;

    // A push query runs until you close it. Each row is a JSON object.
    let mut rows = client.query(SQL).await?;
    for _ in 0..3 {
        let Some(row) = rows.next().await? else { break };
        println!("large order: {} {}", row["quantity"], row["item"].as_str().unwrap_or_default());
    }
    rows.close().await?;
    client.close(Duration::from_secs(10)).await
}
