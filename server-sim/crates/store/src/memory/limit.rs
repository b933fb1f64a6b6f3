//! Finds the memory limit, and derives the sizes of buffers from it.

use super::{cgroup, usage};
use rustix::process::{Resource, getrlimit};
use std::fmt;
use std::sync::{LazyLock, OnceLock};

/// From this limit on, buffers and caches have their full sizes.
const FULL_SIZE_LIMIT: usize = 2 << 30;
/// Buffers and caches keep at least this fraction of their full sizes.
const MAX_DIVISOR: usize = 8;

static DETECTED: LazyLock<SystemLimits> = LazyLock::new(SystemLimits::read);
static CONFIGURED: OnceLock<MemoryLimit> = OnceLock::new();

/// The origin of a [`MemoryLimit`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LimitSource {
    /// The server's configuration.
    Setting,
    /// The control group of the process, or an ancestor of it.
    Cgroup,
    /// `RLIMIT_DATA`.
    DataLimit,
    /// `RLIMIT_AS`, less the size of the program and its libraries.
    AddressSpaceLimit,
    /// The physical memory.
    Machine,
    /// The system reports no limit.
    Unknown,
}

impl fmt::Display for LimitSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LimitSource::Setting => "--memory-limit",
            LimitSource::Cgroup => "the cgroup",
            LimitSource::DataLimit => "RLIMIT_DATA",
            LimitSource::AddressSpaceLimit => "RLIMIT_AS",
            LimitSource::Machine => "the machine",
            LimitSource::Unknown => "no setting",
        })
    }
}

/// The memory that the process may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryLimit {
    /// The limit, or `usize::MAX` if there is none.
    pub bytes: usize,
    /// Its origin.
    pub source: LimitSource,
    /// Whether an rlimit is near. It also counts memory that is mapped but was never written, such as spare capacity.
    pub counts_mappings: bool,
}

impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.source {
            LimitSource::Unknown => f.write_str("none"),
            source => write!(f, "{} MiB (from {source})", self.bytes >> 20),
        }
    }
}

/// The limits that the operating system sets, in bytes.
#[derive(Debug, Clone, Copy, Default)]
struct SystemLimits {
    machine: Option<usize>,
    cgroup: Option<usize>,
    data: Option<usize>,
    address_space: Option<usize>,
}

impl SystemLimits {
    fn read() -> SystemLimits {
        // Other systems do not enforce the rlimits for memory.
        if !cfg!(target_os = "linux") {
            return SystemLimits::default();
        }
        let rlimit = |resource| usize::try_from(getrlimit(resource).current?).ok();
        let code_bytes = usage::code_bytes().unwrap_or(0);
        SystemLimits {
            machine: usage::machine_bytes(),
            cgroup: cgroup::limit_bytes(&|path| std::fs::read_to_string(path).ok()),
            data: rlimit(Resource::Data),
            address_space: rlimit(Resource::As).map(|bytes| bytes.saturating_sub(code_bytes)),
        }
    }

    fn lowest(&self, setting: Option<usize>) -> MemoryLimit {
        let limits = [
            (setting, LimitSource::Setting),
            (self.machine, LimitSource::Machine),
            (self.cgroup, LimitSource::Cgroup),
            (self.data, LimitSource::DataLimit),
            (self.address_space, LimitSource::AddressSpaceLimit),
        ];
        let known = limits.into_iter().filter_map(|(bytes, source)| Some((bytes?, source)));
        let (bytes, source) =
            known.min_by_key(|(bytes, _)| *bytes).unwrap_or((usize::MAX, LimitSource::Unknown));
        let counts_mappings = self.data.into_iter().chain(self.address_space).any(|cap| cap / 2 < bytes);
        MemoryLimit { bytes, source, counts_mappings }
    }
}

impl MemoryLimit {
    fn scale(&self, full_bytes: usize) -> usize {
        let share = self.bytes.clamp(FULL_SIZE_LIMIT / MAX_DIVISOR, FULL_SIZE_LIMIT);
        (full_bytes as u128 * share as u128 / FULL_SIZE_LIMIT as u128) as usize
    }
}

/// Returns the limit of this process: the lowest of its setting, its cgroup, its rlimits and the machine.
pub fn limit() -> MemoryLimit {
    CONFIGURED.get().copied().unwrap_or_else(|| DETECTED.lowest(None))
}

/// Applies the setting. Call it before a node starts; only the first call has an effect.
pub fn set_limit(setting: Option<usize>) -> MemoryLimit {
    *CONFIGURED.get_or_init(|| DETECTED.lowest(setting))
}

/// Returns the size of a buffer or cache under the limit: `full_bytes` from 2 GiB on, and in proportion below, down to
/// an eighth at 256 MiB.
pub fn scaled(full_bytes: usize) -> usize {
    limit().scale(full_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_applies() {
        let of = |limits: SystemLimits, setting| {
            let limit = limits.lowest(setting);
            (limit.to_string(), limit.counts_mappings)
        };
        let container =
            SystemLimits { machine: Some(8 << 30), cgroup: Some(512 << 20), ..Default::default() };
        assert_eq!(of(container, None), ("512 MiB (from the cgroup)".to_owned(), false));
        assert_eq!(of(container, Some(1 << 30)).0, "512 MiB (from the cgroup)");
        assert_eq!(of(container, Some(300 << 20)).0, "300 MiB (from --memory-limit)");
        let capped = SystemLimits { data: Some(400 << 20), ..container };
        assert_eq!(of(capped, None), ("400 MiB (from RLIMIT_DATA)".to_owned(), true));
        assert!(of(capped, Some(300 << 20)).1 && !of(capped, Some(128 << 20)).1);
        assert_eq!(of(SystemLimits::default(), None), ("none".to_owned(), false));
    }

    #[test]
    fn buffers_shrink_in_proportion_below_2_gib() {
        let at = |bytes: usize| SystemLimits::default().lowest(Some(bytes)).scale(128 << 20) >> 20;
        assert_eq!([128 << 20, 256 << 20, 768 << 20, 2 << 30, usize::MAX].map(at), [16, 16, 48, 128, 128]);
    }
}
