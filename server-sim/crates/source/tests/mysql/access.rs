//! Settings, grants and encryption.

use super::server::{Flavour, PASSWORD, Server};
use crate::support::Connector;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::json;

test_on!(the_check_names_every_remedy_at_once: MysqlWithoutGtids, Mariadb);
fn the_check_names_every_remedy_at_once(flavour: Flavour) {
    let server = Server::start(flavour, &["--binlog-format=MIXED", "--binlog-row-image=MINIMAL"]);
    server.run(&format!(
        "CREATE USER newcomer IDENTIFIED BY '{PASSWORD}'; CREATE TABLE t (id INT PRIMARY KEY)"
    ));
    let mut connector = server.connector("t");
    assert!(connector.read_to_end().unwrap_err().message.contains("binlog_row_image is MINIMAL"));
    connector.config["user"] = json!("newcomer");
    let message = connector.check().unwrap();
    let remedies: Vec<&str> =
        message.split("; run ").skip(1).map(|text| text.split(", ").next().unwrap()).collect();
    assert_eq!(remedies.len(), if flavour == Flavour::Mariadb { 5 } else { 6 }, "{message}");
    for remedy in remedies {
        server.run(remedy.split(". (").next().unwrap());
    }
    assert_eq!(connector.check(), None);
    connector.read_to_end().unwrap();

    server.run("CREATE TABLE keyless (n INT); CREATE TABLE plain (id INT PRIMARY KEY) ENGINE=MyISAM");
    let message = server.connector("keyless,plain,absent").check().unwrap();
    for expected in ["`keyless` has no primary key", "`plain` ENGINE=InnoDB", "no table `shop`.`absent`"] {
        assert!(message.contains(expected), "{message}");
    }
    connector.config["password"] = json!("mistaken");
    let failed = connector.discover().unwrap_err();
    assert!(
        failed.kind == "config_error"
            && failed.message.contains("refuses the user")
            && !failed.message.contains("mistaken")
    );
}

test_on!(the_check_notices_a_missing_or_filtered_binlog: Mysql, Mariadb);
fn the_check_notices_a_missing_or_filtered_binlog(flavour: Flavour) {
    for (option, expected) in
        [("--skip-log-bin", "--log-bin"), ("--binlog-ignore-db=shop", "leaves out the database `shop`")]
    {
        let server = Server::start(flavour, &[option]);
        server.run("CREATE TABLE t (id INT PRIMARY KEY)");
        let message = server.connector("t").check().unwrap();
        assert!(message.contains(expected) && !message.contains("GRANT"), "{message}");
    }
}

test_on!(sslmode_decides_what_is_verified: Mysql, Mariadb);
fn sslmode_decides_what_is_verified(flavour: Flavour) {
    let authority = || {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.distinguished_name.push(DnType::CommonName, "authority");
        CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap()
    };
    let (issuer, stranger, key) = (authority(), authority(), KeyPair::generate().unwrap());
    let certificate =
        CertificateParams::new(["localhost".to_owned()]).unwrap().signed_by(&key, &issuer).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let [certificate, key] =
        [("cert", certificate.pem()), ("key", key.serialize_pem())].map(|(name, text)| {
            std::fs::write(folder.path().join(name), text).unwrap();
            format!("--ssl-{name}={}", folder.path().join(name).display())
        });
    let server = Server::start(flavour, &[&certificate, &key]);
    server.run("CREATE TABLE t (id INT PRIMARY KEY); ALTER USER reader REQUIRE SSL");
    for (mode, host, trusted, works) in [
        ("disable", "127.0.0.1", None, false),
        ("prefer", "127.0.0.1", None, true),
        ("require", "127.0.0.1", Some(stranger.pem()), false),
        ("verify-ca", "127.0.0.1", None, false),
        ("verify-ca", "127.0.0.1", Some(issuer.pem()), true),
        ("verify-full", "127.0.0.1", Some(issuer.pem()), false),
        ("verify-full", "localhost", Some(issuer.pem()), true),
    ] {
        let mut connector = server.connector("t");
        for (name, value) in
            [("sslmode", json!(mode)), ("host", json!(host)), ("ca_certificate", json!(trusted))]
        {
            connector.config[name] = value;
        }
        let result = connector.read_to_end().map_err(|failed| failed.kind);
        assert_eq!(
            result,
            if works { Ok(()) } else { Err("config_error".to_owned()) },
            "{mode} {host}: {:?}",
            connector.check()
        );
    }
}

test_on!(the_generated_certificate_is_verified_with_its_own_ca: Mysql);
fn the_generated_certificate_is_verified_with_its_own_ca(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run("CREATE TABLE t (id INT PRIMARY KEY, n INT); ALTER USER reader REQUIRE SSL");
    let mut connector = server.connector("t");
    let authority =
        std::fs::read_to_string(format!("{}/ca.pem", server.run("SELECT @@datadir")[0][0])).unwrap();
    (connector.config["sslmode"], connector.config["ca_certificate"]) =
        (json!("verify-ca"), json!(authority));
    let mut run = connector.start();
    run.state();
    server.fill("t", 20_000, "0");
    run.until("all rows", |store| store.records("t").len() == 20_001);
    drop(run);
    connector.config["password"] = json!("mistaken");
    assert!(connector.check().unwrap().contains("refuses the user"));
    connector.config["sslmode"] = json!("verify-full");
    assert!(connector.check().unwrap().contains("no encrypted connection"));
}

test_on!(the_default_retention_of_rds_is_reported: Mysql);
fn the_default_retention_of_rds_is_reported(flavour: Flavour) {
    let server = Server::start(flavour, &["--basedir=/rdsdbbin/mysql"]);
    server.run(
        "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE mysql.rds_configuration (name TEXT, value TEXT);
         INSERT INTO mysql.rds_configuration VALUES ('binlog retention hours', NULL);
         GRANT SELECT ON mysql.rds_configuration TO reader",
    );
    let mut connector = server.connector("t");
    connector.read_to_end().unwrap();
    assert!(connector.status().unwrap()["warning"].as_str().unwrap().contains("rds_set_configuration"));
    server.run("UPDATE mysql.rds_configuration SET value = '24'");
    assert_eq!(connector.status().unwrap(), json!({}));
}

#[test]
fn invalid_settings_are_refused_before_any_connection() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    for (setting, value, options, expected) in [
        ("serverTimeZone", json!("Asia/Shanghai"), vec!["--no-hosts"], "may connect to no host"),
        ("tables", json!("u"), vec![], "not both"),
        ("table", json!("t,shop.t"), vec![], "twice"),
        ("server_id", json!(0), vec![], "\"server_id\" must be"),
        ("ca_certificate", json!("text"), vec![], "holds no certificate"),
    ] {
        let config =
            json!({"host": "127.0.0.1", "port": port, "user": "u", "database": "shop", "table": "t"});
        let mut connector = Connector::new("mysql", config);
        (connector.config[setting], connector.options) = (value, options);
        let message = connector.check().unwrap();
        assert!(message.contains(expected), "{message}");
    }
    listener.set_nonblocking(true).unwrap();
    assert!(listener.accept().is_err());
}
