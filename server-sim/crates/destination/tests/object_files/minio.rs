//! A MinIO server on a loopback port, with one bucket.

use futures::TryStreamExt as _;
use hstream_airbyte::tls::{self, Encryption};
use hstream_testkit::{HANG_TIMEOUT, Port, eventually_blocking};
use object_store::{
    ClientOptions, ObjectStore as _, ObjectStoreExt as _,
    aws::{AmazonS3, AmazonS3Builder},
    client::{HttpClient, HttpConnector},
    multipart::MultipartStore as _,
    path::Path as Key,
};
use serde_json::{Value, json};
use std::{
    fs,
    path::Path,
    process::{Child, Command, Stdio},
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const INSTALLED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.setup/bin/minio");
const USER: &str = "test-user";
pub const PASSWORD: &str = "test-password";
const REGION: &str = "eu-central-1";

pub struct Minio {
    child: Child,
    pub port: Port,
    /// The PEM text of its certificate, if it uses TLS.
    certificate: Option<String>,
    client: AmazonS3,
    runtime: Runtime,
    folder: TempDir,
}

#[derive(Debug)]
struct Direct(reqwest::Client);

impl HttpConnector for Direct {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

impl Minio {
    pub fn start(with_tls: bool) -> Minio {
        let (folder, port) = (tempfile::tempdir().unwrap(), Port::keep());
        let (data, certificates) = (folder.path().join("data"), folder.path().join("certificates"));
        fs::create_dir_all(data.join("lake")).unwrap();
        fs::create_dir(&certificates).unwrap();
        let mut certificate = None;
        if with_tls {
            let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
            fs::write(certificates.join("public.crt"), certified.cert.pem()).unwrap();
            fs::write(certificates.join("private.key"), certified.signing_key.serialize_pem()).unwrap();
            certificate = Some(certified.cert.pem());
        }
        let encryption = if with_tls { Encryption::VerifyFull } else { Encryption::Disable };
        let tls = tls::client_config(encryption, certificate.as_deref()).unwrap();
        let http = reqwest::Client::builder().no_proxy().tls_backend_preconfigured(tls);
        let child = Command::new(if Path::new(INSTALLED).exists() { INSTALLED } else { "minio" })
            .args(["server", "--quiet", "--address", &format!("127.0.0.1:{}", port.number()), "--certs-dir"])
            .args([certificates, data])
            .env("HOME", folder.path())
            .envs([
                ("MINIO_ROOT_USER", USER),
                ("MINIO_ROOT_PASSWORD", PASSWORD),
                ("MINIO_SITE_REGION", REGION),
            ])
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off"), ("MINIO_CALLHOME_ENABLE", "off")])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("`dev/test-servers.sh minio` has installed MinIO");
        hstream_testkit::end_with_this_process(child.id());
        let client = AmazonS3Builder::new()
            .with_endpoint(endpoint(with_tls, port.number()))
            .with_bucket_name("lake")
            .with_region(REGION)
            .with_access_key_id(USER)
            .with_secret_access_key(PASSWORD)
            .with_http_connector(Direct(http.build().unwrap()))
            .build()
            .unwrap();
        let minio = Minio { child, port, certificate, client, runtime: Runtime::new().unwrap(), folder };
        eventually_blocking("MinIO answers", HANG_TIMEOUT, || {
            minio
                .runtime
                .block_on(minio.client.list_with_delimiter(None))
                .map(drop)
                .map_err(|error| error.to_string())
        });
        minio
    }

    /// Returns the settings of a sink for this server, with the changes in `more`.
    pub fn config(&self, more: Value) -> Value {
        let mut config = json!({
            "endpoint": endpoint(self.certificate.is_some(), self.port.number()), "bucket": "lake", "region": REGION,
            "access_key_id": USER, "secret_access_key": PASSWORD, "ca_certificate": self.certificate,
        });
        config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        config
    }

    pub fn keys(&self, folder: &str) -> Vec<String> {
        let listed = self.client.list(Some(&key(folder))).map_ok(|object| object.location.to_string());
        self.runtime.block_on(listed.try_collect()).unwrap()
    }

    pub fn get(&self, name: &str) -> Vec<u8> {
        self.runtime.block_on(async { self.client.get(&key(name)).await?.bytes().await }).unwrap().to_vec()
    }

    pub fn put(&self, name: &str, text: String) {
        self.runtime.block_on(self.client.put(&key(name), text.into())).unwrap();
    }

    pub fn delete(&self, name: &str) {
        self.runtime.block_on(self.client.delete(&key(name))).unwrap();
    }

    pub fn abort(&self, name: &str, upload: &str) {
        self.runtime.block_on(self.client.abort_multipart(&key(name), &upload.to_owned())).unwrap();
    }

    /// Replaces the first part of an upload, which makes its recorded ETag invalid.
    pub fn damage(&self, name: &str, upload: &str) {
        self.runtime
            .block_on(self.client.put_part(&key(name), &upload.to_owned(), 0, "other".into()))
            .unwrap();
    }

    /// Returns the number of parts that unfinished uploads keep on the server's disk.
    pub fn unfinished_parts(&self) -> usize {
        let files = super::lake::files_below(&self.folder.path().join("data/.minio.sys/multipart"));
        files.iter().filter(|file| file.file_stem().is_some_and(|stem| stem == "part")).count()
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub fn endpoint(with_tls: bool, port: u16) -> String {
    format!("http{}://127.0.0.1:{port}", if with_tls { "s" } else { "" })
}

fn key(name: &str) -> Key {
    Key::parse(name).unwrap()
}
