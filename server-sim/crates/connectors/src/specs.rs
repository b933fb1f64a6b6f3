//! What programs want to know, asked once for each of them.

use super::airbyte::{self, Spec};
use super::registry::{ConnectorKind, Program};
use super::run::Failure;
use super::scratch_dir::ScratchDir;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::OnceCell;

/// The specifications of programs. A program that was replaced on the disk is asked again.
#[derive(Debug, Default)]
pub(super) struct Specs(Mutex<HashMap<(ConnectorKind, String), (Version, CachedSpec)>>);

type CachedSpec = Arc<OnceCell<Arc<Spec>>>;

/// Tells one file from another that took its place.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Version(PathBuf, Option<SystemTime>);

impl Specs {
    /// The specification of a program, which is started at `scratch_dir`. Several callers at once start it once.
    ///
    /// # Errors
    /// It could not be run, or gave no answer; the next call asks again.
    pub async fn get(
        &self,
        program: &Arc<Program>,
        scratch_dir: impl Future<Output = Result<ScratchDir, Failure>>,
    ) -> Result<Arc<Spec>, Failure> {
        let changed = std::fs::metadata(&program.path).and_then(|data| data.modified()).ok();
        let version = Version(program.path.clone(), changed);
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
            let scratch_dir = scratch_dir.await?;
            let (answer, _) =
                airbyte::spec(&scratch_dir.launcher, program, &scratch_dir.folder, &scratch_dir.log).await;
            scratch_dir.clear().await;
            answer.map(Arc::new)
        });
        spec.await.cloned()
    }
}
