//! The destinations for databases, and the program without `--type`, whose configuration selects the target.

use crate::{
    catalog::Catalog,
    destination::Destination,
    input::TimedStdin,
    mirror, notices,
    policy::{EXTRA_FIELDS, Options},
    postgres, spec, sqlite,
    standalone::json_lines::{self, JsonLines},
    write::{self, Store},
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
    permissions::Permissions,
    postgres::Server,
    settings::Settings,
};
use serde_json::Value;
use std::{io::BufReader, path::PathBuf};

/// Buffer size for stdin, large enough for a typical line.
const INPUT_BUFFER: usize = 256 << 10;

/// The parsed configuration.
#[derive(Debug)]
pub struct Config {
    place: Target,
    options: Options,
}

#[derive(Debug)]
enum Target {
    Postgres(Server),
    /// The file of the database.
    Sqlite(PathBuf),
    /// The folder of the files.
    JsonLines(PathBuf),
}

impl Target {
    fn sqlite(settings: &Settings, permissions: &Permissions) -> Result<Target> {
        let path = settings.required("path", "the file of the SQLite database")?;
        Ok(Target::Sqlite(permissions.file(&path, false)?))
    }
}

impl Config {
    fn included(place: Target, settings: &Settings) -> Result<Config> {
        let table = settings.text("table")?;
        let extra_fields = settings.choice("extra_fields", &EXTRA_FIELDS)?;
        let has_fixed_types = settings.boolean("fixed_types")? == Some(true);
        Ok(Config {
            place,
            options: Options {
                table,
                is_included: true,
                extra_fields,
                has_fixed_types,
                ..Options::default()
            },
        })
    }

    /// Returns the options, unless `table` would apply to several streams.
    fn options(&self, catalog: Option<&Catalog>) -> Result<Options> {
        let runtime = catalog.map(|catalog| catalog.extension).unwrap_or_default();
        if runtime.mirror && self.options.table.is_some() {
            return Err(Failure::config(
                "\"table\" names one table, but a sink with \"source\" writes all; leave it out",
            ));
        }
        match catalog.map_or(0, |catalog| catalog.streams.len()) {
            streams @ 2.. if self.options.table.is_some() => Err(Failure::config(format!(
                "\"table\" names one table, but there are {streams} streams; leave it out"
            ))),
            _ => Ok(Options { runtime, ..self.options.clone() }),
        }
    }
}

impl Destination for Config {
    fn spec() -> Value {
        spec::combined()
    }

    fn new(settings: &Settings, permissions: &Permissions) -> Result<Config> {
        let place = match settings.text("type")?.as_deref().unwrap_or("postgresql") {
            "postgresql" => {
                let host = "the PostgreSQL server; for files set \"type\" to \"sqlite\" or \"jsonl\"";
                Target::Postgres(Server::of(settings, permissions, host)?)
            }
            "sqlite" => Target::sqlite(settings, permissions)?,
            "jsonl" => {
                Target::JsonLines(permissions.file(&settings.text("path")?.unwrap_or_default(), true)?)
            }
            _ => return Err(Failure::config("\"type\" must be postgresql, sqlite or jsonl")),
        };
        let table = settings.text("table")?;
        let follows_catalog_only = settings.boolean("infer_changes")? == Some(false);
        Ok(Config { place, options: Options { table, follows_catalog_only, ..Options::default() } })
    }

    fn check(&self, catalog: Option<&Catalog>) -> Result<()> {
        let options = &self.options(catalog)?;
        if let Some(catalog) = catalog.filter(|_| options.runtime.mirror) {
            notices::warn_of_json_nulls(&catalog.streams)?;
            notices::warn_of_comparisons(&catalog.streams)?;
        }
        match &self.place {
            Target::Postgres(server) => postgres::check(server, options, catalog),
            Target::Sqlite(path) => sqlite::check(path, options, catalog),
            Target::JsonLines(folder) => json_lines::check(folder),
        }
    }

