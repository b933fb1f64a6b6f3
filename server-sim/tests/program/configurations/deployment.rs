//! Runs server processes and checks that they serve and stop.

use super::configuration::Configuration;
use super::credentials::{CERTIFICATES, TOKEN};
use super::sandbox::{Sandbox, extra_listeners};
use crate::program::{BINARY, Killed};
use hstream_testkit::eventually;
use hstream_testkit::nats::Nats;
use hstreamdb::{Client, Offset, Record, StreamOptions};
use hstreamdb_proto::api::AdminCommandRequest;
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use std::fs::File;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

/// Timeout of each step, on a loaded machine.
const DEADLINE: Duration = hstream_testkit::HANG_TIMEOUT;

struct Server {
    process: Mutex<Killed>,
    configuration: Configuration,
    sandbox: Sandbox,
}

/// Starts a process for each node, appends and reads a record through each listener, and stops the processes with
/// SIGTERM. Returns the stderr of the first one. `nats` replaces the store, if the nodes have one.
pub async fn check(origin: &str, nodes: Vec<Configuration>, nats: Option<&Nats>) -> String {
    println!("{origin}");
    let sandboxes: Vec<Sandbox> = nodes.iter().map(|_| Sandbox::new()).collect();
    let seeds = sandboxes.iter().map(|sandbox| format!("127.0.0.1:{}", sandbox.internal_port.number()));
    let seeds = seeds.collect::<Vec<_>>().join(",");
    let store = nats.map(|nats| nats.store_url(&format!("test-{:x}", rand::random::<u64>())));
    let start = |(mut configuration, sandbox): (Configuration, Sandbox)| {
        sandbox.confine(&mut configuration, &seeds, store.as_deref());
        Server::start(configuration, sandbox)
    };
    let servers: Vec<Server> = nodes.into_iter().zip(sandboxes).map(start).collect();
    let ended = async {
        while servers.iter().all(|server| server.exit_code().is_none()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let outcome = tokio::select! {
        served = tokio::time::timeout(DEADLINE, use_all(&servers)) => {
            served.unwrap_or_else(|_| Err("the servers do not serve".into()))
        }
        () = ended => Err("a server has ended by itself".into()),
    };
    if let Err(error) = outcome {
        panic!("{origin}: {error}\n{}", servers.iter().map(Server::report).collect::<String>());
    }
    for server in &servers {
        assert_eq!(server.exit_code(), None, "{origin}: {}", server.report());
        let pid = server.process.lock().unwrap().0.id().to_string();
        assert!(Command::new("kill").arg(pid).status().unwrap().success());
        let code = eventually("the server stops", DEADLINE, async || server.exit_code()).await;
        assert_eq!(code, Some(0), "{origin}: {}", server.report());
        assert!(!server.output("stderr").contains("panicked"), "{origin}: {}", server.report());
    }
    servers[0].output("stderr")
}

async fn use_all(servers: &[Server]) -> Result<(), Box<dyn std::error::Error>> {
    if servers.len() > 1 && !servers[0].configuration.has("auto-init") {
        servers[0].initialise_cluster().await;
    }
    let mut clients = Vec::new();
    for server in servers {
        for url in server.urls().await {
            clients.push(server.connect_when_ready(&url).await);
        }
    }
    for (number, client) in clients.iter().enumerate() {
        let stream = format!("s{number}");
        client.create_stream(&stream, StreamOptions::new()).await?;
        let producer = client.producer(&stream).build().await?;
        producer.append(Record::raw("the record")).await?.await?;
        let reader = client.stream_reader(&stream).until(Offset::Latest).open().await?;
        let mut payloads = Vec::new();
        while let Some(batch) = reader.next_batch().await? {
            payloads.extend(batch.records()?.into_iter().map(|record| record.payload));
        }
        assert_eq!(payloads, ["the record"]);
        client.close(DEADLINE).await?;
    }
    Ok(())
}

/// Repeats a call until it succeeds. [`check`] limits the time.
async fn retry<T>(mut call: impl AsyncFnMut() -> Option<T>) -> T {
    loop {
        match call().await {
            Some(value) => return value,
            None => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

impl Server {
    fn start(mut configuration: Configuration, sandbox: Sandbox) -> Server {
        // The process then prints the ports that its nodes have picked, at any log level.
        if configuration.has("nodes") && !configuration.has("for-tests") {
            configuration.set("supervised", 0);
        }
        let folder = sandbox.folder.path();
        let child = Command::new(BINARY)
            .args(configuration.arguments())
            .current_dir(folder)
            .env_clear()
            .env("TMPDIR", folder)
            // A supervised server ends when its stdin closes.
            .stdin(Stdio::piped())
            .stdout(File::create(folder.join("stdout")).unwrap())
            .stderr(File::create(folder.join("stderr")).unwrap())
            .spawn();
        Server { process: Mutex::new(Killed(child.unwrap())), configuration, sandbox }
    }

    /// Returns `None` while the process runs, and `Some(None)` if a signal has ended it.
    fn exit_code(&self) -> Option<Option<i32>> {
        self.process.lock().unwrap().0.try_wait().unwrap().map(|status| status.code())
    }

    fn output(&self, name: &str) -> String {
        String::from_utf8_lossy(&std::fs::read(self.sandbox.folder.path().join(name)).unwrap()).into_owned()
    }

    fn report(&self) -> String {
        let (arguments, code) = (self.configuration.arguments(), self.exit_code());
        let stderr = self.output("stderr");
        let lines: Vec<&str> = stderr.lines().collect();
        format!(
            "{arguments:?}, exit code {code:?}:\n{}\n",
            lines[lines.len().saturating_sub(30)..].join("\n")
        )
    }

    /// Returns the URL of each listener.
    async fn urls(&self) -> Vec<String> {
        let settings = &self.configuration;
        if settings.has("nodes") {
            let printed =
                async || Some(self.output("stdout").strip_prefix("url ")?.split_once('\n')?.0.to_owned());
            return vec![retry(printed).await];
        }
        let host = settings.get("bind-address").unwrap_or_else(|| "127.0.0.1".to_owned());
        let url = |tls: bool, port: &str| format!("hstream{}://{host}:{port}", if tls { "s" } else { "" });
        let protocols = settings.get("listeners-security-protocol-map").unwrap_or_default();
        let has_tls = settings.has("tls-cert-path");
        let is_main_tls = has_tls && settings.get("enable-tls").is_none_or(|value| value != "false");
        let mut urls = vec![url(is_main_tls, &settings.get("port").unwrap())];
        for (key, port) in extra_listeners(settings) {
            urls.push(url(has_tls && !protocols.contains(&format!("{key}:plaintext")), &port));
        }
        urls
    }

    /// Sends the command of `hstream init`.
    async fn initialise_cluster(&self) {
        let address = format!("http://127.0.0.1:{}", self.configuration.get("port").unwrap());
        let init = AdminCommandRequest { command: "server init".into() };
        retry(async || {
            HStreamApiClient::connect(address.clone()).await.ok()?.send_admin_command(init.clone()).await.ok()
        })
        .await;
    }

    async fn connect_when_ready(&self, url: &str) -> Client {
        let settings = &self.configuration;
        let connect = async || {
            let mut builder = Client::builder().url(url);
            if url.starts_with("hstreams:") {
                builder = builder.ca_pem(&*CERTIFICATES.authority)?;
                if settings.has("tls-ca-path") {
                    builder = builder.identity_pem(&*CERTIFICATES.certificate, &*CERTIFICATES.key)?;
                }
            }
            if let Some(token) =
                settings.get("token-path").map(|_| TOKEN.to_owned()).or(settings.get("token"))
            {
                builder = builder.auth_token(token)?;
            }
            let client = builder.connect().await?;
            let answer = client.admin_command("server ready").await?;
            Ok::<_, hstreamdb::Error>(answer.contains("Cluster is ready").then_some(client))
        };
        retry(async || connect().await.inspect_err(|error| println!("{error}")).ok()?).await
    }
}
