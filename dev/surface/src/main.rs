//! Generates the bindings' management calls, types and options, and their reference pages, from the core's tables.
//!
//! With `--check` it writes nothing, and fails if a file is out of date.
#![forbid(unsafe_code)]

mod docs;
mod erlang;
mod node;
mod option_groups;
mod output;
mod python;
mod python_docstrings;
mod python_options;
mod readmes;
mod text;

use anyhow::{Context as _, Result, bail};
use std::path::Path;

fn main() -> Result<()> {
    let check = match std::env::args().nth(1).as_deref() {
        None => false,
        Some("--check") => true,
        Some(other) => bail!("unknown argument {other:?}; --check is the only option"),
    };
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .context("cannot find the repository root")?;
    let all = [
        docs::files(),
        erlang::files(),
        node::files(),
        python::files(),
        readmes::files(root)?,
        vec![python_options::file(), python_docstrings::file(root)?],
    ];
    // One failure does not stop the other files.
    let problems: Vec<_> = all
        .into_iter()
        .flatten()
        .filter_map(|file| file.update(root, check).err())
        .map(|problem| format!("{problem:#}"))
        .collect();
    if !problems.is_empty() {
        bail!("{}", problems.join("\n"));
    }
    Ok(())
}
