//! Tests of the servers that `hstreamdb::testing` starts.

use hstreamdb::{Client, ErrorKind, testing::Server};
use std::{path::Path, process::Command, time::Duration};

#[tokio::test]
async fn server_keeps_port_and_data_across_kill_pause_and_restart() {
    let binary = hstream_testkit::server_binary();
    let mut server = Server::builder()
        .binary(binary)
        .args(["--max-record-size", "4096", "--postgres-port", "0"])
        .start()
        .await
        .unwrap();
    let (url, pid, data_dir) = (server.url().to_owned(), server.pid(), server.data_dir().to_owned());
    let postgres_url = server.postgres_url().unwrap().to_owned();
    assert!(postgres_url.starts_with("postgresql://"), "{postgres_url}");
    let client = Client::connect(&url).await.unwrap();
    client.create_stream("kept", Default::default()).await.unwrap();
    server.kill().await.unwrap();
    assert!(server.pause().await.unwrap_err().to_string().contains("restart it first"));
    server.restart().await.unwrap();
    assert_eq!(server.url(), url);
    assert_eq!(server.postgres_url(), Some(postgres_url.as_str()));
    assert_ne!(server.pid(), pid);
    server.pause().await.unwrap();
    let hasty =
        Client::builder().url(&url).connect_timeout(Duration::from_millis(200)).unwrap().connect().await;
    assert!(matches!(hasty.unwrap_err().kind(), ErrorKind::Unavailable | ErrorKind::Timeout));
    server.resume().await.unwrap();
    // One that runs is stopped in order while this client is connected.
    server.restart().await.unwrap();
    assert_eq!(client.get_stream("kept").await.unwrap().name, "kept");
    assert!(server.log().unwrap().contains("Cluster is ready!"));
    drop(server);
    assert!(!data_dir.exists());
}

#[tokio::test]
async fn start_failure_reports_its_cause() {
    let start = |binary: &Path, flag: &str| Server::builder().binary(binary).args([flag]).start();
    let binary = hstream_testkit::server_binary();
    let refused = start(&binary, "--bogus").await.unwrap_err().to_string();
    assert!(refused.contains("unexpected argument '--bogus'"), "{refused}");
    let missing = start(Path::new("/nowhere"), "--help").await.unwrap_err().to_string();
    assert!(missing.contains("HSTREAM_SERVER_BINARY"), "{missing}");
}

#[test]
fn the_program_of_the_documentation_runs() {
    let (page, source) =
        (include_str!("../../docs/reference/clients/testing.md"), include_str!("testing.rs"));
    let program = source.split("async fn documented_program").last().unwrap();
    let lines: Vec<&str> =
        program.lines().skip(1).map(str::trim).take_while(|line| *line != "Ok(())").collect();
    assert!(lines.len() == 3 && page.contains(&lines.join("\n")), "{lines:?}");
    let part = ["testing::helper::documented_program", "--exact", "--ignored"];
    let binary = hstream_testkit::server_binary();
    let run = Command::new(std::env::current_exe().unwrap())
        .args(part)
        .env("HSTREAM_SERVER_BINARY", binary)
        .output();
    let run = run.unwrap();
    assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stdout));
}

mod helper {
    /// Runs in a process of its own, whose environment names the server.
    #[tokio::test]
    #[ignore = "a part of the test above"]
    async fn documented_program() -> Result<(), Box<dyn std::error::Error>> {
        let server = hstreamdb::testing::Server::start().await?;
        let client = hstreamdb::Client::connect(server.url()).await?;
        client.create_stream("orders", Default::default()).await?;
        Ok(())
    }
}
