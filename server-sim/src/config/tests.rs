use super::*;
use crate::cluster::swim::GossipSettings;
use crate::io::ConnectorKind;
use clap::Parser as _;
use std::time::Duration;

fn parse(words: &[&str]) -> Result<Arguments, String> {
    let words = std::iter::once("hstream-server").chain(words.iter().copied());
    Arguments::try_parse_from(words).map_err(|error| error.to_string())
}

/// Merges flags and file, ignoring any configuration file on this machine.
fn settle(words: &[&str], yaml: &str) -> Result<Settings, String> {
    parse(words)?.over(File::parse(yaml)?)
}

#[test]
fn upstream_flags_are_accepted_and_reported_as_ignored() {
    let settings = settle(
        &[
            "--bind-address",
            "0.0.0.0",
            "--port",
            "0",
            "--internal-port",
            "6580",
            "--server-id",
            "7",
            "--metastore-uri",
            "zk://h1:2181",
            "--store-config",
            "/data/store/logdevice.conf",
            "--log-flush-immediately",
            "--enable-server-cache",
            "--io-connector-image",
            "source mysql image",
            "--log-with-color",
            "--log-level",
            "warning",
        ],
        "",
    )
    .unwrap();
    assert_eq!(settings.meaningless, ["--store-config", "--enable-server-cache"]);
    let begins = ["--io-connector-image: CONTAINER IMAGES ARE NOT RUN", "--metastore-uri: NO ZOOKEEPER"];
    assert_eq!(settings.warnings.len(), begins.len());
    for (warning, begin) in settings.warnings.iter().zip(begins) {
        assert!(warning.starts_with(begin), "{warning}");
    }
    assert_eq!((settings.log.level, settings.log.color), (Level::WARN, Some(true)));
    assert_eq!((settings.node.port, settings.node.server_id), (0, 7));
    assert!(settings.node.bind_address.is_unspecified());
}

#[test]
fn commands_accept_a_folder_and_node_settings() {
    let settings = settle(&["backup", "/b/1", "--store", "nats://h/x"], "").unwrap();
    assert_eq!(settings.command, Some((Command::Backup, "/b/1".into())));
    assert_eq!((settings.log.level, settings.node.store.is_some()), (Level::WARN, true));
    let settings =
        settle(&["--log-level", "info", "restore", "/b/1"], "store:\n  url: nats://h/x\n").unwrap();
    assert_eq!(settings.command, Some((Command::Restore, "/b/1".into())));
    assert_eq!((settings.log.level, settings.node.store.is_some()), (Level::INFO, true));
    assert!(parse(&["backup"]).unwrap_err().contains("FOLDER"));
    assert_eq!(settle(&["lower-replicas", "--store", "nats://h/x"], "").unwrap().command, None);
    for argument in ["orders", "--verify"] {
        assert!(settle(&["lower-replicas", argument], "").unwrap_err().contains("applies to all streams"));
    }
    assert!(parse(&["serve", "/b/1"]).unwrap_err().contains("serve"));
}

#[test]
fn unknown_flags_and_values_out_of_range_are_refused_by_name() {
    assert!(parse(&["--prot", "1"]).unwrap_err().contains("--prot"));
    assert!(parse(&["--token", " "]).unwrap_err().contains("a token must not be empty"));
    for (words, text) in [
        (["--max-record-size", "0"], "--max-record-size: 0 is not between 1 and 8388608"),
        (["--max-record-size", "8388609"], "--max-record-size: 8388609"),
        (["--max-connections", "0"], "--max-connections: it must be at least 1"),
        (["--log-level", "loud"], "--log-level: \"loud\" is not a log level"),
        (
            ["--advertised-listeners", "k:hstream://a"],
            "--advertised-listeners: \"k:hstream://a\" has no port",
        ),
        (
            ["--listeners-security-protocol-map", "k:tls"],
            "--listeners-security-protocol-map: \"k:tls\" names",
        ),
    ] {
        let error = settle(&words, "").unwrap_err();
        assert!(error.contains(text), "{words:?}: {error}");
    }
    let words = ["--file-log-path", "x", "--file-log-num", "0"];
    assert!(settle(&words, "").unwrap_err().contains("--file-log-num"));
}

#[test]
fn library_defaults_apply_without_flags_or_file() {
    let (settings, default) = (settle(&[], "").unwrap(), NodeConfig::default());
    assert_eq!(settings.node.data_dir, default.data_dir);
    assert_eq!(settings.node.max_record_size, default.max_record_size);
    assert_eq!((settings.node.port, settings.node.internal_port), (default.port, default.internal_port));
    assert_eq!(settings.node.limits.max_connections, default.limits.max_connections);
    assert_eq!((settings.log.level, settings.log.color, settings.log.file), (Level::INFO, None, None));
    assert_eq!(settings.meaningless, Vec::<String>::new());
}

