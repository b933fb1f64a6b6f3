//! Publishes sets of files exactly once.
//!
//! Each stream of a connector has a manifest beside its files, which changes only by compare-and-swap. A commit
//!
//! 1. stages the files, so that they are durable but invisible;
//! 2. writes their names and the last record of each shard to the manifest, which decides the commit;
//! 3. publishes them, which consumes the staged files;
//! 4. removes their names from the manifest.
//!
//! A run starts by raising the manifest's epoch, so no earlier run can decide another commit. It then finishes a
//! decided commit, or discards an undecided one. Neither step depends on the published files, which users may take.

#[cfg(test)]
mod tests;

use super::{
    names,
    parquet::ColumnHistory,
    positions::Positions,
    storage::{Publication, StagedFile, Storage},
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, path::PathBuf, time::Duration};

const FORMAT: u32 = 1;
/// Attempts to take over while an earlier run is still committing.
const TAKEOVER_ATTEMPTS: usize = 10;

#[derive(Debug, Default, Serialize, Deserialize)]
struct Manifest {
    format: u32,
    /// The number of runs so far.
    epoch: u64,
    /// The catalog's generation, which rises when the user resets the sink.
    generation: u64,
    /// A name that differs for every write.
    revision: String,
    /// The time in the names of the newest files.
    time_ms: i64,
    /// The positions of the finished commits.
    shards: Positions,
    /// The types in the Parquet files. A reset keeps them, because it keeps the files.
    #[serde(flatten)]
    history: ColumnHistory,
    commit: Option<Commit>,
}

