//! Appends the JSON objects of the standard input, or prints the stored ones.

use anyhow::Result;
use hstreamdb::{Client, Codec as _, Offset, Record, Serde};
use serde_json::Value;
use std::io;

const CODEC: Serde<Value> = Serde::new();

pub async fn write(client: &Client, has_codec: bool) -> Result<()> {
    for line in io::stdin().lines() {
        let line = line?;
        let record = if has_codec {
            CODEC.encode(&serde_json::from_str(&line)?)
        } else {
            Record::hrecord_json(&line).map_err(Into::into)
        };
        match record {
            Ok(record) => {
                client.append("documents", record).await?;
                println!("stored");
            }
            Err(error) => println!("{error}"),
        }
    }
    Ok(())
}

pub async fn read(client: &Client, has_codec: bool) -> Result<()> {
    let reader = client.stream_reader("documents").until(Offset::Latest).await?;
    while let Some(batch) = reader.next_batch().await? {
        for record in batch.records()? {
            if has_codec {
                println!("{}", CODEC.decode(&record).map_err(anyhow::Error::from_boxed)?);
            } else {
                println!("{}", record.to_json()?);
            }
        }
    }
    Ok(())
}
