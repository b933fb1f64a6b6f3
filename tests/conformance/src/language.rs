//! The languages under test and the commands that start their adapters.

use crate::{adapter::AdapterCommand, handlers::Runner};
use anyhow::Result;
use clap::ValueEnum;
use std::path::PathBuf;

/// A language with an adapter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Language {
    /// Plain gRPC, without our client.
    Raw,
    /// The Rust client.
    Rust,
    /// The Python package.
    Python,
    /// The Node package.
    Node,
    /// The Erlang application.
    Erlang,
}

impl Language {
    /// Returns the ways in which it runs handlers.
    pub fn runners(self) -> &'static [Runner] {
        match self {
            Language::Raw => &[],
            Language::Rust => &[Runner::Rust],
            Language::Python => &[Runner::Asyncio, Runner::Blocking, Runner::Threads],
            Language::Node => &[Runner::Node],
            Language::Erlang => &[Runner::Erlang, Runner::Broadway],
        }
    }

    /// Returns the command that starts the adapter in `folder`, the folder of this crate.
    ///
    /// # Errors
    /// If the path of this program or of the working directory is unknown.
    pub fn adapter(self, folder: PathBuf) -> Result<AdapterCommand> {
        let own = |name: &str| -> Result<Vec<String>> {
            let path = std::env::current_exe()?.with_file_name(name);
            Ok(vec![path.to_string_lossy().into_owned()])
        };
        let (name, command) = match self {
            Language::Raw => ("raw", own("conformance-raw")?),
            Language::Rust => ("rust", own("conformance-rust")?),
            Language::Python => {
                let python = std::path::absolute(folder.join("../../.setup/python/bin/python"))?;
                ("python", vec![python.to_string_lossy().into_owned(), "adapters/python.py".into()])
            }
            Language::Node => ("node", vec!["node".into(), "adapters/node.mjs".into()]),
            Language::Erlang => ("erlang", vec!["escript".into(), "adapters/erlang.escript".into()]),
        };
        Ok(AdapterCommand { language: name.into(), runner: self.runners().first().copied(), command, folder })
    }
}
