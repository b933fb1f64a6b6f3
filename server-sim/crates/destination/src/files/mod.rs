//! Writes Parquet or JSON Lines files to a directory or to S3.
//!
//! | module | job |
//! | --- | --- |
//! | `options` | the settings of format, rotation and partitions |
//! | `input`, `run` | read the input with a timeout; route its messages and echo states |
//! | `export` | writes the records of one stream, and decides when its files are complete |
//! | `fields`, `positions` | split a record; recognise redelivered records |
//! | `partition`, `names` | name the folders and the files |
//! | `time` | parses dates and timestamps |
//! | `spool`, `parquet` | buffer and encode the unfinished files |
//! | `warnings` | reports folders that readers cannot open |
//! | `commit` | publishes a set of files exactly once |
//! | `storage` | the operations that a commit needs from a directory and from S3 |

mod commit;
mod export;
mod fields;
mod input;
mod names;
mod options;
mod parquet;
mod partition;
mod positions;
mod run;
mod spool;
mod storage;
mod time;
mod warnings;

use crate::{catalog::Catalog, destination::Destination};
use export::Export;
use hstream_airbyte::{failure::Result, permissions::Permissions, settings::Settings};
use options::Options;
use serde_json::{Value, json};
use std::{path::PathBuf, rc::Rc};
use storage::{
    directory::{self, Directory},
    s3::{Address, Bucket},
};

/// Files below the operator's export directory.
pub struct Files {
    root: PathBuf,
    options: Options,
    permissions: Rc<Permissions>,
}

impl Destination for Files {
    fn spec() -> Value {
        let path = json!({"path": {"type": "string",
            "description": "Folder within the export directory. Each stream gets a folder below it."}});
        options::spec("Files", path, &[])
    }

    fn new(settings: &Settings, permissions: &Permissions) -> Result<Files> {
        let root = permissions.file(&settings.text("path")?.unwrap_or_default(), true)?;
        let Permissions { files, included, .. } = permissions;
        let permissions = Permissions { files: files.clone(), included: *included, ..Permissions::default() };
        Ok(Files { root, options: Options::parse(settings)?, permissions: Rc::new(permissions) })
    }

    fn check(&self, catalog: Option<&Catalog>) -> Result<()> {
        check_streams(catalog, &self.options)?;
        directory::check(&self.permissions.file("", true)?, &self.root)
    }

    fn write(&self, catalog: &Catalog) -> Result<()> {
        run::run(catalog, &self.options, |state| {
            Ok(Box::new(Directory::new(&self.root, state, self.permissions.clone())?))
        })
    }
}

/// Objects in a bucket of S3 or of a compatible server.
pub struct S3 {
    address: Address,
    options: Options,
}

impl Destination for S3 {
    fn spec() -> Value {
        options::spec("S3", Address::properties(), &["bucket", "access_key_id", "secret_access_key"])
    }

    fn new(settings: &Settings, permissions: &Permissions) -> Result<S3> {
        Ok(S3 { address: Address::parse(settings, permissions)?, options: Options::parse(settings)? })
    }

    fn check(&self, catalog: Option<&Catalog>) -> Result<()> {
        check_streams(catalog, &self.options)?;
        Bucket::new(&self.address, &names::check_folder())?.check()
    }

    fn write(&self, catalog: &Catalog) -> Result<()> {
        run::run(catalog, &self.options, |state| Ok(Box::new(Bucket::new(&self.address, state)?)))
    }
}

fn check_streams(catalog: Option<&Catalog>, options: &Options) -> Result<()> {
    let Some(catalog) = catalog else { return Ok(()) };
    for stream in &catalog.streams {
        Export::check(stream)?;
        Export::warn(stream, catalog.extension.input, options)?;
    }
    Ok(())
}
