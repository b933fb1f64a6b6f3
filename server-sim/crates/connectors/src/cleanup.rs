//! Removes the files and keys that earlier processes and deleted connectors left behind.

use super::catalog::STATUSES;
use super::context::ConnectorContext;
use super::definition::TASKS;
use super::process::TaskFolder;
use super::scratch_dir::SCRATCH_PREFIX;
use hstream_store::concurrently;
use hstream_streams::error::Result;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Lists the task and scratch directories in `tasks`, ignoring other files. Call it before this
/// process creates any.
pub(super) async fn left(tasks: PathBuf) -> Vec<String> {
    let names = tokio::task::spawn_blocking(move || {
        let entries = std::fs::read_dir(tasks)?;
        entries.map(|entry| Ok(entry?.file_name())).collect::<std::io::Result<Vec<_>>>()
    });
    // A missing directory has nothing to clean up.
    let Ok(Ok(names)) = names.await else { return Vec::new() };
    let ours = |name: &String| name.starts_with(SCRATCH_PREFIX) || is_task(name);
    names.into_iter().filter_map(|name| name.into_string().ok()).filter(ours).collect()
}

/// Kills the orphans of an earlier server process, and removes the directories of deleted tasks.
pub(super) async fn sweep(context: &ConnectorContext, left: Vec<String>) {
    let known: BTreeSet<String> = {
        let catalog = context.catalog.read();
        catalog.definitions().map(|definition| definition.task.clone()).collect()
    };
    for name in left {
        let swept = async {
            let folder = TaskFolder::open(&context.tasks, &name).await?;
            if known.contains(&name) { folder.end_leftovers().await } else { folder.remove().await }
        };
        if let Err(error) = swept.await {
            tracing::warn!(task = name, %error, "cannot clean up the directory of a connector");
        }
    }
}

/// Removes the checkpoints and statuses of connectors that no longer exist.
pub(super) async fn clean(context: &ConnectorContext) -> Result<()> {
    // List these before the definitions, because a connector's definition is written before its
    // other keys.
    let kept = context.meta.list(TASKS).await?;
    let statuses = context.meta.list(STATUSES).await?;
    context.catalog.catch_up().await?;
    let (tasks, names): (BTreeSet<String>, BTreeSet<String>) = {
        let catalog = context.catalog.read();
        let all = catalog.definitions();
        all.map(|definition| (definition.task.clone(), definition.name.clone())).unzip()
    };
    let of_task = |key: &str| {
        let task = key.strip_prefix(TASKS).and_then(|key| key.split('/').next());
        task.is_some_and(|task| tasks.contains(task))
    };
    let of_name = |key: &str| key.strip_prefix(STATUSES).is_some_and(|name| names.contains(name));
    let kept = kept.iter().filter(|(key, _)| !of_task(key));
    let statuses = statuses.iter().filter(|(key, _)| !of_name(key));
    let keys = kept.chain(statuses).map(|(key, _)| key.clone()).collect();
    Ok(concurrently::delete_all(&*context.meta, keys).await?)
}

/// Returns whether `name` is a task id, which is a UUID.
fn is_task(name: &str) -> bool {
    let dashes = [8, 13, 18, 23];
    let fits = |(index, byte): (usize, u8)| match dashes.contains(&index) {
        true => byte == b'-',
        false => byte.is_ascii_hexdigit(),
    };
    name.len() == 36 && name.bytes().enumerate().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_uuid_named_folders_count_as_task_folders() {
        assert!(is_task("9f3c1c1e-0d6c-4f5e-8a3b-2f0c7f1f9a10"));
        for other in
            ["", "data", "9f3c1c1e-0d6c-4f5e-8a3b-2f0c7f1f9a1", "9f3c1c1e00d6c04f5e08a3b02f0c7f1f9a10"]
        {
            assert!(!is_task(other), "{other:?}");
        }
    }
}
