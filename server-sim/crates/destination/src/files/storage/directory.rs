//! Publishes files in a directory by renaming them.
//!
//! A lock cannot protect the manifest, because a frozen run would keep it. Instead, each revision is a file
//! `<revision>.manifest`, and the empty file `<revision>.head` marks the current one. Of two runs that rename the same
//! head, only one succeeds.

use super::{Publication, StagedFile, Storage, file_failure};
use crate::files::names;
use hstream_airbyte::{
    failure::{Failure, Result},
    permissions::Permissions,
};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, ErrorKind, Write as _},
    path::{Path, PathBuf},
    rc::Rc,
};

const HEAD: &str = ".head";
const MANIFEST: &str = ".manifest";
/// Attempts to read the manifest while another run replaces it.
const LOAD_ATTEMPTS: usize = 10;

pub struct Directory {
    root: PathBuf,
    /// The folder of the manifest and the spool files.
    state: PathBuf,
    revision: Option<String>,
    permissions: Rc<Permissions>,
}

impl Directory {
    pub fn new(root: &Path, state: &str, permissions: Rc<Permissions>) -> Result<Directory> {
        let state = permissions.file(&root.join(state).to_string_lossy(), true)?;
        Ok(Directory { root: root.to_owned(), state, revision: None, permissions })
    }

    /// Returns the parent of the state folder, and the start of the names under which that folder is prepared there.
    fn drafts(&self) -> (&Path, String) {
        let name = self.state.file_name().unwrap_or_default();
        (self.state.parent().unwrap_or(&self.root), format!(".{}+", name.display()))
    }

    fn path(&self, revision: &str, extension: &str) -> PathBuf {
        self.state.join(format!("{revision}{extension}"))
    }

    /// Creates the state folder together with its first revision, unless it has one.
    fn create(&self, revision: &str, manifest: &[u8]) -> io::Result<bool> {
        let (parent, prefix) = self.drafts();
        let new = parent.join(prefix + revision);
        create_folders(&new)?;
        let renamed = write_synced(&new.join(format!("{revision}{MANIFEST}")), manifest)
            .and_then(|()| write_synced(&new.join(format!("{revision}{HEAD}")), b""))
            .and_then(|()| sync(&new))
            .and_then(|()| fs::rename(&new, &self.state));
        let Err(error) = renamed else { return sync(parent).map(|()| true) };
        let _ = fs::remove_dir_all(&new);
        match error.kind() {
            ErrorKind::DirectoryNotEmpty | ErrorKind::AlreadyExists => Ok(false),
            _ => Err(error),
        }
    }

    fn replace(&self, old: &str, revision: &str, manifest: &[u8]) -> io::Result<bool> {
        let renamed = write_synced(&self.path(revision, MANIFEST), manifest)
            .and_then(|()| sync(&self.state))
            .and_then(|()| fs::rename(self.path(old, HEAD), self.path(revision, HEAD)));
        match renamed {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            renamed => renamed?,
        }
        sync(&self.state)?;
        // The sweep of the next run tries again.
        let _ = fs::remove_file(self.path(old, MANIFEST));
        Ok(true)
    }
}