const YAML: &str = r#"
hserver:
  id: 3
  bind-address: "0.0.0.0"
  port: 7570
  internal-port: 7571
  advertised-address: hstream.example.com
  advertised-listeners:
    public:
      - address: a.example.com
        port: 7580
      - address: "[::1]"
        port: 0
    private: []
  listeners-security-protocol-map: "public:tls"
  metastore-uri: "zk://h1:2181,h2:2181"
  seed-nodes: "h1,h2:7000"
  gossip-address: inside.example.com
  gossip-key: 000102030405060708090a0b0c0d0e0f
  cluster-name: blue
  auto-init: true
  lease-ms: 4000
  gossip:
    gossip-fanout: 2
    retransmit-mult: 5
    gossip-interval: 1000000
    probe-interval: 2000000
    roundtrip-timeout: 500000
    join-worker-concurrency: 10
    suspicion-mult: 4
    push-pull-interval: 60000000
  max-record-size: 2097152
  max-connections: 12
  tokens:
    - aHN0cmVhbTpoc3RyZWFt
  log-level: debug
  log-with-color: false
  enable-tls: true
  tls-key-path: /k.pem
  tls-cert-path: /c.pem
  tls-ca-path: /ca.pem
  hstream-io:
    tasks-path: /tmp/io
    tasks-network: host
hstore:
  data-dir: /data
  log-level: info
  store-admin:
    host: h
    port: 6440
kafka:
  id: 1
"#;

#[test]
fn default_internal_ports_do_not_overlap_client_ports() {
    for (args, internal) in [
        (&["--nodes=3"][..], 6571),
        (&["--nodes=3", "--port=6571"], 6572),
        (&["--nodes=3", "--port=6591"], 6592),
        (&["--nodes=3", "--port=7000"], 6571),
        (&["--nodes=3", "--port=6571", "--internal-port=8000"], 8000),
        (&["--port=6571"], 6571),
    ] {
        assert_eq!(settle(args, "").unwrap().node.internal_port, internal, "{args:?}");
    }
}

#[test]
fn file_settings_apply_unless_overridden_by_flags() {
    let settings =
        settle(&["--port", "1", "--tls-ca-path", "/other.pem", "--log-level", "info"], YAML).unwrap();
    let node = &settings.node;
    assert_eq!((node.server_id, node.port, node.internal_port), (3, 1, 7571));
    assert_eq!(node.advertised_address.as_deref(), Some("hstream.example.com"));
    let listeners: Vec<_> = node.extra_listeners.iter().map(|extra| (extra.to_string(), extra.tls)).collect();
    let expected = [("public:hstream://a.example.com:7580", true), ("public:hstream://[::1]:0", true)];
    assert_eq!(listeners, expected.map(|(text, tls)| (text.to_owned(), tls)));
    let files = node.tls.as_ref().unwrap();
    assert!(node.enable_tls);
    assert_eq!(
        (files.key.as_path(), files.certificate.as_path()),
        (Path::new("/k.pem"), Path::new("/c.pem"))
    );
    assert_eq!(files.client_authorities.as_deref(), Some(Path::new("/other.pem")));
    assert_eq!((node.max_record_size, node.limits.max_connections), (2_097_152, 12));
    assert_eq!(node.data_dir, Path::new("/data"));
    assert_eq!(format!("{:?}", node.tokens), "Tokens(1 accepted)");
    assert_eq!((settings.log.level, settings.log.color), (Level::INFO, Some(false)));
    let expected = [
        "hserver.gossip.join-worker-concurrency",
        "hstore.log-level",
        "hstore.store-admin",
        "kafka",
        "hserver.hstream-io.tasks-network",
    ];
    assert_eq!(settings.meaningless, expected);
    assert_eq!(node.connectors.tasks_path.as_deref(), Some(Path::new("/tmp/io")));
}

#[test]
fn cluster_settings_are_read_from_the_file() {
    let cluster = settle(&[], YAML).unwrap().node.cluster;
    assert_eq!(cluster.seed_nodes, ["h1", "h2:7000"]);
    assert_eq!(cluster.gossip_address.as_deref(), Some("inside.example.com"));
    assert_eq!((cluster.cluster_name.as_str(), cluster.auto_init), ("blue", true));
    assert_eq!(cluster.lease, Duration::from_secs(4));
    assert!(cluster.gossip_key.is_some());
    let expected = GossipSettings {
        gossip_fanout: 2,
        retransmit_mult: 5,
        gossip_interval: Duration::from_secs(1),
        probe_interval: Duration::from_secs(2),
        roundtrip_timeout: Duration::from_millis(500),
        suspicion_mult: 4,
        push_pull_interval: Duration::from_secs(60),
        ..GossipSettings::default()
    };
    assert_eq!(cluster.gossip, expected);
}

#[test]
fn cluster_flags_override_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("key");
    std::fs::write(&path, "000102030405060708090a0b0c0d0e0f\n").unwrap();
    let words = [
        "--seed-nodes=a, b:1,",
        "--gossip-address=::1",
        "--cluster-name=green",
        "--auto-init=false",
        "--lease-ms=500",
    ];
    let cluster = settle(&words, YAML).unwrap().node.cluster;
    assert_eq!(cluster.seed_nodes, ["a", "b:1"]);
    assert_eq!(cluster.gossip_address.as_deref(), Some("::1"));
    assert_eq!((cluster.cluster_name.as_str(), cluster.auto_init), ("green", false));
    assert_eq!(cluster.lease, Duration::from_millis(500));
    let cluster = settle(&["--gossip-key-path", path.to_str().unwrap()], "").unwrap().node.cluster;
    assert_eq!(cluster.gossip_key, settle(&[], YAML).unwrap().node.cluster.gossip_key);
}

