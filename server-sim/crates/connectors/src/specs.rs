//! A cache of the programs' specifications.

use super::airbyte::{self, Description};
use super::manifest;
use super::registry::{ConnectorKind, Program};
use super::run::Failure;
use super::scratch_dir::ScratchDir;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::OnceCell;

/// The cached specifications. An entry is refreshed when its executable or its manifest changes.
#[derive(Debug, Default)]
pub(super) struct Specs(Mutex<HashMap<(ConnectorKind, String), (Version, CachedSpec)>>);

type CachedSpec = Arc<OnceCell<Arc<Description>>>;

/// The path and modification time of an executable, and the version of its manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Version(PathBuf, Option<SystemTime>, Option<(SystemTime, u64)>);

impl Specs {
    /// Returns a program's specification. On a cache miss, reads its manifest or runs `spec` in `scratch_dir`, once
    /// for all concurrent callers.
    ///
    /// # Errors
    /// The program could not be run or did not answer, or its manifest is unusable. Errors are not cached.
    pub async fn get(
        &self,
        program: &Arc<Program>,
        scratch_dir: impl Future<Output = Result<ScratchDir, Failure>>,
    ) -> Result<Arc<Description>, Failure> {
        let changed = std::fs::metadata(&program.path).and_then(|data| data.modified()).ok();
        let version = Version(program.path.clone(), changed, manifest::version(program));
        let asked = {
            let mut specs = self.0.lock();
            let known = specs
                .entry((program.kind, program.target.clone()))
                .or_insert_with(|| (version.clone(), CachedSpec::default()));
            if known.0 != version {
                *known = (version, CachedSpec::default());
            }
            known.1.clone()
        };
        let spec = asked.get_or_try_init(|| async {
            if let Some(path) = manifest::path(program) {
                return manifest::describe(program, path).await.map(Arc::new);
            }
            let scratch_dir = scratch_dir.await?;
            let (answer, _) = airbyte::command::describe(
                &scratch_dir.launcher,
                program,
                &scratch_dir.folder,
                &scratch_dir.log,
            )
            .await;
            scratch_dir.clear().await;
            answer.map(Arc::new)
        });
        spec.await.cloned()
    }
}
