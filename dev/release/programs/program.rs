//! Smoke test of an installed package: appends a record, reads it back and prints it.

use hstreamdb::{Client, Offset, Record, StreamOptions};

#[tokio::main]
async fn main() -> hstreamdb::Result<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, url, stream] = arguments.as_slice() else { panic!("name a server and a stream") };
    let client = Client::connect(url).await?;
    client.create_stream(stream, StreamOptions::new()).await?;
    let producer = client.producer(stream).build().await?;
    producer.append(Record::raw(format!("written to {stream}"))).await?.await?;
    let reader = client.single_shard_reader(stream).until(Offset::Latest).open().await?;
    while let Some(batch) = reader.next_batch().await? {
        for record in batch.records()? {
            println!("{}", String::from_utf8_lossy(&record.payload));
        }
    }
    client.close(std::time::Duration::from_secs(10)).await
}
