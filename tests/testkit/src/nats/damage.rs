//! Damages the files of a NATS server, as a failing disk or an interrupted copy does.

use super::servers::Nats;
use anyhow::{Context as _, Result};
use std::path::{Path, PathBuf};

/// Damage to the block file that holds a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BlockDamage {
    /// One bit of the message is flipped.
    Flip,
    /// The file ends inside the message.
    Truncate,
    /// The file is deleted.
    Remove,
}

impl Nats {
    /// Damages the newest message of a stream that contains `text`, in its subject, headers or payload. The peer must
    /// be stopped.
    ///
    /// # Errors
    /// If the peer's files have no such message, or cannot be changed.
    pub fn damage(&self, peer: usize, stream: &str, text: &str, damage: BlockDamage) -> Result<()> {
        for path in blocks(&self.data(peer), stream)?.into_iter().rev() {
            let mut bytes = std::fs::read(&path)?;
            let Some(start) = bytes.windows(text.len()).rposition(|window| window == text.as_bytes()) else {
                continue;
            };
            let middle = start + text.len() / 2;
            match damage {
                BlockDamage::Flip => bytes[middle] ^= 1,
                BlockDamage::Truncate => bytes.truncate(middle),
                BlockDamage::Remove => return Ok(std::fs::remove_file(path)?),
            }
            return Ok(std::fs::write(path, bytes)?);
        }
        anyhow::bail!("no block of {stream} on peer {peer} contains {text:?}")
    }

    /// Flips a bit in the Raft snapshots of all streams on a stopped peer, and returns their number.
    ///
    /// # Errors
    /// If the files cannot be changed.
    pub fn damage_snapshots(&self, peer: usize) -> Result<usize> {
        let mut damaged = 0;
        for group in entries(&self.data(peer).join("jetstream/$SYS/_js_"))? {
            if group.ends_with("_meta_") {
                continue;
            }
            for path in entries(&group.join("snapshots")).unwrap_or_default() {
                let mut bytes = std::fs::read(&path)?;
                let middle = bytes.len() / 2;
                *bytes.get_mut(middle).context("a snapshot is empty")? ^= 1;
                std::fs::write(path, bytes)?;
                damaged += 1;
            }
        }
        Ok(damaged)
    }

    /// Makes the creation of a stream's next block file fail on a running peer.
    ///
    /// # Errors
    /// If the peer has no files of the stream, or they cannot be changed.
    pub fn fail_next_block(&self, peer: usize, stream: &str) -> Result<()> {
        let newest = blocks(&self.data(peer), stream)?.pop().context("the stream has no block")?;
        let number: u64 = newest.file_stem().unwrap_or_default().to_string_lossy().parse()?;
        Ok(std::fs::create_dir(newest.with_file_name(format!("{}.blk", number + 1)))?)
    }

    /// Gives a running peer an empty disk, and starts it again. Does not wait until it is ready.
    ///
    /// # Errors
    /// Those of [`Nats::stop`] and [`Nats::restart`].
    pub fn replace(&self, peer: usize) -> Result<()> {
        self.stop(peer)?;
        std::fs::remove_dir_all(self.data(peer))?;
        self.restart(peer)
    }
}

/// Returns the block files of a stream in any account, oldest first.
fn blocks(data: &Path, stream: &str) -> Result<Vec<PathBuf>> {
    let accounts = entries(&data.join("jetstream"))?;
    let mut folders = accounts.iter().map(|account| account.join("streams").join(stream).join("msgs"));
    let folder = folders.find(|folder| folder.is_dir()).with_context(|| format!("no files of {stream}"))?;
    let mut numbered = Vec::new();
    for path in entries(&folder)? {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if let Some(number) = name.strip_suffix(".blk").and_then(|number| number.parse::<u64>().ok()) {
            numbered.push((number, path));
        }
    }
    numbered.sort();
    Ok(numbered.into_iter().map(|(_, path)| path).collect())
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    std::fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}
