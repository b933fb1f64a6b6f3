//! The server of an earlier release, for the tests that `dev/upgrade.sh` runs.

use std::path::PathBuf;

/// The exit status that `dev/upgrade.sh` counts as skipped, as Automake does.
const SKIPPED: i32 = 77;

/// Returns the path of the older server binary.
pub fn old_server() -> PathBuf {
    std::env::var_os("HSTREAM_OLD_SERVER").expect("dev/upgrade.sh sets HSTREAM_OLD_SERVER").into()
}

/// Ends a test that does not apply to the older server. The test harness cannot skip a running test, so the script gives each test
/// its own process.
pub fn skip(reason: &str) -> ! {
    println!("skipped: {reason}");
    std::process::exit(SKIPPED)
}
