//! Point 22: every builder rejects an unknown option and lists the known ones.

use crate::node_under_test::{TestNode, client_builder};
use hstream_testkit::simulated_test;
use hstreamdb::{
    Error, ErrorKind, StreamOptions, SubscriptionOptions,
    bindings::{OptionScope, option_table},
};

#[simulated_test]
async fn p22_unknown_options_are_refused_with_the_known_ones_in_every_scope() {
    let node = TestNode::start().await;
    let client = node.client().await;
    let refusals: [(OptionScope, Result<(), Error>); 6] = [
        (OptionScope::Client, client_builder().set("reqest_timeout_ms", 1).map(|_| ())),
        (OptionScope::Stream, StreamOptions::new().set("shards", 1).map(|_| ())),
        (OptionScope::Subscription, SubscriptionOptions::new().set("timeout", 1).map(|_| ())),
        (OptionScope::Producer, client.producer("s").set("batch_size", 1).map(|_| ())),
        (OptionScope::Consumer, client.consumer("c").set("prefetch", 1).map(|_| ())),
        (OptionScope::Reader, client.stream_reader("s").set("form", 1).map(|_| ())),
    ];
    for (scope, result) in refusals {
        let error = result.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert!(error.message().starts_with("unknown option; the options are "), "{error}");
        let known: Vec<_> =
            option_table().iter().filter(|row| row.scope == scope && row.is_listed()).collect();
        assert!(!known.is_empty());
        for row in known {
            assert!(error.message().contains(row.name), "{} of {}: {error}", row.name, scope.name());
        }
    }
}

#[test]
fn p22_invalid_values_name_the_option_and_its_range() {
    for (name, value, reason) in [
        ("request_timeout_ms", "0", "0 is outside 1 to"),
        ("channels_per_node", "65", "65 is outside 1 to 64"),
        ("lazy_connect", "maybe", "true or false"),
    ] {
        let error = client_builder().set(name, value).unwrap_err();
        assert_eq!((error.kind(), error.resource()), (ErrorKind::InvalidArgument, Some(name)));
        assert!(error.message().contains(reason), "{error}");
    }
}
