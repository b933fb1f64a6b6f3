//! The server of the earlier release, and its features.

use crate::support::connect;
use hstream_server::cluster::releases::is_too_old;
use hstream_testkit::{ServerOptions, ServerProcess, Store, server_binary};
use hstreamdb_proto::api::{CommandQuery, ListQueriesRequest};
use hstreamdb_proto::metadata;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The exit status that `dev/upgrade.sh` counts as skipped, as Automake does.
const SKIPPED: i32 = 77;

/// Ends a test that does not apply to the older server. The test harness cannot skip a running test, so the script
/// gives each test its own process.
fn skip(reason: &str) -> ! {
    println!("skipped: {reason}");
    std::process::exit(SKIPPED)
}

/// Returns the path of the older server binary.
pub(crate) fn old_server() -> PathBuf {
    std::env::var_os("HSTREAM_OLD_SERVER").expect("dev/upgrade.sh sets HSTREAM_OLD_SERVER").into()
}

pub(crate) fn old_version() -> String {
    let output = Command::new(old_server()).arg("--version").output().unwrap().stdout;
    String::from_utf8(output).unwrap().split_whitespace().nth(1).unwrap().to_owned()
}

/// Returns the older server binary. Skips the test unless it may share a cluster with this release.
pub(crate) fn preceding_server() -> PathBuf {
    if is_too_old(&old_version()) {
        skip("the test is for the preceding release");
    }
    old_server()
}

/// Returns the older server binary. Skips the test if it may share a cluster with this release.
pub(crate) fn too_old_server() -> PathBuf {
    if !is_too_old(&old_version()) {
        skip("the test is for releases before the preceding one");
    }
    old_server()
}

/// A feature that not every release has.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Feature {
    Sql,
    /// Dialect 2, with joins and parameters.
    StandardSql,
    NamedProducers,
    WorkQueues,
    RetentionChanges,
    /// Restoring the backup of a data directory to NATS.
    Imports,
    /// Declared columns, tables and the second plan.
    Tables,
    /// Idempotency keys and scheduled delivery.
    Annotations,
    /// Holds, job queues, mirrors, and queries that follow the change log of a table.
    ChangeLogs,
    /// Cancelled jobs, indexes, online replacement and the corrected expressions.
    Cancellations,
}

impl Feature {
    const ALL: [Feature; 10] = [
        Feature::Sql,
        Feature::StandardSql,
        Feature::NamedProducers,
        Feature::WorkQueues,
        Feature::RetentionChanges,
        Feature::Imports,
        Feature::Tables,
        Feature::Annotations,
        Feature::ChangeLogs,
        Feature::Cancellations,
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
            Feature::NamedProducers => metadata::CAPABILITY_NAMED_PRODUCERS,
            Feature::Annotations | Feature::ChangeLogs => metadata::CAPABILITY_ANNOTATED_APPENDS,
            Feature::Cancellations => metadata::CAPABILITY_EDITION_2027,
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
