//! What programs want to know, asked once for each of them.

use super::airbyte::{self, Spec};
use super::bench::Bench;
use super::registry::{ConnectorKind, Program};
use super::run::Failure;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::OnceCell;

/// The specifications of programs. A program that was replaced on the disk is asked again.
#[derive(Debug, Default)]
pub(super) struct Specs(Mutex<HashMap<(ConnectorKind, String), (Version, Asked)>>);

type Asked = Arc<OnceCell<Arc<Spec>>>;

/// Tells one file from another that took its place.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Version(PathBuf, Option<SystemTime>);

impl Specs {
    /// The specification of a program, which is started at `bench`. Several callers at once start it once.
    ///
    /// # Errors
    /// It could not be run, or gave no answer; the next call asks again.
    pub async fn get(
        &self,
        program: &Arc<Program>,
        bench: impl Future<Output = Result<Bench, Failure>>,
    ) -> Result<Arc<Spec>, Failure> {
        let changed = std::fs::metadata(&program.path).and_then(|data| data.modified()).ok();
        let version = Version(program.path.clone(), changed);
        let asked = {
            let mut specs = self.0.lock();
            let known = specs
                .entry((program.kind, program.target.clone()))
                .or_insert_with(|| (version.clone(), Asked::default()));
            if known.0 != version {
                *known = (version, Asked::default());
            }
            known.1.clone()
        };
        let spec = asked.get_or_try_init(|| async {
            let bench = bench.await?;
            let (answer, _) = airbyte::spec(&bench.launcher, program, &bench.folder, &bench.log).await;
            bench.clear().await;
            answer.map(Arc::new)
        });
        spec.await.cloned()
    }
}
