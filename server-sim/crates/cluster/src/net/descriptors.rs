//! The process's limit on open file descriptors.

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;

/// macOS reports no maximum, and may refuse a limit above its `OPEN_MAX`.
const MACOS_OPEN_MAX: u64 = 10_240;

/// Raises the soft limit to the hard limit. The default is often 1,024, and a server needs a descriptor for each
/// connection and file.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    let raised = raise(limit.maximum).or_else(|error| match limit.current {
        Some(current) if cfg!(target_vendor = "apple") && current < MACOS_OPEN_MAX => {
            raise(Some(MACOS_OPEN_MAX))
        }
        _ => Err(error),
    });
    if let Err(error) = raised {
        tracing::warn!(limit = limit.current, %error, "the limit of open files could not be raised");
    }
}

/// Returns advice to append to a "too many open files" error, or an empty string for other errors.
pub(super) fn advice(error: &io::Error) -> String {
    match Errno::from_io_error(error) {
        Some(Errno::MFILE) => {
            let limit = getrlimit(Resource::Nofile).current;
            let limit = limit.map_or_else(|| "no limit".to_owned(), |limit| format!("a limit of {limit}"));
            format!(
                "; this process has {limit} for files and connections: raise LimitNOFILE of its service, or ulimit -n"
            )
        }
        Some(Errno::NFILE) => "; that is the limit of the whole machine: raise fs.file-max".to_owned(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn soft_limit_is_raised_to_the_hard_limit() {
        let limit = getrlimit(Resource::Nofile);
        let lower = limit.maximum.map(|maximum| maximum - 1);
        setrlimit(Resource::Nofile, Rlimit { current: lower, ..limit }).unwrap();
        raise_limit();
        assert_eq!(getrlimit(Resource::Nofile), Rlimit { current: limit.maximum, ..limit });
    }
}