#[test]
fn seed_warnings_depend_on_the_seed_count_and_the_gossip_key() {
    let alone = settle(&[], "").unwrap();
    assert_eq!((alone.node.cluster.seed_nodes.len(), alone.warnings.len()), (0, 0));
    let warnings = |words: &[&str]| settle(words, "").unwrap().warnings.join("\n");
    let key = "--gossip-key=000102030405060708090a0b0c0d0e0f";
    assert_eq!(warnings(&["--seed-nodes=a", key]), "");
    assert!(warnings(&["--seed-nodes=a"]).contains("gossip is not authenticated"));
    assert!(warnings(&["--seed-nodes=a,b", key]).contains("DO NOT SHARE A STORE"));
    let several = warnings(&["--seed-nodes=a,b", "--nodes=3"]);
    assert!(several.starts_with("--seed-nodes has no meaning with --nodes") && several.lines().count() == 1);
    assert_eq!(warnings(&["--nodes=3"]), "");
}

#[test]
fn invalid_cluster_settings_are_refused_in_one_line() {
    for (words, yaml, says) in [
        (&["--seed-nodes=a:0"][..], "", "--seed-nodes: \"a:0\" has port 0"),
        (&["--seed-nodes=a,b c"], "", "--seed-nodes: \"b c\" names no host"),
        (&["--seed-nodes=a", "--internal-port=0"], "", "--seed-nodes: \"a\" has no port"),
        (&["--seed-nodes=a", "--internal-port=6570"], "", "--internal-port: 6570 is --port, too"),
        (
            &["--seed-nodes=a", "--advertised-listeners=k:hstream://h:6571"],
            "",
            "--internal-port: 6571 is the port of the listener k:hstream://h:6571, too",
        ),
        (&["--gossip-address=a:1"], "", "--gossip-address: \"a:1\""),
        (&["--gossip-address=a:6571"], "", "--internal-port"),
        (&["--cluster-name="], "", "--cluster-name: \"\" is not valid"),
        (&["--cluster-name=a b"], "", "--cluster-name: \"a b\" is not valid"),
        (&["--copy-name=a b"], "", "--copy-name: \"a b\" is not valid"),
        (&["--lease-ms=499"], "", "--lease-ms: 499 is not between 500 and 600000"),
        (&["--gossip-key=c0ffee"], "", "--gossip-key: the gossip key has 3 bytes"),
        (
            &["--gossip-key-path=/nowhere/key"],
            "",
            "--gossip-key-path: cannot read the gossip key from /nowhere/key",
        ),
        (
            &["--gossip-key=000102030405060708090a0b0c0d0e0f", "--gossip-key-path=k"],
            "",
            "--gossip-key and --gossip-key-path: give one of them",
        ),
        (
            &[],
            "hserver:\n  gossip:\n    roundtrip-timeout: 250000\n",
            "hserver.gossip, in microseconds: roundtrip-timeout is 250 ms",
        ),
        (&[], "hserver:\n  gossip:\n    gossip-fanout: 0\n", "gossip-fanout is 0"),
        (&[], "hserver:\n  gossip:\n    probe-interval: 500\n", "probe-interval"),
        (&[], "hserver:\n  gossip:\n    fanout: 3\n", "line 3"),
        (&[], "hserver:\n  seed-nodes: [a]\n", "line 2"),
    ] {
        let error = settle(words, yaml).unwrap_err();
        assert!(error.contains(says) && error.lines().count() == 1, "{words:?} {yaml:?}: {error}");
        assert!(!error.contains("c0ffee"), "{error}");
    }
}

#[test]
fn debug_output_hides_the_gossip_key() {
    const KEY: &str = "000102030405060708090a0b0c0d0e0f";
    let words = ["--gossip-key", KEY];
    let shown = format!("{:?} {:?}", parse(&words).unwrap(), settle(&words, "").unwrap());
    assert!(!shown.contains(KEY), "{shown}");
    let file = File::parse(&format!("hserver:\n  gossip-key: \"{KEY}\"\n")).unwrap();
    assert!(!format!("{file:?}").contains(KEY));
}

#[test]
fn example_file_is_valid_and_lists_every_key() {
    let text = include_str!("../../config.example.yaml");
    assert_eq!(settle(&[], text).unwrap().meaningless, Vec::<String>::new());
    // The error for an unknown key lists all known keys.
    let refusal =
        ["hserver:\n  x: 1\n", "hserver:\n  gossip:\n    x: 1\n", "hstore:\n  x: 1\n", "store:\n  x: 1\n"]
            .map(|wrong| File::parse(wrong).unwrap_err())
            .join("");
    let lists =
        refusal.split("one of ").skip(1).map(|list| list.split(" at line").next().unwrap_or_default());
    let keys: Vec<&str> = lists.flat_map(|list| list.split(", ")).collect();
    assert!(keys.len() > 20, "{refusal}");
    let meaningless = "metastore-uri connector-meta-store join-worker-concurrency hstream-processing cache-store grpc \
                       log-flush-immediately experimental checkpoint-replication-factor store-admin store-config";
    let fixed =
        "edition postgres-edition postgres-client-time-zone auto-resume-queries count-delayed-records";
    let omitted = Vec::from_iter(meaningless.split(' ').chain(fixed.split(' ')));
    for key in keys.into_iter().filter(|key| !omitted.contains(key)) {
        assert!(text.contains(&format!("  {key}:")), "{key} is missing");
    }
}