impl Storage for Directory {
    fn load(&mut self) -> Result<Option<Vec<u8>>> {
        let fail = |error: io::Error| Failure::file(&format!("read {}", self.state.display()), &error);
        for _ in 0..LOAD_ATTEMPTS {
            let names = match list(&self.state) {
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                names => names.map_err(fail)?,
            };
            if names.is_empty() {
                self.revision = None;
                return Ok(None);
            }
            let Some(revision) = names.iter().find_map(|name| name.strip_suffix(HEAD)) else { continue };
            match fs::read(self.path(revision, MANIFEST)) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                manifest => {
                    self.revision = Some(revision.to_owned());
                    return manifest.map(Some).map_err(fail);
                }
            }
        }
        Err(Failure::transient(format!(
            "{} has no current manifest; if this persists, remove that folder, which may duplicate the records of one commit",
            self.state.display()
        )))
    }

    fn swap(&mut self, revision: &str, manifest: &[u8]) -> Result<bool> {
        let swapped = match &self.revision {
            Some(old) => self.replace(old, revision, manifest),
            None => self.create(revision, manifest),
        };
        let swapped = swapped.map_err(|error| file_failure("write to", &self.state, &error))?;
        if swapped {
            self.revision = Some(revision.to_owned());
        }
        Ok(swapped)
    }

    fn spool(&self) -> &Path {
        &self.state
    }

    fn reserve(&self, _: &mut [StagedFile]) -> Result<bool> {
        Ok(false)
    }

    fn stage(&self, files: &mut [StagedFile]) -> Result<()> {
        let mut paths = files.iter().map(|file| self.state.join(&file.spool));
        paths.try_for_each(|path| sync(&path).map_err(|error| file_failure("write", &path, &error)))
    }

    fn publish(&self, files: &[StagedFile]) -> Result<Vec<Publication>> {
        let mut folders = BTreeSet::new();
        let mut results = Vec::new();
        for file in files {
            let source = self.state.join(&file.spool);
            let target = self.permissions.file(&self.root.join(&file.target).to_string_lossy(), false)?;
            let folder = target.parent().unwrap_or(&self.root);
            let rename = || create_folders(folder).and_then(|()| fs::rename(&source, &target));
            let is_missing = |path: &Path| path.try_exists().is_ok_and(|exists| !exists);
            let renamed = if is_missing(&source) { Err(ErrorKind::NotFound.into()) } else { rename() };
            results.push(match renamed {
                Ok(()) => Publication::Done,
                Err(error) if !is_missing(&source) => return Err(file_failure("publish", &target, &error)),
                Err(_) if is_missing(&target) => Publication::Absent,
                Err(_) => Publication::Done,
            });
            folders.insert(folder.to_owned());
        }
        for folder in folders {
            // The user may have taken the folder already.
            if let Err(error) = sync(&folder)
                && error.kind() != ErrorKind::NotFound
            {
                return Err(file_failure("write to", &folder, &error));
            }
        }
        Ok(results)
    }

    /// Has nothing to do: staged files neither expire nor need a reservation, and `sweep` removes them.
    fn discard(&self, _: &[StagedFile], _: bool) -> Result<()> {
        Ok(())
    }

    fn sweep(&self, is_unused: &dyn Fn(&str) -> bool) {
        for name in list(&self.state).unwrap_or_default().iter().filter(|name| is_unused(name)) {
            let _ = fs::remove_file(self.state.join(name));
        }
        let (parent, prefix) = self.drafts();
        for name in list(parent).unwrap_or_default().iter().filter(|name| name.starts_with(&prefix)) {
            let _ = fs::remove_dir_all(parent.join(name));
        }
    }
}

/// Checks that `root` is writable or can be created. Creates only the operator's directory `exports`.
pub fn check(exports: &Path, root: &Path) -> Result<()> {
    let probe = || {
        create_folders(exports)?;
        let existing = root.ancestors().find(|folder| folder.symlink_metadata().is_ok()).unwrap_or(exports);
        let probe = existing.join(format!(".hstream-check-{}", names::token()));
        let written = write_synced(&probe, b"\n");
        written.and(fs::remove_file(&probe))
    };
    probe().map_err(|error| Failure::file(&format!("write to the folder {}", root.display()), &error))
}

fn list(folder: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn write_synced(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(contents)?;
    file.sync_all()
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Creates a folder and its missing ancestors durably.
fn create_folders(folder: &Path) -> io::Result<()> {
    let folder = std::path::absolute(folder)?;
    let missing = folder.ancestors().take_while(|folder| !folder.exists()).count();
    fs::create_dir_all(&folder)?;
    folder.ancestors().skip(1).take(missing).try_for_each(sync)
}