    fn write(&self, catalog: &Catalog) -> Result<()> {
        let options = &self.options(Some(catalog))?;
        let run = |store: &mut dyn Store| {
            if options.is_included {
                return write::run(catalog, store, TimedStdin::start(), &mut output::send);
            }
            let input = BufReader::with_capacity(INPUT_BUFFER, std::io::stdin().lock());
            write::run(catalog, store, input, &mut output::send)
        };
        match &self.place {
            Target::Postgres(server) if options.runtime.mirror => {
                mirror::run(postgres::Mirror::connect(server, options)?, catalog)
            }
            Target::Sqlite(path) if options.runtime.mirror => {
                mirror::run(sqlite::Mirror::new(&sqlite::connect(path)?, path, options)?, catalog)
            }
            Target::Postgres(server) => run(&mut postgres::Database::open(server, options, catalog)?),
            Target::Sqlite(path) => {
                let connection = sqlite::connect(path)?;
                run(&mut sqlite::Database::open(&connection, path, options, catalog)?)
            }
            Target::JsonLines(folder) => {
                run(&mut JsonLines::open(folder, options.table.as_deref(), catalog)?)
            }
        }
    }
}

/// `--type postgresql`.
pub struct Postgres(Config);

impl Destination for Postgres {
    fn spec() -> Value {
        spec::postgres()
    }

    fn new(settings: &Settings, permissions: &Permissions) -> Result<Self> {
        Config::included(
            Target::Postgres(Server::of(settings, permissions, "the PostgreSQL server")?),
            settings,
        )
        .map(Self)
    }

    fn check(&self, catalog: Option<&Catalog>) -> Result<()> {
        self.0.check(catalog)
    }

    fn write(&self, catalog: &Catalog) -> Result<()> {
        self.0.write(catalog)
    }
}

/// `--type sqlite`.
pub struct Sqlite(Config);

impl Destination for Sqlite {
    fn spec() -> Value {
        spec::sqlite()
    }

    fn new(settings: &Settings, permissions: &Permissions) -> Result<Self> {
        Config::included(Target::sqlite(settings, permissions)?, settings).map(Self)
    }

    fn check(&self, catalog: Option<&Catalog>) -> Result<()> {
        self.0.check(catalog)
    }

    fn write(&self, catalog: &Catalog) -> Result<()> {
        self.0.write(catalog)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_airbyte::tls::Encryption;
    use serde_json::json;

    fn parse(config: Value) -> Result<Config> {
        Config::new(&Settings::parse(&config.to_string(), &Config::spec())?, &Permissions::default())
    }

    #[test]
    fn upstream_sink_config_is_accepted() {
        let config = json!({"host": "db", "port": "5433", "user": "u", "password": "hidden", "database": "d", "table": "t",
            "stream": "s", "task.reader.fromOffset": "EARLIEST"});
        let config = parse(config).unwrap();
        let Target::Postgres(server) = &config.place else { panic!("{config:?}") };
        assert_eq!((&*server.host, server.port, &*server.user, &*server.database), ("db", 5433, "u", "d"));
        assert_eq!(server.password.as_ref().unwrap().0, "hidden");
        assert_eq!((config.options.table.as_deref(), server.encryption), (Some("t"), Encryption::Prefer));
        assert!(!format!("{config:?}").contains("hidden"));
    }

    #[test]
    fn mistakes_are_named_and_values_are_not_repeated() {
        let server = json!({"host": "hidden", "user": "hidden", "database": "hidden", "password": "hidden"});
        for (key, value, message) in [
            (
                "tabel",
                json!("hidden"),
                "there is no setting \"tabel\"; there are ca_certificate, database, host",
            ),
            ("port", json!("hidden"), "\"port\" must be a number from 1 to 65535"),
            ("port", json!(0), "\"port\" must be"),
            ("sslmode", json!("hidden"), "\"sslmode\" must be one of disable, prefer"),
            ("password", json!(["hidden"]), "\"password\" must be a string"),
            ("host", json!(""), "\"host\" is missing"),
            ("type", json!("hidden"), "\"type\" must be postgresql, sqlite or jsonl"),
        ] {
            let mut config = server.clone();
            config[key] = value;
            let failure = parse(config).unwrap_err();
            assert!(
                failure.message.starts_with(message) && !failure.message.contains("hidden"),
                "{key}: {failure}"
            );
        }
        assert!(
            Settings::parse("\"hidden", &Config::spec())
                .unwrap_err()
                .message
                .contains("must be a JSON object")
        );
    }

    #[test]
    fn the_spec_describes_every_setting() {
        let spec = Config::spec();
        let properties = spec["connectionSpecification"]["properties"].as_object().unwrap();
        for (name, property) in properties {
            assert!(property["title"].is_string() && property["description"].is_string(), "{name}");
        }
        let secrets = properties
            .iter()
            .filter(|(_, property)| property["airbyte_secret"] == true)
            .map(|(name, _)| &**name);
        assert_eq!(secrets.collect::<Vec<_>>(), ["password"]);
    }
}