#[test]
fn switch_is_enabled_by_either_the_flag_or_the_file() {
    let both = |flags: &[&str], yaml: &str| {
        let node = settle(flags, yaml).unwrap().node;
        (node.serve_damaged_log, node.verify_log)
    };
    assert_eq!(both(&[], ""), (false, false));
    assert_eq!(both(&["--serve-damaged-log", "--verify-log"], ""), (true, true));
    assert_eq!(both(&["--verify-log"], "hstore:\n  serve-damaged-log: true\n"), (true, true));
    assert_eq!(both(&[], "hstore:\n  verify-log: true\n"), (false, true));
}

/// The upstream server's `conf/hstream.yaml`, without comments.
const UPSTREAM_YAML: &str = r"
hserver:
  id: 1
  port: 6570
  internal-port: 6571
  bind-address: 0.0.0.0
  advertised-address: 127.0.0.1
  metastore-uri: zk://127.0.0.1:2181
  connector-meta-store: zk://127.0.0.1:2181
  seed-nodes: 127.0.0.1:6571
  hstream-io:
    tasks-path: /tmp/io/tasks
    tasks-network: host
    source-images:
      mysql: example/source-mysql:latest
    sink-images:
      mysql: example/sink-mysql:latest
hstore:
";

#[test]
fn upstream_file_is_accepted_and_its_tls_keys_are_refused_with_a_hint() {
    let settings = settle(&[], UPSTREAM_YAML).unwrap();
    assert_eq!(settings.meaningless, ["hserver.hstream-io.tasks-network"]);
    for key in ["hserver.metastore-uri: NO ZOOKEEPER", "hserver.connector-meta-store: NO ZOOKEEPER"] {
        assert!(settings.warnings.iter().any(|warning| warning.starts_with(key)), "{:?}", settings.warnings);
    }
    for lines in ["  security-protocol: tls\n", "  security-protocols:\n    tls:\n      key-path: /k.pem\n"] {
        let error = settle(&[], &format!("hserver:\n  id: 1\n{lines}")).unwrap_err();
        assert!(error.contains("in line 3: TLS is set with enable-tls, tls-key-path"), "{error}");
    }
}

#[test]
fn tls_files_turn_tls_on_unless_plaintext_is_named() {
    let protocols = |more: &[&str]| {
        let tls = ["--tls-key-path=k", "--tls-cert-path=c", "--advertised-listeners=in:hstream://h:1"];
        let node = settle(&[&tls, more].concat(), "").unwrap().node;
        (node.enable_tls, node.extra_listeners[0].tls)
    };
    assert_eq!(protocols(&[]), (true, true));
    assert_eq!(protocols(&["--enable-tls=false"]), (false, true));
    assert_eq!(protocols(&["--listeners-security-protocol-map=in:plaintext"]), (true, false));
    for part in ["--tls-key-path=k", "--tls-cert-path=c", "--tls-ca-path=a"] {
        assert!(settle(&[part], "").unwrap_err().contains("TLS needs both"), "{part}");
    }
}

#[test]
fn local_listener_that_bypasses_client_certificates_causes_a_warning() {
    let warnings = |more: &[&str]| {
        let tls = ["--tls-key-path=k", "--tls-cert-path=c", "--advertised-listeners=in:hstream://h:1"];
        settle(&[&tls, &["--tls-ca-path=a"][..], more].concat(), "").unwrap().warnings
    };
    let plaintext = "--listeners-security-protocol-map=in:plaintext";
    let [warning] = &warnings(&[plaintext])[..] else { panic!("one warning") };
    assert!(
        warning.contains("WITHOUT A CERTIFICATE") && warning.contains("through in:hstream://h:1."),
        "{warning}"
    );
    assert_eq!(warnings(&[]).len(), 0);
    assert_eq!(warnings(&[plaintext, "--token=t"]).len(), 0);
    assert!(warnings(&["--enable-tls=false"])[0].contains("through the main listener and the HTTP port."));
}

#[test]
fn paused_connectors_come_from_the_flag_or_the_file() {
    let file = "hserver:\n  pause-connectors: true\n";
    for (words, yaml, expected) in [
        (&[][..], "", false),
        (&["--pause-connectors"], "", true),
        (&[], file, true),
        (&["--pause-connectors=false"], file, false),
    ] {
        let settings = parse(words).unwrap().process(&File::parse(yaml).unwrap()).unwrap();
        assert_eq!(settings.pauses_connectors, expected, "{words:?} {yaml}");
    }
}

