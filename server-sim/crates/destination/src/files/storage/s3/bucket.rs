//! The requests to a bucket.

use super::{
    address::{Address, MAX_RETRIES},
    error,
};
use crate::files::{
    names,
    storage::{Publication, StagedFile, Storage, file_failure},
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstream_airbyte::failure::{Failure, Result};
use object_store::{
    Error, ObjectStore as _, ObjectStoreExt as _, PutMode, UpdateVersion,
    aws::AmazonS3,
    multipart::{MultipartStore as _, PartId},
    path::Path as Key,
};
use std::{
    fs::{self, DirBuilder, File},
    os::unix::fs::{DirBuilderExt as _, FileExt as _},
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::runtime::Runtime;

/// The smallest size that S3 accepts for all parts but the last.
const PART_BYTES: u64 = 5 << 20;
/// Number of concurrent requests. Each may hold one part in memory.
const CONCURRENCY: usize = 8;
/// Time for an earlier request to finish the same upload, which looks damaged meanwhile.
const COMPLETION_GRACE: Duration = Duration::from_secs(2);
/// S3 and MinIO expire uploads after a day at the earliest.
const UPLOAD_LIFETIME: Duration = Duration::from_secs(12 * 3600);

pub struct Bucket {
    address: Address,
    client: AmazonS3,
    /// It never repeats a request, so its answer describes the first attempt.
    client_without_retries: AmazonS3,
    runtime: Runtime,
    manifest: Key,
    /// The ETag of the manifest that was last loaded or stored.
    version: Option<String>,
    spool: PathBuf,
}

impl Bucket {
    pub fn new(address: &Address, state: &str) -> Result<Bucket> {
        // A worker thread notices when the server closes an idle connection between two commits.
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime =
            runtime.map_err(|error| Failure::transient(format!("cannot start a thread: {error}")))?;
        let client = address.client(MAX_RETRIES)?;
        let client_without_retries = address.client(0)?;
        let manifest = key(address, &format!("{state}/manifest"))?;
        let spool = std::env::temp_dir().join(format!("hstream-s3-{}", names::token()));
        let created = DirBuilder::new().mode(0o700).create(&spool);
        created.map_err(|error| Failure::file(&format!("create {}", spool.display()), &error))?;
        Ok(Bucket {
            address: address.clone(),
            client,
            client_without_retries,
            runtime,
            manifest,
            version: None,
            spool,
        })
    }

    /// Makes each kind of request that a run makes, on the key of the manifest, and deletes that key again.
    pub fn check(mut self) -> Result<()> {
        self.load()?;
        let is_created = self.swap("", b"created")?;
        let checked = self.check_conditions(is_created).and_then(|()| self.check_uploads());
        let deleted = self.runtime.block_on(self.client.delete(&self.manifest));
        checked.and(deleted.map_err(|error| self.failure("delete an object", &error)))
    }

    fn check_conditions(&mut self, is_created: bool) -> Result<()> {
        let first = self.version.clone();
        let mut are_enforced = is_created && self.swap("", b"replaced")?;
        for outdated in [first, None] {
            self.version = outdated;
            are_enforced &= !self.swap("", b"refused")?;
        }
        if are_enforced {
            return Ok(());
        }
        Err(Failure::config(format!(
            "{} ignores If-Match or If-None-Match in writes, which this sink needs to avoid duplicates; upgrade the server",
            self.address.server()
        )))
    }

    fn check_uploads(&self) -> Result<()> {
        let aborted = self.runtime.block_on(async {
            let upload = self.client.create_multipart(&self.manifest).await?;
            let part = self.client.put_part(&self.manifest, &upload, 0, "part".into()).await;
            self.client.abort_multipart(&self.manifest, &upload).await.and(part)
        });
        aborted.map(drop).map_err(|error| self.failure("start and abort an upload", &error))
    }

    /// Returns the manifest with its ETag.
    fn fetch(&self) -> Result<Option<(Vec<u8>, Option<String>)>> {
        let fetched = self.runtime.block_on(async {
            let object = self.client.get(&self.manifest).await?;
            let version = object.meta.e_tag.clone();
            Ok((object.bytes().await?.to_vec(), version))
        });
        match fetched {
            Err(error) if error::code(&error).as_deref() == Some("NoSuchKey") => Ok(None),
            fetched => fetched.map(Some).map_err(|error| self.failure("read an object", &error)),
        }
    }

    /// Runs requests concurrently, and returns their results in order.
    fn all<T>(&self, requests: impl Iterator<Item = impl Future<Output = Result<T>>>) -> Result<Vec<T>> {
        self.runtime.block_on(stream::iter(requests).buffered(CONCURRENCY).try_collect())
    }

    async fn upload_part(&self, file: &StagedFile, index: u64, length: u64) -> Result<String> {
        let path = self.spool.join(&file.spool);
        let start = index * PART_BYTES;
        let mut part = vec![0; (length - start).min(PART_BYTES) as usize];
        let read = File::open(&path).and_then(|file| file.read_exact_at(&mut part, start));
        read.map_err(|error| file_failure("read", &path, &error))?;
        let key = key(&self.address, &file.target)?;
        let part = self.client.put_part(&key, &file.upload, index as usize, part.into()).await;
        part.map(|part| part.content_id).map_err(|error| self.failure("upload a file", &error))
    }

    async fn complete(&self, file: &StagedFile) -> Result<Publication> {
        let key = key(&self.address, &file.target)?;
        let parts = || file.parts.iter().map(|part| PartId { content_id: part.clone() }).collect();
        let mut completed = self.client_without_retries.complete_multipart(&key, &file.upload, parts()).await;
        let is_absent = completed.as_ref().is_err_and(is_unknown_upload);
        if !is_absent && completed.as_ref().is_err_and(|error| !is_damaged_upload(error)) {
            completed = self.client.complete_multipart(&key, &file.upload, parts()).await;
        }
        if completed.as_ref().is_err_and(is_damaged_upload) {
            tokio::time::sleep(COMPLETION_GRACE).await;
            completed = self.client.complete_multipart(&key, &file.upload, parts()).await;
        }
        let without_object = match completed {
            Ok(_) => return Ok(Publication::Done),
            Err(_) if is_absent => Publication::Absent,
            Err(error) if is_unknown_upload(&error) => Publication::Unknown,
            Err(error) if is_damaged_upload(&error) => Publication::Damaged,
            Err(error) => return Err(self.failure("publish a file", &error)),
        };
        match self.client.head(&key).await {
            Ok(_) => Ok(Publication::Done),
            Err(Error::NotFound { .. }) => Ok(without_object),
            Err(error) => Err(self.failure("look for a published file", &error)),
        }
    }

    async fn abort(&self, file: &StagedFile, published: bool) -> Result<()> {
        let key = key(&self.address, &file.target)?;
        if let Err(error) = self.client.abort_multipart(&key, &file.upload).await
            && !is_unknown_upload(&error)
        {
            return Err(self.failure("abort an upload", &error));
        }
        if published {
            self.client.delete(&key).await.map_err(|error| self.failure("delete a file", &error))?;
        }
        Ok(())
    }

    fn failure(&self, operation: &str, error: &Error) -> Failure {
        error::failure(&self.address, operation, error)
    }
}

impl Storage for Bucket {
    fn load(&mut self) -> Result<Option<Vec<u8>>> {
        let (manifest, version) = self.fetch()?.unzip();
        self.version = version.flatten();
        Ok(manifest)
    }

    fn swap(&mut self, _: &str, manifest: &[u8]) -> Result<bool> {
        let mode = match &self.version {
            Some(version) => PutMode::Update(UpdateVersion { e_tag: Some(version.clone()), version: None }),
            None => PutMode::Create,
        };
        let put = self.client.put_opts(&self.manifest, manifest.to_vec().into(), mode.into());
        self.version = match self.runtime.block_on(put) {
            Ok(stored) => stored.e_tag,
            // The client may have repeated a successful request whose answer was lost.
            Err(Error::Precondition { .. } | Error::AlreadyExists { .. }) => match self.fetch()? {
                Some((stored, version)) if stored == manifest => version,
                _ => return Ok(false),
            },
            Err(error) => return Err(self.failure("write an object", &error)),
        };
        Ok(true)
    }

    fn spool(&self) -> &Path {
        &self.spool
    }

    fn staged_lifetime(&self) -> Duration {
        UPLOAD_LIFETIME
    }

    fn reserve(&self, files: &mut [StagedFile]) -> Result<bool> {
        self.all(files.iter_mut().map(|file| async move {
            let upload = self.client.create_multipart(&key(&self.address, &file.target)?).await;
            file.upload = upload.map_err(|error| self.failure("start an upload", &error))?;
            Ok(())
        }))?;
        Ok(true)
    }

    fn stage(&self, files: &mut [StagedFile]) -> Result<()> {
        let mut parts = Vec::new();
        for (position, file) in files.iter().enumerate() {
            let path = self.spool.join(&file.spool);
            let length = fs::metadata(&path).map_err(|error| file_failure("read", &path, &error))?.len();
            parts.extend((0..length.div_ceil(PART_BYTES)).map(|index| (position, index, length)));
        }
        let tags = self.all(
            parts.iter().map(|(file, index, length)| self.upload_part(&files[*file], *index, *length)),
        )?;
        for ((file, ..), tag) in parts.into_iter().zip(tags) {
            files[file].parts.push(tag);
        }
        for file in files {
            // The folder is removed at the end of the run in any case.
            let _ = fs::remove_file(self.spool.join(&file.spool));
        }
        Ok(())
    }

    fn publish(&self, files: &[StagedFile]) -> Result<Vec<Publication>> {
        self.all(files.iter().map(|file| self.complete(file)))
    }

    fn discard(&self, files: &[StagedFile], published: bool) -> Result<()> {
        let started = files.iter().filter(|file| !file.upload.is_empty());
        self.all(started.map(|file| self.abort(file, published))).map(drop)
    }

    /// Has nothing to do: each run has its own spool folder, and the manifest is a single object.
    fn sweep(&self, _: &dyn Fn(&str) -> bool) {}
}

impl Drop for Bucket {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.spool);
    }
}

fn key(address: &Address, relative: &str) -> Result<Key> {
    Key::parse(format!("{}/{relative}", address.path))
        .map_err(|error| Failure::system(format!("cannot name an object: {error}")))
}

fn is_damaged_upload(error: &Error) -> bool {
    error::code(error).as_deref() == Some("InvalidPart")
}

fn is_unknown_upload(error: &Error) -> bool {
    error::code(error).as_deref() == Some("NoSuchUpload")
}
