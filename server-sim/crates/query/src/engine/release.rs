//! The release that introduced a function, or that a node runs.

use std::fmt;

/// The major and the minor version of a release. Patch releases add no functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Release {
    /// The first number of the version.
    pub major: u32,
    /// The second number of the version.
    pub minor: u32,
}

impl Release {
    /// The release of the first functions, and of nodes that publish none.
    pub const BASE: Release = Release::new(0, 6);
    /// The release of this build.
    pub const CURRENT: Release =
        Release::new(number(env!("CARGO_PKG_VERSION_MAJOR")), number(env!("CARGO_PKG_VERSION_MINOR")));

    /// Creates the release `major.minor`.
    pub const fn new(major: u32, minor: u32) -> Release {
        Release { major, minor }
    }
}

const fn number(digits: &str) -> u32 {
    match u32::from_str_radix(digits, 10) {
        Ok(number) => number,
        Err(_) => 0,
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}
