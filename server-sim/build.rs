//! Puts the commit into what is built for use.
//!
//! `HSTREAM_COMMIT` names it where there is no git checkout, as in a container. A debug build does not look: it would
//! be compiled again after every commit.

use std::process::Command;

fn main() {
    println!("cargo:rerun-if-env-changed=HSTREAM_COMMIT");
    println!("cargo:rerun-if-changed=build.rs");
    let named = std::env::var("HSTREAM_COMMIT").ok().filter(|commit| !commit.trim().is_empty());
    let optimized = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let commit = named.or_else(|| if optimized { checked_out() } else { None });
    let commit = commit.as_deref().unwrap_or_default().trim();
    let version = env!("CARGO_PKG_VERSION");
    let release = if commit.is_empty() { version.to_owned() } else { format!("{version} ({commit})") };
    println!("cargo:rustc-env=HSTREAM_COMMIT={commit}");
    println!("cargo:rustc-env=HSTREAM_RELEASE={release}");
}

/// The commit of the checkout around this package, if git knows one.
fn checked_out() -> Option<String> {
    // Written by every commit and every checkout.
    let log = git(&["rev-parse", "--path-format=absolute", "--git-path", "logs/HEAD"])?;
    if std::path::Path::new(&log).exists() {
        println!("cargo:rerun-if-changed={log}");
    }
    git(&["rev-parse", "--short=7", "HEAD"])
}

fn git(words: &[&str]) -> Option<String> {
    let output = Command::new("git").args(words).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !text.is_empty()).then_some(text)
}
