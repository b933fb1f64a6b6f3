//! Counts the stored orders with SQL, and follows a query until it has three large ones. Run `produce` first.

use hstreamdb::{Client, Parameters, Result};
use std::{env, time::Duration};

const TOTALS: &str = "SELECT COUNT(*) AS orders, SUM(quantity) AS items FROM example_orders";
// Without `START = EARLIEST`, the query would see only new records. Without `LIMIT`, it would run until you close it.
const LARGE: &str = "SELECT item, quantity FROM example_orders WHERE quantity > $1 EMIT CHANGES LIMIT 3 WITH (START = EARLIEST)";

#[tokio::main]
async fn main() -> Result<()> {
    let url = env::var("HSTREAM_URL").unwrap_or_else(|_| "hstream://127.0.0.1:6570".into());
    let client = Client::builder().url(url).await?;

    // Each row is a JSON object.
    for row in client.execute(TOTALS, ()).await?.all().await? {
        println!("{} orders with {} items", row["orders"], row["items"]);
    }

    let mut rows = client.query_with(LARGE, &Parameters::positional([5])).await?;
    while let Some(row) = rows.next().await? {
        println!("large order: {} {}", row["quantity"], row["item"].as_str().unwrap_or_default());
    }
    client.close(Duration::from_secs(10)).await
}
