//! Starts the server with each flag at a value other than its default.

use super::configuration::Configuration;
use super::credentials::{CERTIFICATES, NATS_ACCOUNT};
use super::deployment::check;
use crate::program::{options, run};
use crate::support::{append, connect, create, payloads, read_all};
use clap::CommandFactory as _;
use hstream_server::config::Arguments;
use hstream_testkit::nats::{Nats, NatsOptions, NatsTls};
use hstream_testkit::{ServerOptions, ServerProcess, Store};
use std::collections::BTreeSet;

// In all rows, the sandbox replaces the ports, the seeds and the store, and writes the files.

const ON_A_DATA_DIRECTORY: &[&str] = &[
    "--bind-address 127.0.0.2 --port 7000 --http-address 127.0.0.3 --http-port 7002 --http-host console.test",
    "--advertised-address 127.0.0.1 --http-port none --max-connections 20 --max-record-size 4096 --sql-dialect 1",
    "--advertised-listeners a:hstream://a.test:7003,b:hstream://b.test:7004 --listeners-security-protocol-map a:plaintext \
     --enable-tls=false --insecure      --tls-key-path key.pem --tls-cert-path cert.pem",
    "--enable-tls --tls-key-path key.pem --tls-cert-path cert.pem --tls-ca-path ca.pem --token-path tokens \
     --webhooks-without-client-cert",
    "--token secret --token 'other name=app read:orders-*' --config-path other.yaml",
    "--data-dir data/node --copy-name staging --verify-log --serve-damaged-log --no-sync",
    "--server-id 7 --seed-nodes hs-1 --internal-port 7001 --gossip-address 127.0.0.1 --cluster-name other \
     --gossip-key 00112233445566778899aabbccddeeff --lease-ms 20000",
    "--io-connector 'source faker /opt/faker/bin/source-faker' --io-tasks-path tasks",
    "--io-allowed-hosts db.test:5432,s3.test --io-export-path exports",
    "--log-format json --log-level debug --file-log-path logs/server.log --file-log-size 1000 --file-log-num 2",
    "--log-with-color --log-flush-immediately --reload-on-sighup --postgres-port 7005 --postgres-address 127.0.0.4 \
     --postgres-allow-plaintext --postgres-client-time-zone --postgres-edition 2028",
    "--memory-limit 256MiB --pause-queries --auto-resume-queries --pause-connectors \
     --max-state-size 64MiB --count-delayed-records=false",
    "--for-tests --log-level warning --edition 2028",
    "--supervised 7000",
    // Flags of upstream deployments, which the server ignores.
    "--metastore-uri zk://127.0.0.1:0 --store-config logdevice.conf --store-admin-host 127.0.0.1 --store-admin-port 0 \
     --store-log-level error --store-compression lz4 --checkpoint-replica 3 --query-snapshot-path snapshots \
     --experimental stream-v2 --enable-server-cache --cache-store-path cache --io-tasks-network host \
     --io-connector-image 'source mysql source-mysql:1'",
];

const WITH_SEVERAL_NODES: &[&str] =
    &["--nodes 2", "--for-tests --nodes 2 --log-level critical --postgres-port 0"];

const ON_THREE_NATS_PEERS: &[&str] = &[
    "--store nats://nats --store-replicas 2 --log-level warning",
    "--store nats://nats --stream-replicas 2 --min-stream-replicas 2 --seed-nodes hs-1,hs-2 --auto-init \
     --gossip-key-path gossip.key --internal-tls require --internal-tls-ca-path ca.pem \
     --internal-tls-cert-path cert.pem --internal-tls-key-path key.pem",
];

const ON_NATS_WITH_TLS_AND_ACCOUNTS: &str = "--store tls://nats --store-credentials-path user.creds \
    --store-tls-ca-path ca.pem --store-tls-cert-path cert.pem --store-tls-key-path key.pem";

/// Command lines that end by themselves. They run in this order.
const COMMANDS: &[&str] = &[
    "backup saved --store ORIGINAL --skip-unreachable --log-level critical",
    "backup saved --verify --require-complete --log-level trace",
    "restore saved --store RESTORED --log-level info",
    "restore DIRECTORY --in-place",
    "lower-replicas --store RESTORED",
    "--version",
    "--help",
];

async fn check_row(row: &str, nats: Option<&Nats>) -> String {
    check(row, Configuration::from_line(row).for_all_nodes(), nats).await
}

