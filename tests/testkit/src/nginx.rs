//! Runs a real nginx in a temporary folder.

use crate::reaper;
use anyhow::{Context as _, Result, bail, ensure};
use std::{
    env, fs,
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};
use tempfile::TempDir;

const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// An nginx process. It is killed on drop and when this process exits.
#[derive(Debug)]
pub struct Nginx {
    process: Child,
    folder: TempDir,
}

impl Nginx {
    /// Starts nginx with these directives in its `http` block, and waits until it listens at `address`.
    ///
    /// # Errors
    /// When nginx is not installed or does not start.
    pub fn start(directives: &str, address: SocketAddr) -> Result<Nginx> {
        let folder = tempfile::tempdir()?;
        let paths =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|of| format!("{of}_temp_path {of};"));
        let paths = paths.join(" ");
        let main = "daemon off; master_process off; pid pid; error_log stderr info; events {}";
        let file = folder.path().join("nginx.conf");
        fs::write(&file, format!("{main}\nhttp {{\naccess_log off; {paths}\n{directives}\n}}\n"))?;
        let mut command = Command::new(binary()?);
        command.arg("-p").arg(folder.path()).arg("-c").arg(file).args(["-e", "stderr"]);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(folder.path().join("log"))?);
        let process = command.spawn()?;
        reaper::hold(process.id());
        let mut nginx = Nginx { process, folder };
        let end = Instant::now() + READY_TIMEOUT;
        while let Err(error) = TcpStream::connect(address) {
            if let Some(status) = nginx.process.try_wait()? {
                bail!("nginx exited unexpectedly ({status}); its log:\n{}", nginx.log());
            }
            ensure!(Instant::now() < end, "nginx is not ready: {error}");
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(nginx)
    }

    /// Returns the error log.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.process.kill();
        reaper::release(self.process.id());
        let _ = self.process.wait();
    }
}

fn binary() -> Result<PathBuf> {
    let installed = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.setup/bin");
    let path = env::var_os("PATH").unwrap_or_default();
    let folders = env::split_paths(&path).chain([PathBuf::from("/usr/sbin"), installed]);
    let found = folders.map(|folder| folder.join("nginx")).find(|path| path.is_file());
    found.context("there is no nginx: `make test-all` installs it")
}
