//! Opens many idle connections, subscriptions and consumers, to measure the server's memory use.
//!
//! `cargo bench -p hstreamdb --bench idle -- URL NUMBER` opens that many clients with a connection each, then creates
//! that many subscriptions, then starts a consumer for each of them. After each step it prints its name and waits for a
//! line on stdin.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstreamdb::{Client, Result, StreamOptions, SubscriptionOptions};

/// Number of concurrent requests.
const AT_ONCE: usize = 16;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with("--")).collect();
    let [url, number] = arguments.as_slice() else {
        eprintln!("idle: give it URL NUMBER");
        return Ok(());
    };
    let number: usize = number.parse().expect("a number");
    let client = Client::builder().url(url).connect().await?;
    client.create_stream("idle", StreamOptions::new()).await?;
    done("ready");

    let connect = stream::iter(0..number).map(|_| Client::builder().url(url).connect());
    let clients: Vec<Client> = connect.buffer_unordered(AT_ONCE).try_collect().await?;
    done("connection");

    let client = &client;
    let subscribe = stream::iter(0..number).map(async |at| {
        client.create_subscription(&format!("idle-{at}"), "idle", SubscriptionOptions::new()).await
    });
    subscribe.buffer_unordered(AT_ONCE).try_for_each(async |_| Ok(())).await?;
    done("subscription");

    let consume =
        stream::iter(0..number).map(async |at| client.consumer(&format!("idle-{at}")).start().await);
    let consumers: Vec<_> = consume.buffer_unordered(AT_ONCE).try_collect().await?;
    done("consumer");
    drop((clients, consumers));
    Ok(())
}

/// Prints the name of the step and waits for a line on stdin.
fn done(step: &str) {
    println!("{step}");
    std::io::stdin().read_line(&mut String::new()).expect("stdin is open");
}
