//! Finds the Python that runs the connector fixtures.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the interpreter of `make setup`, or else that of `PATH`. It is never a wrapper script: connectors run
/// without the environment that a version manager needs.
pub fn python() -> PathBuf {
    let of_setup = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.setup/py/bin/python");
    of_setup.canonicalize().unwrap_or_else(|_| {
        let output = Command::new("python3").args(["-c", "import sys; print(sys.executable)"]).output();
        String::from_utf8(output.expect("Python is installed").stdout).expect("a path").trim().into()
    })
}
