//! Writes and reads with old and new serde types. `tests/values/changes/expected.py` describes them.

use anyhow::{Context as _, Result, bail};
use chrono::{DateTime, Utc};
use hstreamdb::{Client, Codec as _, Offset, ReceivedRecord, Serde};
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

const AT: &str = "2026-02-01T04:30:00Z";

macro_rules! models {
    ($($model:item)*) => {$(#[derive(Serialize, Deserialize)] $model)*};
}

models! {
    struct OldOrder { id: u8, fax: Option<String> }
    struct NewOrder { id: u8, #[serde(default = "euro")] currency: String, note: Option<String> }
    struct DollarOrder { #[serde(default = "dollar")] currency: String }
    struct RegionalOrder { region: String }
    struct Price<Amount, At> { amount: Amount, at: At }
    struct Created { id: u8 }
    #[serde(tag = "type")]
    enum OldEvent { Created { id: u8 }, Cancelled { id: u8 } }
    #[serde(tag = "type")]
    enum NewEvent { Created { id: u8, coupon: Option<String> }, Cancelled { id: u8 }, Refunded { id: u8 } }
    #[serde(untagged)]
    enum UntaggedEvent { Created { id: u8, coupon: Option<String> }, Cancelled { id: u8 } }
    struct Payment<Method> { id: u8, method: Method }
    struct Gift { code: String }
    #[serde(untagged)]
    enum OldMethod { Card { number: String }, Cash { note: Option<String> } }
}

fn euro() -> String {
    "EUR".into()
}

fn dollar() -> String {
    "USD".into()
}

pub(crate) async fn write(client: &Client) -> Result<()> {
    append(client, "old_order", OldOrder { id: 1, fax: Some("123".into()) }).await?;
    append(client, "new_order", NewOrder { id: 2, currency: euro(), note: None }).await?;
    append(client, "old_price", Price { amount: 12.5_f64, at: AT.to_owned() }).await?;
    append(client, "new_price", Price { amount: Decimal::new(125, 1), at: AT.parse::<DateTime<Utc>>()? })
        .await?;
    for event in [OldEvent::Created { id: 1 }, OldEvent::Cancelled { id: 2 }] {
        append(client, "old_event", event).await?;
    }
    for event in [NewEvent::Created { id: 1, coupon: Some("X".into()) }, NewEvent::Refunded { id: 3 }] {
        append(client, "new_event", event).await?;
    }
    append(client, "created", Created { id: 1 }).await?;
    append(client, "new_payment", Payment { id: 1, method: Gift { code: "G".into() } }).await
}

async fn append<T: Serialize + DeserializeOwned + 'static>(
    client: &Client,
    stream: &str,
    value: T,
) -> Result<()> {
    let record = Serde::<T>::new().encode(&value).map_err(anyhow::Error::from_boxed)?;
    client.append(stream, record).await?;
    Ok(())
}

/// Takes arguments of the form `STREAM:MODEL`.
pub(crate) async fn read(client: &Client, readings: &[String]) -> Result<()> {
    for reading in readings {
        let (stream, model) = reading.split_once(':').context("expected STREAM:MODEL")?;
        let reader = client.stream_reader(stream).until(Offset::Latest).await?;
        while let Some(batch) = reader.next_batch().await? {
            for record in batch.records()? {
                println!("{reading} {}", summary(model, &record)?);
            }
        }
    }
    Ok(())
}

fn summary(model: &str, record: &ReceivedRecord) -> Result<String> {
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".into());
    Ok(match model {
        "old_order" => show(record, |OldOrder { id, fax }| format!("{id} {}", or_dash(fax))),
        "new_order" => {
            show(record, |NewOrder { id, currency, note }| format!("{id} {currency} {}", or_dash(note)))
        }
        "dollar_order" => show(record, |DollarOrder { currency }| currency),
        "regional_order" => show(record, |RegionalOrder { region }| region),
        "old_price" => show(record, |price: Price<f64, String>| price.amount.to_string()),
        "new_price" => show(record, |price: Price<Decimal, DateTime<Utc>>| {
            format!("{} {}", price.amount, price.at.timestamp())
        }),
        "old_event" => show(record, |event: OldEvent| match event {
            OldEvent::Created { id } => format!("Created {id}"),
            OldEvent::Cancelled { id } => format!("Cancelled {id}"),
        }),
        "new_event" => show(record, |event: NewEvent| match event {
            NewEvent::Created { id, .. } => format!("Created {id}"),
            NewEvent::Cancelled { id } => format!("Cancelled {id}"),
            NewEvent::Refunded { id } => format!("Refunded {id}"),
        }),
        "created" => show(record, |Created { id }| id.to_string()),
        "untagged_event" => show(record, |event: UntaggedEvent| match event {
            UntaggedEvent::Created { id, .. } | UntaggedEvent::Cancelled { id } => id.to_string(),
        }),
        "old_payment" => show(record, |payment: Payment<OldMethod>| payment.id.to_string()),
        _ => bail!("unknown model {model}"),
    })
}

fn show<T: Serialize + DeserializeOwned + 'static>(
    record: &ReceivedRecord,
    text: impl FnOnce(T) -> String,
) -> String {
    Serde::<T>::new().decode(record).map_or_else(|_| "invalid".into(), text)
}