#[test]
fn memory_limit_and_paused_queries_come_from_flags_or_the_file() {
    let process = |words: &[&str], yaml: &str| {
        let settings = parse(words)?.process(&File::parse(yaml)?)?;
        Ok::<_, String>((settings.memory_limit.map(|bytes| bytes >> 20), settings.pauses_queries))
    };
    let file = "hserver:\n  memory-limit: 512Mi\n  pause-queries: true\n";
    assert_eq!(process(&[], ""), Ok((None, false)));
    assert_eq!(process(&[], file), Ok((Some(512), true)));
    assert_eq!(process(&[], "hserver:\n  memory-limit: 268435456\n"), Ok((Some(256), false)));
    assert_eq!(process(&["--memory-limit", "2GiB", "--pause-queries=false"], file), Ok((Some(2048), false)));
    assert!(process(&["--memory-limit", "512"], "").unwrap_err().contains("at least 128MiB"));
    assert!(process(&["--memory-limit", "much"], "").unwrap_err().contains("not a size"));
}

#[test]
fn tls_between_nodes_needs_its_mode_and_all_three_files() {
    let settle = |words: &[&str], yaml: &str| {
        Ok::<_, String>(parse(words)?.process(&File::parse(yaml)?)?.internal_tls)
    };
    let file = "hserver: {internal-tls: prefer, internal-tls-key-path: key, internal-tls-cert-path: cert, \
                internal-tls-ca-path: nodes, tls-ca-path: clients}";
    assert_eq!(settle(&[], ""), Ok(None));
    let expected = InternalTls {
        mode: crate::tls::InternalTlsMode::Require,
        key: "key".into(),
        certificate: "other".into(),
        authorities: "nodes".into(),
        client_authorities: Some("clients".into()),
    };
    assert_eq!(
        settle(&["--internal-tls=require", "--internal-tls-cert-path=other"], file),
        Ok(Some(expected))
    );
    for (words, yaml, reason) in [
        (&["--internal-tls=prefer"][..], "", "needs --internal-tls-key-path"),
        (&["--internal-tls-ca-path=nodes"], "", "needs --internal-tls prefer or"),
        (&[], "hserver: {internal-tls: always}", "prefer, require"),
        (&["--nodes=2"], file, "cannot be used with --nodes"),
    ] {
        let error = settle(words, yaml).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn the_state_size_comes_from_the_flag_or_the_file() {
    let limit = |words: &[&str], yaml: &str| {
        Ok::<_, String>(parse(words)?.process(&File::parse(yaml)?)?.state_limit.to_string())
    };
    let file = "hserver:\n  max-state-size: 8Gi\n";
    assert_eq!(limit(&[], "").unwrap(), "2 GiB");
    assert_eq!(limit(&[], file).unwrap(), "8 GiB");
    assert_eq!(limit(&["--max-state-size", "1536MiB"], file).unwrap(), "1536 MiB");
    for size in ["8", "33GiB"] {
        assert!(limit(&["--max-state-size", size], "").unwrap_err().contains("between 16 MiB and 32 GiB"));
    }
}

#[test]
fn sections_may_be_empty() {
    for yaml in ["", "# nothing\n", "hserver:\nhstore:\n", "hserver:\n  tokens:\n  tls-key-path: ~\n"] {
        assert_eq!(settle(&[], yaml).unwrap().node.port, NodeConfig::default().port, "{yaml:?}");
    }
}

#[test]
fn a_wrong_file_is_refused_with_line_and_key() {
    for (yaml, words) in [
        ("hserver:\n  prot: 1\n", &["line 2", "prot", "max-record-size"][..]),
        ("hserver:\n  port: 1\nhserve: 1\n", &["line 3", "hserve", "hstore"]),
        ("hserver:\n  id: 1\n  port: 65536\n", &["line 3", "at \"port\""]),
        ("hserver:\n  port: many\n", &["line 2"]),
        ("hserver:\n  tokens: one\n", &["line 2", "at \"tokens\""]),
        ("hserver:\n  tokens: ['']\n", &["line 2", "a token must not be empty"]),
        ("hserver:\n  enable-tls: perhaps\n", &["line 2"]),
        ("hserver:\n  bind-address: nowhere\n", &["line 2"]),
        ("hserver:\n  port: 1\n  port: 2\n", &["line 3", "port"]),
        ("hserver:\n\tport: 1\n", &["line 2"]),
        ("hserver:\n  advertised-listeners:\n    k:\n      - address: a\n", &["port"]),
        ("hserver:\n  advertised-listeners:\n    k:\n      - {address: a, prot: 1}\n", &["line 4", "prot"]),
        ("hserver:\n  advertised-listeners:\n    k:\n      - {address: a/b, port: 1}\n", &["a/b", "\"k\""]),
        ("- a\n", &["line 1"]),
        ("hserver:\n  port: 1\n  port: 2\n", &["line 3", "\"port\"", "duplicate"]),
    ] {
        let error = settle(&[], yaml).unwrap_err();
        assert!(words.iter().all(|word| error.contains(word)), "{yaml:?}: {error}");
        assert!(!error.contains("Options"), "advice for programmers: {error}");
        assert_eq!(error.lines().count(), 1, "{error}");
    }
}

#[test]
fn file_errors_do_not_leak_tokens() {
    for yaml in ["hserver:\n  tokens: hunter2\n", "hserver:\n  tokens:\n    - {a: hunter2}\n"] {
        let error = settle(&[], yaml).unwrap_err();
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn debug_output_hides_the_tokens_of_the_file() {
    let file = File::parse("hserver:\n  tokens: [hunter2]\n").unwrap();
    assert!(!format!("{file:?}").contains("hunter2"));
    assert!(!format!("{:?}", parse(&["--token", "hunter2"]).unwrap()).contains("hunter2"));
}

#[test]
fn a_named_file_that_cannot_be_read_is_an_error() {
    let error = parse(&["--config-path", "/nowhere/config.yaml"]).unwrap().settle().unwrap_err();
    assert!(error.contains("/nowhere/config.yaml") && error.contains("No such file"), "{error}");
}

#[test]
fn a_store_is_named_by_flag_or_file_and_the_flag_wins() {
    let yaml = "store:\n  url: nats://a,b/blue\n  replicas: 5\n  timeout-ms: 700\n  start-timeout-ms: 2000\n  tls-ca-path: /ca\n";
    let store = settle(&[], yaml).unwrap().node.store.unwrap();
    assert_eq!(store.url.to_string(), "nats://a:4222,b:4222/blue");
    assert_eq!((store.replicas, store.timeout), (Some(5), Duration::from_millis(700)));
    assert_eq!(store.open_within, Duration::from_secs(2));
    assert_eq!(store.tls_ca.as_deref(), Some(Path::new("/ca")));
    let words = [
        "--store=tls://c:1",
        "--store-replicas=1",
        "--store-tls-ca-path=/d",
        "--store-tls-cert-path=/e",
        "--store-tls-key-path=/f",
    ];
    let store = settle(&words, yaml).unwrap().node.store.unwrap();
    assert_eq!(store.url.to_string(), "tls://c:1/hstream");
    assert_eq!((store.replicas, store.tls_ca.as_deref()), (Some(1), Some(Path::new("/d"))));
    assert_eq!(store.tls_identity, Some(("/e".into(), "/f".into())));
    let default = settle(&["--store=nats://a"], "").unwrap().node.store.unwrap();
    assert_eq!((default.replicas, default.timeout), (None, Duration::from_secs(4)));
    assert_eq!((default.stream_replicas, default.min_stream_replicas), (None, 1));
    let yaml = "store:\n  url: nats://a\n  stream-replicas: 3\n  min-stream-replicas: 2\n";
    let store = settle(&["--stream-replicas=5"], yaml).unwrap().node.store.unwrap();
    assert_eq!((store.stream_replicas, store.min_stream_replicas), (Some(5), 2));
    assert!(settle(&[], "").unwrap().node.store.is_none());
}

#[test]
fn shared_store_lengthens_the_lease_and_changes_the_warnings() {
    let key = "--gossip-key=000102030405060708090a0b0c0d0e0f";
    let settings = settle(&["--store=nats://a", "--seed-nodes=a,b", key], "").unwrap();
    assert_eq!(settings.node.cluster.lease, Duration::from_secs(10));
    assert_eq!(settings.warnings, Vec::<String>::new());
    let settings =
        settle(&["--store=nats://a", "--lease-ms=3000", "--data-dir=/d", "--metastore-uri=zk://x"], "")
            .unwrap();
    assert_eq!(settings.node.cluster.lease, Duration::from_secs(3));
    let warnings = settings.warnings.join("\n");
    assert!(warnings.contains("--data-dir: NOTHING IS KEPT THERE"), "{warnings}");
    assert!(warnings.contains("metadata are kept in --store"), "{warnings}");
}

#[test]
fn invalid_store_settings_are_refused_in_one_line_without_the_password() {
    for (words, yaml, says) in [
        (&["--store=nats://me:hunter2@"][..], "", "--store: it names no host"),
        (&["--store=zk://me:hunter2@a"], "", "--store: it begins with neither nats:// nor tls://"),
        (&["--store=nats://me:hunter2@a/x.y"], "", "--store: the name of the store, \"x.y\""),
        (&["--store=nats://a", "--store-replicas=6"], "", "--store-replicas: 6 is not between 1 and 5"),
        (&["--store=nats://a", "--store-replicas=0"], "", "--store-replicas: 0"),
        (&["--store=nats://a", "--min-stream-replicas=0"], "", "--min-stream-replicas: 0 is not between"),
        (
            &["--store=nats://a", "--stream-replicas=1", "--min-stream-replicas=2"],
            "",
            "--min-stream-replicas: 2 is more than --stream-replicas, 1",
        ),
        (
            &["--store=nats://a", "--min-stream-replicas=4"],
            "store:\n  replicas: 3\n",
            "--min-stream-replicas: 4 is more than --store-replicas, 3",
        ),
        (&["--store=nats://a", "--store-tls-key-path=/k"], "", "give both or none"),
        (&["--store-replicas=3"], "", "--store-replicas: there is no --store"),
        (&["--stream-replicas=3"], "", "--stream-replicas: there is no --store"),
        (&["--store-tls-ca-path=/k"], "", "--store-tls-ca-path: there is no --store"),
        (&["--store-credentials-path=/k"], "", "--store-credentials-path: there is no --store"),
        (
            &["--store=nats://u:p@a"],
            "store:\n  credentials-path: /k\n",
            "--store-credentials-path: --store has a user",
        ),
        (&[], "store:\n  timeout-ms: 900\n", "store.timeout-ms: there is no --store"),
        (
            &[],
            "store:\n  url: nats://a\n  timeout-ms: 99\n",
            "store.timeout-ms: 99 is not between 100 and 30000",
        ),
        (&[], "store:\n  url: nats://a\n  start-timeout-ms: 1\n", "store.start-timeout-ms: 1"),
        (&[], "store:\n  uri: nats://me:hunter2@a\n", "line 2"),
        (&[], "store:\n  url: [hunter2]\n", "line 2"),
    ] {
        let error = settle(words, yaml).unwrap_err();
        assert!(error.contains(says) && error.lines().count() == 1, "{words:?} {yaml:?}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
    let words = ["--store", "nats://me:hunter2@a"];
    let shown = format!("{:?} {:?}", parse(&words).unwrap(), settle(&words, "").unwrap());
    assert!(!shown.contains("hunter2"), "{shown}");
    let file = File::parse("store:\n  url: nats://me:hunter2@a\n").unwrap();
    assert!(!format!("{file:?}").contains("hunter2"));
}

#[test]
fn store_section_of_the_example_file_is_valid_when_uncommented() {
    let text = include_str!("../../config.example.yaml");
    let (_, store) = text.split_once("#store:").unwrap();
    let text = format!("store:{}", store.replace("\n  #  ", "\n  "));
    let store = settle(&[], &text).unwrap().node.store.unwrap();
    assert_eq!(
        store.url.to_string(),
        "nats://nats-0.example.com:4222,nats-1.example.com:4222,nats-2.example.com:4222/hstream"
    );
    assert_eq!((store.replicas, store.timeout), (Some(3), Duration::from_secs(4)));
    assert_eq!((store.stream_replicas, store.min_stream_replicas), (Some(3), 1));
}

#[test]
fn file_is_read_as_utf8_or_utf16_and_code_pages_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.yaml");
    let text = "hserver:\r\n  id: 7\r\n  cluster-name: Zürich\r\n";
    let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    for bytes in
        [text.as_bytes().to_vec(), format!("\u{feff}{text}").into_bytes(), wide(&format!("\u{feff}{text}"))]
    {
        std::fs::write(&path, bytes).unwrap();
        let node = parse(&["--config-path", path.to_str().unwrap()]).unwrap().settle().unwrap().node;
        assert_eq!((node.server_id, node.cluster.cluster_name.as_str()), (7, "Zürich"));
    }
    std::fs::write(&path, b"hserver:\n  cluster-name: Z\xfcrich\n").unwrap();
    let error = parse(&["--config-path", path.to_str().unwrap()]).unwrap().settle().unwrap_err();
    assert!(error.contains("config.yaml: line 2 is not in UTF-8; save it as UTF-8"), "{error}");
}

#[test]
fn choices_are_taken_in_any_letter_case() {
    for (word, level) in
        [("INFO", Level::INFO), ("Debug", Level::DEBUG), ("WARN", Level::WARN), ("Fatal", Level::ERROR)]
    {
        assert_eq!(settle(&["--log-level", word], "").unwrap().log.level, level);
        assert_eq!(settle(&[], &format!("hserver:\n  log-level: {word}\n")).unwrap().log.level, level);
    }
    let settings = settle(&["--log-with-color=FALSE", "--auto-init=True", "--enable-tls=False"], "").unwrap();
    assert_eq!(
        (settings.log.color, settings.node.cluster.auto_init, settings.node.enable_tls),
        (Some(false), true, false)
    );
}

#[test]
fn programs_of_connectors_are_named_in_the_file_and_by_flags() {
    let yaml = r#"
hserver:
  hstream-io:
    tasks-path: /tmp/io
    max-running: 4
    sources:
      sh: /bin/sh -c "exit 0"
      items:
        command: [sh, "{}", --port, 8080]
        environment: {REGION: eu, LEVEL: 3}
        memory: 512MB
        disk: 20GiB
        answer-within: 5m
        end-within: 10m
        stall: 1h
        max-running: 2
    sinks:
      lake: {command: /nowhere/lake}
"#;
    let words = ["--io-connector", "source sh '/bin/sh' -e", "--io-tasks-path", "/other"];
    let settings = settle(&words, yaml).unwrap();
    let registry = &settings.node.connectors;
    assert_eq!(registry.tasks_path.as_deref(), Some(Path::new("/other")));
    assert_eq!(registry.max_running, 4);
    let sh = registry.program(ConnectorKind::Source, "sh").unwrap();
    assert_eq!((sh.path.as_path(), &sh.arguments[..]), (Path::new("/bin/sh"), &["-e".to_owned()][..]));
    let items = registry.program(ConnectorKind::Source, "items").unwrap();
    assert!(items.path.is_absolute() && items.path.ends_with("sh"), "{items:?}");
    assert_eq!(items.arguments, ["{}", "--port", "8080"]);
    let environment = [("LEVEL", "3"), ("REGION", "eu")].map(|(name, value)| (name.into(), value.into()));
    assert_eq!(items.environment, environment.into());
    assert_eq!((items.memory, items.disk, items.max_running), (Some(512_000_000), Some(20 << 30), 2));
    let hour = Duration::from_secs(3600);
    assert_eq!((items.answer_within, items.stall), (Duration::from_secs(300), Some(hour)));
    assert_eq!(items.end_within, Duration::from_secs(600));
    // A program that is missing here may be installed on other nodes.
    assert!(registry.program(ConnectorKind::Sink, "lake").is_err());
    let [warning] = &settings.warnings[..] else { panic!("{:?}", settings.warnings) };
    assert!(warning.contains("/nowhere/lake") && warning.contains("cannot be created here"), "{warning}");
}

#[test]
fn upstream_connector_settings_are_accepted_with_any_value() {
    for value in ["1", "a text", "[1, {a: b}]", "{a: [1]}", "true", "~", "\"\""] {
        let keys = [
            "tasks-path",
            "tasks-network",
            "extra-docker-args",
            "fixed-connector-image",
            "source-images",
            "sink-images",
            "unheard-of",
        ];
        let lines: Vec<String> = keys.iter().map(|key| format!("    {key}: {value}\n")).collect();
        let yaml = format!("hserver:\n  hstream-io:\n{}", lines.concat());
        let settings = settle(&["--io-connector-image", value, "--io-tasks-network", value], &yaml);
        assert!(settings.is_ok(), "{value}: {settings:?}");
        assert!(settle(&[], &format!("hserver:\n  hstream-io: {value}\n")).is_ok(), "{value}");
    }
    let yaml = "hserver:\n  hstream-io:\n    source-images:\n      mysql: hstreamdb/source-mysql:v0.2\n";
    let settings = settle(&["--io-connector-image", "sink las las:v1"], yaml).unwrap();
    let warnings = settings.warnings.join("\n");
    assert_eq!(warnings.matches("CONTAINER IMAGES ARE NOT RUN").count(), 2, "{warnings}");
    for (kind, target, image) in
        [(ConnectorKind::Source, "mysql", "source-mysql:v0.2"), (ConnectorKind::Sink, "las", "las:v1")]
    {
        let error = settings.node.connectors.program(kind, target).unwrap_err().to_string();
        assert!(error.contains(image) && error.contains("no containers"), "{error}");
    }
}

#[test]
fn invalid_program_settings_are_refused_with_the_key_and_expected_form() {
    let at = "hserver.hstream-io.sources.a";
    for (entry, says) in [
        ("{command: []}", format!("{at}.command must be the command of a program")),
        ("{}", format!("{at}.command must be")),
        ("5", format!("{at}.command must be")),
        ("{command: /bin/sh, comand: x}", format!("{at}.comand is not known; there are command,")),
        ("{command: /bin/sh, memory: much}", format!("{at}.memory must be a size as")),
        ("{command: /bin/sh, disk: 0}", format!("{at}.disk must be a size as")),
        ("{command: /bin/sh, stall: 0}", format!("{at}.stall must be a duration as")),
        ("{command: /bin/sh, max-running: 0}", format!("{at}.max-running must be a number from 1 on")),
        ("{command: /bin/sh, protocol: singer}", format!("{at}.protocol: the only protocol is airbyte")),
        ("{command: /bin/sh, environment: hunter2}", format!("{at}.environment must be a map")),
        ("{command: /bin/sh, environment: {A: [hunter2]}}", format!("{at}.environment must be a map")),
    ] {
        let error =
            settle(&[], &format!("hserver:\n  hstream-io:\n    sources:\n      a: {entry}\n")).unwrap_err();
        assert!(error.starts_with(&says) && error.lines().count() == 1, "{entry}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
    let error = settle(&[], "hserver:\n  hstream-io:\n    sinks:\n      a/b: /bin/sh\n").unwrap_err();
    assert!(error.starts_with("hserver.hstream-io.sinks: \"a/b\" is not a valid program name"), "{error}");
    for flag in ["", "source faker", "pipe faker /bin/sh", "source 'faker", "source a/b /bin/sh"] {
        let error = settle(&["--io-connector", flag], "").unwrap_err();
        assert!(error.starts_with("--io-connector: "), "{error}");
    }
}

#[test]
fn a_fixed_setting_accepts_only_its_value() {
    let process = |words: &[&str], yaml: &str| parse(words)?.process(&File::parse(yaml)?);
    for (name, accepted, refused) in [
        ("edition", "2028", "2027"),
        ("postgres-edition", "2028", "2027"),
        ("postgres-client-time-zone", "true", "false"),
        ("auto-resume-queries", "true", "false"),
        ("count-delayed-records", "false", "true"),
    ] {
        let given = |value: &str| {
            [
                process(&[&format!("--{name}={value}")], ""),
                process(&[], &format!("hserver: {{{name}: {value}}}")),
            ]
        };
        assert_eq!(given(accepted), [process(&[], ""), process(&[], "")]);
        for outcome in given(refused) {
            assert!(outcome.unwrap_err().starts_with(&format!("--{name}")), "{name}");
        }
    }
}
