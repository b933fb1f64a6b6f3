//! Interrupts commits in a real directory before each operation, and between the files of one publication.

use super::*;
use crate::files::{positions::RecordId, storage::directory::Directory};
use hstream_airbyte::permissions::Permissions;
use hstream_testkit::sample;
use std::{cell::Cell, fs, path::Path, rc::Rc};

/// A `Storage` decorator that calls `hook` before each step. An error of the hook acts as a kill.
struct Interrupted {
    storage: Directory,
    hook: Rc<dyn Fn() -> Result<()>>,
}

impl Storage for Interrupted {
    fn load(&mut self) -> Result<Option<Vec<u8>>> {
        (self.hook)().and_then(|()| self.storage.load())
    }

    fn swap(&mut self, revision: &str, manifest: &[u8]) -> Result<bool> {
        (self.hook)().and_then(|()| self.storage.swap(revision, manifest))
    }

    fn spool(&self) -> &Path {
        self.storage.spool()
    }

    fn reserve(&self, files: &mut [StagedFile]) -> Result<bool> {
        self.storage.reserve(files)
    }

    fn stage(&self, files: &mut [StagedFile]) -> Result<()> {
        (self.hook)().and_then(|()| self.storage.stage(files))
    }

    fn publish(&self, files: &[StagedFile]) -> Result<Vec<Publication>> {
        let results = files.chunks(1).map(|file| (self.hook)().and_then(|()| self.storage.publish(file)));
        Ok(results.collect::<Result<Vec<_>>>()?.concat())
    }

    fn discard(&self, files: &[StagedFile], published: bool) -> Result<()> {
        self.storage.discard(files, published)
    }

    fn sweep(&self, is_unused: &dyn Fn(&str) -> bool) {
        if (self.hook)().is_ok() {
            self.storage.sweep(is_unused);
        }
    }
}

/// Delivers the records 0 to 3, two for each commit, and calls `interrupt` before the step with the number `step`.
/// Returns whether the run has reached that step.
fn run(root: &Path, step: usize, interrupt: impl Fn() -> Result<()> + 'static) -> bool {
    let steps = Rc::new(Cell::new(0));
    let counted = steps.clone();
    let hook = Rc::new(move || if counted.replace(counted.get() + 1) == step { interrupt() } else { Ok(()) });
    let permissions = Permissions { files: Some(root.to_owned()), ..Permissions::default() };
    let storage = Interrupted { storage: Directory::new(root, "state", Rc::new(permissions)).unwrap(), hook };
    let ended = Committer::take_over(Box::new(storage), 1).and_then(|mut committer| {
        let mut positions = committer.positions().clone();
        for batch in 0..2 {
            let mut files = Vec::new();
            for index in 0..2 {
                let id = RecordId { shard: 1, batch, index };
                let is_written = positions.covers(id, 0);
                let is_published =
                    positions.covers_partially(id, 0, || names::partition_of(&format!("out/n={index}/")));
                if !is_written {
                    positions.advance(id, 0);
                }
                if !is_written && !is_published {
                    let path = committer.spool_path();
                    fs::write(&path, (batch * 2 + index).to_string()).unwrap();
                    files.push((path, format!("out/n={index}/")));
                }
            }
            if !files.is_empty() {
                committer.commit(files, "txt", &positions)?;
            }
        }
        Ok(())
    });
    let is_reached = steps.get() > step;
    assert!(is_reached || ended.is_ok(), "{ended:?}");
    is_reached
}

fn kill() -> Result<()> {
    Err(Failure::system("killed"))
}

/// Moves the published files away, as a loader does.
fn take_files(root: &Path) {
    let taken = root.join("taken");
    fs::create_dir_all(&taken).unwrap();
    for folder in fs::read_dir(root.join("out")).into_iter().flatten() {
        for file in fs::read_dir(folder.unwrap().path()).unwrap() {
            fs::rename(file.unwrap().path(), taken.join(names::token())).unwrap();
        }
    }
    let _ = fs::remove_dir_all(root.join("out"));
}

fn finish_and_verify(root: &Path, case: &str) {
    take_files(root);
    run(root, usize::MAX, kill);
    take_files(root);
    let files = fs::read_dir(root.join("taken")).unwrap();
    let mut records: Vec<String> =
        files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    records.sort();
    assert_eq!(records, ["0", "1", "2", "3"], "{case}");
    assert_eq!(
        fs::read_dir(root.join("state")).unwrap().count(),
        2,
        "only the manifest and its head stay: {case}"
    );
}

/// The steps of a run in an empty directory: three to take over, and five for each commit.
const STEPS: usize = 13;

#[test]
fn two_kills_at_any_steps_publish_each_record_once() {
    for first in 0..STEPS {
        for second in sample::every(3, 0..8) {
            let root = tempfile::tempdir().unwrap();
            assert!(run(root.path(), first, kill));
            take_files(root.path());
            run(root.path(), second, kill);
            finish_and_verify(root.path(), &format!("kills at {first} and {second}"));
        }
    }
    assert!(!run(tempfile::tempdir().unwrap().path(), STEPS, kill), "the test has covered every step");
}

#[test]
fn a_run_that_resumes_after_a_takeover_adds_and_removes_nothing() {
    for frozen in 0..STEPS {
        // The later run is itself interrupted, so the earlier one finds its unfinished work.
        for killed in sample::every(3, 2..STEPS + 1) {
            let root = tempfile::tempdir().unwrap();
            let path = root.path().to_owned();
            run(root.path(), frozen, move || {
                run(&path, killed, kill);
                take_files(&path);
                Ok(())
            });
            finish_and_verify(root.path(), &format!("frozen at {frozen}, successor killed at {killed}"));
        }
    }
}

#[test]
fn a_staged_file_that_is_removed_before_its_publication_is_written_again() {
    // The steps before the first and the second file of the first commit are published.
    for step in [5, 6] {
        let root = tempfile::tempdir().unwrap();
        let state = root.path().join("state");
        let remove_staged_files = move || {
            let paths = fs::read_dir(&state).unwrap().map(|file| file.unwrap().path());
            let staged =
                Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|end| end == "tmp")));
            assert_eq!(staged.len(), 7 - step);
            staged.iter().for_each(|path| fs::remove_file(path).unwrap());
            Ok(())
        };
        assert!(run(root.path(), step, remove_staged_files));
        finish_and_verify(root.path(), &format!("removed at {step}"));
    }
}
