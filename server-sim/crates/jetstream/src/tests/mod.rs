//! Tests of opening a store on real NATS servers.

mod accounts;
mod damage;
mod founding;
mod outages;
mod space;

use crate::JetStreamOptions;
use hstream_testkit::nats::Nats;
use serde_json::{Value, json};

pub(crate) fn options(nats: &Nats, name: &str) -> JetStreamOptions {
    JetStreamOptions::new(nats.store_url(name).parse().unwrap())
}

/// A request to the JetStream API, as an operator's tool sends it.
pub(crate) async fn ask(options: &JetStreamOptions, verb: &str, body: Value) -> Value {
    let connection = crate::connection::Connection::open(options).await.unwrap();
    let jetstream =
        crate::log::api::JetStreamApi::new(connection.log(), &crate::log::LogSettings::new("operator"));
    Value::Object(jetstream.api(verb, &body).await.unwrap())
}

/// All streams of the account.
pub(crate) async fn streams(options: &JetStreamOptions) -> Vec<String> {
    let names = ask(options, "STREAM.NAMES", json!({})).await;
    serde_json::from_value(names["streams"].clone()).unwrap_or_default()
}

/// Returns a NATS configuration with a storage limit of `max_file` bytes for unauthenticated clients.
pub(crate) fn limited_account(max_file: u64) -> String {
    format!(
        "accounts {{ A {{ jetstream {{ max_file: {max_file} }}, users: [{{ user: a, password: a }}] }} }}\nno_auth_user: a"
    )
}
