//! The server of the earlier release, and its features.

use crate::support::connect;
pub(crate) use crate::support::old_server::old_server;
use crate::support::old_server::skip;
use hstream_testkit::{ServerOptions, ServerProcess, Store, server_binary};
use hstreamdb_proto::api::{CommandQuery, ListQueriesRequest};
use hstreamdb_proto::metadata;
use std::path::{Path, PathBuf};

/// A feature that not every release has.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Feature {
    Sql,
    /// Dialect 2, with joins and parameters.
    StandardSql,
    PushQueries,
    NamedProducers,
    WorkQueues,
    RetentionChanges,
    /// Restoring the backup of a data directory to NATS.
    Imports,
    /// Declared columns, tables and the second plan.
    Tables,
    /// Idempotency keys and scheduled delivery.
    Annotations,
}

impl Feature {
    const ALL: [Feature; 9] = [
        Feature::Sql,
        Feature::StandardSql,
        Feature::PushQueries,
        Feature::NamedProducers,
        Feature::WorkQueues,
        Feature::RetentionChanges,
        Feature::Imports,
        Feature::Tables,
        Feature::Annotations,
    ];

    /// Starts a server and asks it whether it has this feature.
    pub(crate) async fn is_in(self, binary: &Path) -> bool {
        let folder = tempfile::tempdir().unwrap();
        let options = ServerOptions {
            binary: binary.into(),
            store: Store::Embedded,
            ..ServerOptions::new(folder.path())
        };
        let server = ServerProcess::start(&options).unwrap();
        let mut client = connect(server.port()).await;
        let capability = match self {
            Feature::Sql => return client.list_queries(ListQueriesRequest {}).await.is_ok(),
            Feature::Tables => {
                let stmt_text = "CREATE TABLE t (id BIGINT PRIMARY KEY);".to_owned();
                return client.execute_query(CommandQuery { stmt_text }).await.is_ok();
            }
            Feature::PushQueries => metadata::CAPABILITY_PUSH_QUERY,
            Feature::NamedProducers => metadata::CAPABILITY_NAMED_PRODUCERS,
            Feature::Annotations => metadata::CAPABILITY_ANNOTATED_APPENDS,
            Feature::WorkQueues => metadata::CAPABILITY_WORK_QUEUES,
            // These have no capability of their own. They came with the same release as this one.
            Feature::StandardSql | Feature::RetentionChanges | Feature::Imports => {
                metadata::CAPABILITY_SELECT
            }
        };
        let described = client.describe_cluster(()).await.unwrap();
        let announced = described.metadata().get(metadata::CAPABILITIES);
        announced.is_some_and(|list| list.to_str().unwrap().split(',').any(|name| name.trim() == capability))
    }
}

/// Returns the older server binary. Skips the test unless it has the features `with` and lacks the features `without`.
pub(crate) async fn old_server_that(with: &[Feature], without: &[Feature]) -> PathBuf {
    let old = old_server();
    for (features, wanted, word) in [(with, true, "with"), (without, false, "without")] {
        for feature in features {
            if feature.is_in(&old).await != wanted {
                skip(&format!("the test is for releases {word} {feature:?}"));
            }
        }
    }
    old
}

pub(crate) async fn old_server_with(features: &[Feature]) -> PathBuf {
    old_server_that(features, &[]).await
}

/// A feature that goes undetected would silently skip its tests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_feature_is_detected_in_this_release() {
    for feature in Feature::ALL {
        assert!(feature.is_in(&server_binary()).await, "{feature:?}");
    }
}
