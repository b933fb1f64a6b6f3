//! Tests of the schema management calls.

use super::published::Published;
use crate::node_under_test::soon;
use hstream_testkit::simulated_test;
use hstreamdb::{
    ErrorKind,
    admin::{Column, Schema},
};

#[simulated_test]
async fn a_schema_is_kept_until_it_is_unregistered() {
    let published = Published::start(1).await;
    let client = published.client().await;
    let column = |index, name: &str, nullable, hidden| Column {
        index,
        name: name.into(),
        data_type: "INTEGER".into(),
        nullable,
        hidden,
    };
    let schema = Schema {
        owner: "weather".into(),
        columns: vec![column(0, "t", true, false), column(1, "secret", false, true)],
    };
    // The call is retried after a lost response. The first attempt takes effect, and both return the same result.
    published.state().lost.insert("RegisterSchema".into(), 1);
    soon(client.register_schema(&schema)).await.unwrap();
    assert_eq!(client.get_schema("weather").await.unwrap(), schema);
    client.unregister_schema("weather").await.unwrap();
    client.unregister_schema("weather").await.unwrap();
    let error = client.get_schema("weather").await.unwrap_err();
    assert_eq!((error.kind(), error.resource()), (ErrorKind::NotFound, Some("weather")), "{error}");
}