impl Manifest {
    /// Starts a run. A new generation writes all records again.
    fn start(&mut self, generation: u64) -> Result<()> {
        if generation < self.generation {
            return Err(Failure::transient(
                "the sink was reset after this run had started; if the server was restored from a backup, create the sink again",
            ));
        }
        if generation > self.generation {
            self.shards = Positions::default();
            if let Some(commit) = &mut self.commit {
                commit.shards = Positions::default();
            }
        }
        (self.format, self.generation, self.epoch) = (FORMAT, generation, self.epoch.saturating_add(1));
        Ok(())
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Commit {
    phase: Phase,
    files: Vec<StagedFile>,
    /// The positions including these files.
    shards: Positions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Phase {
    /// The files are listed only so that a later run can discard them.
    Staging,
    Decided,
    /// These files of a decided commit could not be published. No state has covered them, so their records come again.
    Withdrawn,
}

/// Says whether a decided commit may have been published before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Attempt {
    First,
    AfterTakeover,
}

pub struct Committer {
    storage: Box<dyn Storage>,
    manifest: Manifest,
    run: String,
    /// The number of spool files and revisions that this run has named.
    named: u64,
}

impl Committer {
    /// Fences the earlier runs, and completes or discards their work.
    pub fn take_over(storage: Box<dyn Storage>, generation: u64) -> Result<Committer> {
        let mut this = Committer { storage, manifest: Manifest::default(), run: names::token(), named: 0 };
        for _ in 0..TAKEOVER_ATTEMPTS {
            this.manifest =
                this.storage.load()?.map_or_else(|| Ok(Manifest::default()), |text| parse(&text))?;
            this.manifest.start(generation)?;
            if this.try_save()? {
                this.settle(Attempt::AfterTakeover)?;
                // A later run may have taken over by now, so its files must stay.
                let epoch =
                    |name: &str| name.split_once('-').and_then(|(epoch, _)| epoch.parse::<u64>().ok());
                this.storage.sweep(&|name| epoch(name).is_some_and(|epoch| epoch < this.manifest.epoch));
                return Ok(this);
            }
        }
        Err(Failure::transient("another run of this connector keeps writing the same files"))
    }

    /// Returns the last published record of each shard.
    pub fn positions(&self) -> &Positions {
        &self.manifest.shards
    }

    /// Returns the columns of the files. The next commit stores any change.
    pub fn history(&mut self) -> &mut ColumnHistory {
        &mut self.manifest.history
    }

    /// Returns an unused path for an unfinished file.
    pub fn spool_path(&mut self) -> PathBuf {
        let name = self.next_name();
        self.storage.spool().join(name + ".tmp")
    }

    /// Publishes spool files, each in the folder that is given with it. They hold the records up to `positions`.
    pub fn commit(
        &mut self,
        files: Vec<(PathBuf, String)>,
        extension: &str,
        positions: &Positions,
    ) -> Result<()> {
        // Names must keep their order even if the clock is set back.
        self.manifest.time_ms = now_ms().max(self.manifest.time_ms.saturating_add(1));
        let name = names::file(self.manifest.time_ms, &self.run, extension);
        let staged = files.into_iter().map(|(path, folder)| StagedFile {
            target: folder + &name,
            spool: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            ..StagedFile::default()
        });
        let mut files: Vec<StagedFile> = staged.collect();
        if let Err(failure) = self.stage(&mut files, positions) {
            // The manifest may not list these files, so no later run could discard them.
            let _ = self.storage.discard(&files, false);
            return Err(failure);
        }
        self.manifest.commit = Some(Commit { phase: Phase::Decided, files, shards: positions.clone() });
        self.save()?;
        self.settle(Attempt::First)?;
        if self.positions() != positions {
            return Err(Failure::transient(
                "an unpublished file is damaged or gone; the next attempt writes its records again",
            ));
        }
        Ok(())
    }

    fn stage(&mut self, files: &mut [StagedFile], positions: &Positions) -> Result<()> {
        if self.storage.reserve(files)? {
            let commit = Commit { phase: Phase::Staging, files: files.to_vec(), shards: positions.clone() };
            self.manifest.commit = Some(commit);
            self.save()?;
        }
        self.storage.stage(files)
    }

    /// Brings the manifest's commit to its end.
    fn settle(&mut self, attempt: Attempt) -> Result<()> {
        while let Some(commit) = self.manifest.commit.take() {
            match commit.phase {
                Phase::Decided => self.publish(commit, attempt)?,
                phase => self.storage.discard(&commit.files, phase == Phase::Withdrawn)?,
            }
            self.save()?;
        }
        Ok(())
    }

    /// Publishes a decided commit, and updates the manifest in memory.
    fn publish(&mut self, Commit { files, shards, .. }: Commit, attempt: Attempt) -> Result<()> {
        let results = self.storage.publish(&files)?;
        let age_ms = now_ms().saturating_sub(self.manifest.time_ms);
        let may_have_expired =
            Duration::from_millis(age_ms.try_into().unwrap_or(0)) > self.storage.staged_lifetime();
        let mut lost = Vec::new();
        let mut folders = BTreeSet::new();
        for (file, result) in files.into_iter().zip(results) {
            let target = &file.target;
            let is_lost = match result {
                Publication::Done => false,
                Publication::Damaged => true,
                Publication::Absent if attempt == Attempt::First => true,
                Publication::Absent | Publication::Unknown => may_have_expired,
            };
            if is_lost {
                let text = format!(
                    "the unpublished file {target} is damaged or gone; its records are written again"
                );
                output::log("WARN", &text)?;
                lost.push(file);
                continue;
            }
            if result != Publication::Done {
                warn_of_missing_file(target)?;
            }
            folders.insert(names::partition_of(target));
        }
        if lost.is_empty() {
            self.manifest.shards = shards;
        } else {
            self.manifest.shards.add_partial(shards, folders);
            self.manifest.commit =
                Some(Commit { phase: Phase::Withdrawn, files: lost, shards: Positions::default() });
        }
        Ok(())
    }

    fn save(&mut self) -> Result<()> {
        self.try_save()?.then_some(()).ok_or_else(|| {
            Failure::transient(
                "another run of this connector has taken over, or a program has removed the folder _hstream; the next attempt resumes from the last commit",
            )
        })
    }

    fn try_save(&mut self) -> Result<bool> {
        self.manifest.revision = self.next_name();
        let text = serde_json::to_vec(&self.manifest)
            .map_err(|error| Failure::system(format!("cannot encode the manifest: {error}")))?;
        self.storage.swap(&self.manifest.revision, &text)
    }

    fn next_name(&mut self) -> String {
        self.named += 1;
        format!("{}-{}-{}", self.manifest.epoch, self.run, self.named)
    }
}

/// The status keeps the last of these warnings, and the log has all of them.
fn warn_of_missing_file(target: &str) -> Result<()> {
    let text = format!(
        "the publication of {target} was interrupted, and the file does not exist; it counts as published and moved. \
         If no program has taken it, its records are missing: reset the sink"
    );
    output::warn("missing file", &text)
}

fn parse(text: &[u8]) -> Result<Manifest> {
    serde_json::from_slice(text).ok().filter(|manifest: &Manifest| manifest.format == FORMAT).ok_or_else(|| {
        Failure::config(
            "this connector's manifest in the folder _hstream is damaged or from a later release; remove the connector's folder there, which may duplicate the records of one commit",
        )
    })
}

fn now_ms() -> i64 {
    chrono::Utc::now().timestamp_millis()
}
