//! Generates the table of recommended calls at the top of each package's README.

use crate::output::GeneratedFile;
use anyhow::{Context as _, Result};
use std::{fmt::Write as _, fs, path::Path};

const READMES: [&str; 4] = [
    "bindings-python/README.md",
    "bindings-node/README.md",
    "core-client/README.md",
    "bindings-erlang/README.md",
];
const HEADER: &str = "| Task | Call |\n| --- | --- |\n";

/// Each task with its page in `docs/guides/clients`, and its call in the order of [`READMES`].
const TASKS: [(&str, &str, [&str; 4]); 6] = [
    (
        "Write",
        "writing",
        [
            "`producer.append`, `append_many`",
            "`producer.append`, `appendMany`",
            "`producer.append`, `append_many`",
            "`hstreamdb:append/3`, `append_many/2`",
        ],
    ),
    (
        "Process",
        "processing",
        [
            "`consumer.run_records`",
            "`consumer.runRecords`",
            "`consumer.run_records`",
            "`hstreamdb_consumer`, with `handle_record/2`",
        ],
    ),
    (
        "Run jobs",
        "jobs",
        [
            "`client.create_queue`",
            "`client.createQueue`",
            "`client.create_queue`",
            "`hstreamdb:create_queue/2`",
        ],
    ),
    (
        "Replay",
        "replaying",
        [
            "`client.stream_reader`",
            "`client.streamReader`",
            "`client.stream_reader`",
            "`hstreamdb:stream_reader/3`",
        ],
    ),
    (
        "Run a SQL statement",
        "querying",
        ["`client.execute`", "`client.execute`", "`client.execute`", "`hstreamdb:execute/2,3`"],
    ),
    (
        "Follow a query",
        "querying",
        [
            "`client.query`, with `EMIT CHANGES`",
            "`client.query`, with `EMIT CHANGES`",
            "`client.query`, with `EMIT CHANGES`",
            "`hstreamdb:query/2,3`, with `EMIT CHANGES`",
        ],
    ),
];

pub fn files(root: &Path) -> Result<Vec<GeneratedFile>> {
    READMES.iter().enumerate().map(|(language, path)| file(root, path, language)).collect()
}

fn file(root: &Path, path: &'static str, language: usize) -> Result<GeneratedFile> {
    let readme = fs::read_to_string(root.join(path)).with_context(|| format!("read {path}"))?;
    let (before, rest) =
        readme.split_once(HEADER).with_context(|| format!("{path} has no table of calls"))?;
    let (_, after) =
        rest.split_once("\n\n").with_context(|| format!("{path} ends with its table of calls"))?;
    let mut rows = String::new();
    for (task, guide, calls) in TASKS {
        let _ = writeln!(rows, "| [{task}](../docs/guides/clients/{guide}.md) | {} |", calls[language]);
    }
    Ok(GeneratedFile::in_part(path, format!("{before}{HEADER}{rows}\n{after}")))
}
