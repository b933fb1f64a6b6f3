//! Tests of error messages.

use crate::support::{Setup, catalog, record, state};
use hstream_testkit::{HANG_TIMEOUT, Postgres, eventually_blocking};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::{Value, json};

/// A configuration with one setting changed.
fn with(config: &Value, key: &str, value: Value) -> Setup {
    let mut config = config.clone();
    config[key] = value;
    Setup::new(config)
}

#[test]
fn file_errors_name_the_cause_and_the_remedy() {
    let setup = Setup::new(json!({"type": "sqlite", "path": "notes.txt"}));
    std::fs::create_dir(setup.file("")).unwrap();
    std::fs::write(setup.file("notes.txt"), "These are notes and no database. ".repeat(40)).unwrap();
    let message = setup.check().unwrap();
    assert!(message.contains("file is not a database; name another file or move this one away"), "{message}");

    let setup = Setup::new(json!({"type": "jsonl", "path": "a/b"}));
    assert_eq!(setup.check(), None);
    std::fs::write(setup.file("file"), "").unwrap();
    let setup = with(&json!({"type": "jsonl"}), "path", json!("a"));
    std::fs::create_dir(setup.file("")).unwrap();
    std::fs::write(setup.file("a"), "").unwrap();
    let message = setup.check().unwrap();
    assert!(message.starts_with("cannot create the folder"), "{message}");
    let latest =
        catalog(json!({}), json!({"destination_sync_mode": "append_dedup", "primary_key": [["id"]]}));
    let outcome = Setup::new(json!({"type": "jsonl"})).write(&latest, &[]);
    assert!(outcome.failure().0.ends_with("choose append"), "{}", outcome.text);
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    #[test]
    fn postgres_errors_name_the_cause_and_the_remedy() {
        let postgres = Postgres::start().unwrap();
        let config = postgres.config();
        let port = postgres.port();
        assert_eq!(Setup::new(config.clone()).check(), None);
        postgres
            .query(&format!("CREATE ROLE guest LOGIN PASSWORD '{}'", Postgres::PASSWORD.replace('\'', "''")));
        postgres.query("CREATE TABLE secured (a bigint)");
        let unused = hstream_testkit::free_port();
        let users = catalog(json!({"a": {"type": "integer"}}), json!({}));
        for (key, value, message, kind) in [
            (
                "port",
                json!(unused),
                format!(
                    "no PostgreSQL server listens at 127.0.0.1:{unused}; start it, or correct host and port"
                ),
                "transient_error",
            ),
            (
                "password",
                json!("wr0ng secret"),
                format!("PostgreSQL at 127.0.0.1:{port} refuses the password of the user \"tester\""),
                "config_error",
            ),
            (
                "password",
                json!(null),
                format!("cannot log in to PostgreSQL at 127.0.0.1:{port} as \"tester\": password missing"),
                "config_error",
            ),
            (
                "database",
                json!("nowhere"),
                format!(
                    "PostgreSQL at 127.0.0.1:{port} has no database \"nowhere\"; create it or name another one"
                ),
                "config_error",
            ),
            (
                "sslmode",
                json!("require"),
                format!(
                    "no encrypted connection to PostgreSQL at 127.0.0.1:{port}: server does not support TLS; correct the server's certificate, \"ca_certificate\" or \"sslmode\""
                ),
                "config_error",
            ),
        ] {
            let setup = with(&config, key, value);
            assert_eq!(setup.check(), Some(message.clone()));
            let outcome = setup.write(&users, &[]);
            assert_eq!(outcome.failure(), (&*message, kind));
            assert!(
                !outcome.text.contains(Postgres::PASSWORD) && !outcome.text.contains("wr0ng"),
                "{}",
                outcome.text
            );
        }

        // This is the default since PostgreSQL 15.
        postgres.query("REVOKE CREATE ON SCHEMA public FROM PUBLIC");
        let guest = with(&config, "user", json!("guest"));
        let refused = guest.check().unwrap();
        assert!(
            refused
                .contains("may not create tables in the schema \"public\"; GRANT CREATE ON SCHEMA allows it"),
            "{refused}"
        );
        let outcome = guest.write(&users, &[]);
        assert!(
            outcome.failure().0.contains("permission denied for schema public; let the owner"),
            "{}",
            outcome.text
        );
        assert_eq!(outcome.failure().1, "config_error");
        let mut secured = config.clone();
        (secured["user"], secured["table"]) = (json!("guest"), json!("secured"));
        let refused = Setup::new(secured).check().unwrap();
        assert!(refused.contains("may not read and write the table \"secured\""), "{refused}");

        // The error names the record whose value does not fit. The program detects the first case, and
        // the server the second.
        let setup = with(&config, "table", json!("people"));
        let people = json!({"_hstream_record_id": {"type": "string"}, "age": {"type": "integer"}, "at": {"type": "string", "format": "date-time"}, "text": {"type": "string"}});
        let people = catalog(people, json!({}));
        let good = record(r#"{"_hstream_record_id":"1-1-0","age":1}"#);
        for (data, message) in [
            (
                r#"{"_hstream_record_id":"1-1-1","age":"abc"}"#,
                r#"the field "age" of the record 1-1-1 in the stream "users" does not fit its column in "public"."people", which is bigint; set "error_stream" for the connector, so that such records are left out, or change the column: ALTER TABLE "public"."people" ALTER COLUMN "age" TYPE text"#,
            ),
            (
                r#"{"_hstream_record_id":"1-1-1","at":"2024-13-01T00:00:00Z"}"#,
                r#"the field "at" of the record 1-1-1 in the stream "users" does not fit its column in "public"."people", which is timestamp with time zone; set "error_stream" for the connector, so that such records are left out, or change the column: ALTER TABLE "public"."people" ALTER COLUMN "at" TYPE text"#,
            ),
        ] {
            // The same with many records in flight after it.
            let more = (2..1500).map(|n| {
                record(&format!(r#"{{"_hstream_record_id":"1-1-{n}","text":"{}"}}"#, "x".repeat(3000)))
            });
            for more in [Vec::new(), more.collect::<Vec<_>>()] {
                let lines = [vec![good.clone(), state(1), record(data)], more, vec![state(2)]].concat();
                let outcome = setup.write(&people, &lines);
                assert_eq!(outcome.failure(), (message, "config_error"));
                assert_eq!(outcome.states(), [state(1)]);
            }
        }

        // The server's own text would show the value.
        postgres.query(
            "CREATE TABLE computed (_hstream_record_id text UNIQUE, text text, n bigint GENERATED ALWAYS AS (text::bigint) STORED)",
        );
        let setup = with(&config, "table", json!("computed"));
        let outcome =
            setup.write(&people, &[record(r#"{"_hstream_record_id":"1-1-1","text":"hidden"}"#), state(1)]);
        assert_eq!(
            outcome.failure(),
            (
                r#"cannot write to the table "public"."computed": a value of the stream "users" does not fit (SQLSTATE 22P02); the log of PostgreSQL names it"#,
                "config_error"
            )
        );
        let setup = with(&config, "table", json!("people"));

        // Transient errors are retried. A trigger simulates a full disk.
        postgres.query(
            "CREATE FUNCTION full_disk() RETURNS trigger LANGUAGE plpgsql AS
                 $$BEGIN RAISE EXCEPTION 'could not extend file' USING ERRCODE = '53100'; END$$;
             CREATE TRIGGER full_disk BEFORE INSERT ON people EXECUTE FUNCTION full_disk()",
        );
        let outcome = setup.write(&people, &[record(r#"{"_hstream_record_id":"1-2-0"}"#), state(1)]);
        let message = "cannot write to the table \"public\".\"people\": could not extend file; free some space on the disk of the database, and the next attempt resumes from the last commit";
        assert_eq!(outcome.failure(), (message, "transient_error"));
    }

    #[test]
    fn hosts_flag_restricts_the_servers() {
        let postgres = Postgres::start().unwrap();
        let socket = postgres.query("SHOW unix_socket_directories").remove(0).remove(0);
        let check = |host: &str, hosts: Option<&str>| {
            let mut setup = with(&postgres.config(), "host", json!(host));
            setup.arguments =
                hosts.into_iter().flat_map(|hosts| ["--hosts".to_owned(), hosts.to_owned()]).collect();
            setup.check().unwrap_or_default()
        };
        let here = format!("127.0.0.1:{}", postgres.port());
        for (host, hosts) in [
            ("127.0.0.1", None),
            ("127.0.0.1", Some(&*here)),
            (&socket, Some(&*socket)),
            (&socket, Some(&format!("db.example.com,{socket}"))),
        ] {
            assert_eq!(check(host, hosts), "", "{host} with {hosts:?}");
        }
        for (host, hosts, message) in [
            (&*socket, None, "has to allow with --hosts FOLDER"),
            (&socket, Some(&*here), &*here),
            ("127.0.0.1", Some(&socket), &socket),
            ("127.0.0.1", Some("db.example.com"), "allows only these servers: db.example.com"),
        ] {
            let refused = check(host, hosts);
            assert!(refused.ends_with(message), "{refused}");
        }
    }

    #[test]
    fn connections_to_postgres_are_encrypted() {
        let mut issuer = CertificateParams::new(Vec::new()).unwrap();
        issuer.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(issuer, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate =
            CertificateParams::new(vec!["localhost".to_owned()]).unwrap().signed_by(&key, &issuer).unwrap();
        let postgres = Postgres::start_with(|folder| {
            let write = |name: &str, text: String| {
                let path = folder.join(name);
                std::fs::write(&path, text).unwrap();
                std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
                path.display().to_string()
            };
            let certificate = write("server.crt", certificate.pem());
            let key = write("server.key", key.serialize_pem());
            Ok(vec![
                "ssl=on".to_owned(),
                format!("ssl_cert_file={certificate}"),
                format!("ssl_key_file={key}"),
            ])
        })
        .unwrap();
        let check = |host: &str, mode: &str, certificates: Option<String>| {
            let mut config = postgres.config();
            (config["host"], config["sslmode"], config["ca_certificate"]) =
                (json!(host), json!(mode), json!(certificates));
            Setup::new(config).check()
        };
        let ours = || Some(issuer.pem());
        let other = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap().cert.pem();
        for mode in ["disable", "prefer", "require"] {
            assert_eq!(check("127.0.0.1", mode, None), None, "{mode}");
        }
        assert_eq!(check("localhost", "verify-full", ours()), None);
        assert_eq!(check("127.0.0.1", "verify-ca", ours()), None, "the name does not matter");
        for (host, mode, certificates) in [
            ("127.0.0.1", "verify-full", ours()),
            ("localhost", "verify-ca", Some(other.clone())),
            ("localhost", "require", Some(other)),
        ] {
            let message = check(host, mode, certificates).unwrap();
            assert!(
                message.contains("no encrypted connection") && message.contains("certificate"),
                "{message}"
            );
        }
        let message = check("localhost", "verify-full", Some("nonsense".to_owned())).unwrap();
        assert!(message.starts_with("\"ca_certificate\" holds no certificate"), "{message}");

        // `prefer` uses TLS when it is available.
        let setup = Setup::new(postgres.config());
        let (mut child, input, _output) = setup.start(&catalog(json!({}), json!({})));
        let encrypted = || {
            postgres.query("SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = 'hstream-destination'")
        };
        eventually_blocking("an encrypted connection", HANG_TIMEOUT, || encrypted() == [["t"]]);
        drop(input);
        assert!(child.wait().unwrap().success());
    }
}