#[test]
fn every_flag_has_a_row_with_a_value_other_than_its_default() {
    let rows = [
        ON_A_DATA_DIRECTORY,
        WITH_SEVERAL_NODES,
        ON_THREE_NATS_PEERS,
        &[ON_NATS_WITH_TLS_AND_ACCOUNTS],
        COMMANDS,
    ]
    .concat();
    let flags_of = |row: &&str| Configuration::from_line(&row[row.find("--").unwrap()..]).flags;
    let given: Vec<_> = rows.iter().flat_map(flags_of).collect();
    let mut command = Arguments::command();
    command.build();
    let mut missing = Vec::new();
    for argument in command.get_arguments() {
        let Some(flag) = argument.get_long() else { continue };
        let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
        let default = help.split_once("[default: ").and_then(|(_, rest)| rest.split([',', ']']).next());
        let accepts_only_false = flag == "count-delayed-records";
        let differs = |value: &str| Some(value) != default && (value != "false" || accepts_only_false);
        if !given.iter().any(|(name, value)| name == flag && value.as_deref().is_none_or(differs)) {
            missing.push(flag);
        }
    }
    assert!(missing.is_empty(), "add a row to {} for {missing:?}", file!());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_server_works_with_each_flag_on_a_data_directory() {
    for row in ON_A_DATA_DIRECTORY {
        check_row(row, None).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_server_works_at_each_log_level_and_logs_nothing_below_it() {
    check_log_levels("").await;
}

async fn check_log_levels(flags: &str) {
    const TAGS: [&str; 5] = ["[ERROR]", "[WARNING]", "[INFO]", "[DEBUG]", "[TRACE]"];
    // Each level with its lowest tag. `error` and `warn` are aliases.
    let levels = [
        ("critical", 0),
        ("fatal", 0),
        ("error", 0),
        ("warning", 1),
        ("warn", 1),
        ("info", 2),
        ("debug", 3),
        ("trace", 4),
    ];
    let command = Arguments::command();
    let flag = command.get_arguments().find(|argument| argument.get_long() == Some("log-level")).unwrap();
    let help = flag.get_help().unwrap().to_string().replace(" or ", ", ");
    for documented in help.split([':', '[']).nth(1).unwrap().trim().split(", ") {
        assert!(levels.iter().any(|(level, _)| *level == documented), "{documented} has no row");
    }
    for (level, lowest) in levels {
        // `--no-sync` logs a warning.
        let log = check_row(&format!("--log-level {level} --no-sync {flags}"), None).await;
        let tag_of = |line: &str| TAGS.iter().position(|tag| line.starts_with(tag));
        let logged: BTreeSet<usize> = log.lines().filter_map(tag_of).collect();
        assert!(logged.iter().all(|tag| *tag <= lowest), "{level}: {log}");
        // The server logs no error in a normal run, and may log nothing for debugging.
        assert!((1..=lowest).all(|tag| tag == 3 || logged.contains(&tag)), "{level}: {logged:?}");
    }
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_server_works_with_each_flag_for_replicas_and_clusters() {
        let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
        for row in ON_THREE_NATS_PEERS {
            check_row(row, Some(&nats)).await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_server_works_with_each_flag_for_logging_in_to_nats() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, pem: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, pem).unwrap();
            path
        };
        let tls = NatsTls {
            cert: write("cert.pem", &CERTIFICATES.certificate),
            key: write("key.pem", &CERTIFICATES.key),
            client_ca: Some(write("ca.pem", &CERTIFICATES.authority)),
        };
        let further = NATS_ACCOUNT.server_configuration(1 << 30).unwrap();
        let nats = Nats::start(NatsOptions { tls: Some(tls), further, ..NatsOptions::for_nodes() }).unwrap();
        check_row(ON_NATS_WITH_TLS_AND_ACCOUNTS, Some(&nats)).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn commands_work_with_each_of_their_flags() {
        let (nats, folder) = (Nats::start(NatsOptions::for_nodes()).unwrap(), tempfile::tempdir().unwrap());
        let [original, restored] = ["original", "restored"].map(|name| nats.store_url(name));
        let start = |url: &str| {
            ServerProcess::start(&ServerOptions {
                store: Store::At(url.to_owned()),
                ..options(folder.path())
            })
        };
        let server = start(&original).unwrap();
        let mut client = connect(server.port()).await;
        let shard = create(&mut client, "s", 1).await[0];
        append(&mut client, shard, "the record").await;
        let directory = tempfile::tempdir().unwrap();
        let on_disk = ServerOptions { store: Store::Embedded, ..options(directory.path()) };
        ServerProcess::start(&on_disk).unwrap().stop().unwrap();
        for row in COMMANDS {
            let line = row.replace("ORIGINAL", &original).replace("RESTORED", &restored);
            let line = line.replace("DIRECTORY", on_disk.data_dir.to_str().unwrap());
            let output = run(&line.split(' ').collect::<Vec<_>>(), folder.path());
            assert!(output.status.success(), "{row}: {}", String::from_utf8_lossy(&output.stderr));
        }
        let server = start(&restored).unwrap();
        assert_eq!(payloads(&read_all(&mut connect(server.port()).await, shard).await), ["the record"]);
    }

    /// A process with several nodes waits for its signal in another place.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn several_nodes_of_one_process_work_with_their_flags_and_at_each_log_level() {
        for row in WITH_SEVERAL_NODES {
            check_row(row, None).await;
        }
        check_log_levels("--nodes 2").await;
    }
}
