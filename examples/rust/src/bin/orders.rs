//! An order service: turns each order into an invoice, with retries, dead letters and tracing.

use chrono::{DateTime, Utc};
use hstreamdb::{Client, QueueOptions, Result, Serde, StreamOptions};
use opentelemetry_sdk::trace::SdkTracerProvider;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use std::{env, time::Duration};
use uuid::Uuid;

#[derive(Serialize, Deserialize)]
#[rustfmt::skip]
struct Order { id: Uuid, customer: String, quantity: i64, price: Decimal, placed_at: DateTime<Utc> }

#[derive(Serialize, Deserialize)]
#[rustfmt::skip]
struct Invoice { order_id: Uuid, quantity: i64, price: Decimal, placed_at: DateTime<Utc> }

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let exporter = opentelemetry_stdout::SpanExporter::default();
    let provider = SdkTracerProvider::builder().with_batch_exporter(exporter).build();
    opentelemetry::global::set_tracer_provider(provider.clone());

    let url = env::var("HSTREAM_URL").unwrap_or_else(|_| "hstream://127.0.0.1:6570".into());
    let client = Client::builder().url(url).tracing(true).await?;
    client.create_queue("shop_orders", QueueOptions::new()).await?;
    client.create_stream("shop_invoices", StreamOptions::new()).await?;

    let invoices = client.producer("shop_invoices").codec(Serde::<Invoice>::new()).await?;
    let orders = client.consumer("shop_orders").codec(Serde::<Order>::new()).await?;
    orders.stop_on_signal(Duration::from_secs(30))?;
    // The queue retries a failed order. An invalid one becomes a dead letter at once.
    let billing = orders.run_records(move |order, context| {
        let invoices = invoices.clone();
        async move {
            let Order { id: order_id, customer, quantity, price, placed_at } = order.value;
            if quantity <= 0 {
                return context.reject("the quantity must be positive");
            }
            let invoice = Invoice { order_id, quantity, price, placed_at };
            invoices.append(customer, &invoice).await?.await.map(drop)
        }
    });
    billing.await?;
    client.close(Duration::from_secs(10)).await?;
    Ok(provider.shutdown()?)
}
