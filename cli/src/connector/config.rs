//! Builds a connector's configuration: the program's own configuration, wrapped in server settings.

use crate::decoding::{ADVICE, InputEncoding};
use anyhow::{Context as _, Result, anyhow, bail};
use clap::Args;
use encoding_rs::UTF_8;
use hstreamdb::admin::ConnectorKind;
use hstreamdb_proto::parse::encoding;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};

/// Size limit of a configuration file. A larger file was probably given by mistake.
const MAX_CONFIG_BYTES: u64 = 16 << 20;

/// Server settings for sources, with the flags that set them.
const SOURCE_SETTINGS: [(&str, &str); 9] = [
    ("streams", "--streams users,orders"),
    ("prefix", "--prefix shop_"),
    ("interval", "--interval 60s"),
    ("shards", "--set shards=4"),
    ("replication", "--set replication=3"),
    ("backlog", "--set backlog=7d"),
    ("primary_key", "--set primary_key=id"),
    ("cursor", "--set cursor=updated_at"),
    ("error_stream", "--set error_stream=failures"),
];
/// Server settings for sinks. Without these flags, the configuration may contain `stream` itself, as with upstream
/// servers.
const SINK_SETTINGS: [(&str, &str); 9] = [
    ("view", "--view totals"),
    ("streams", "--streams users,orders"),
    ("from", "--set from=latest"),
    ("schema", "--set schema=single_column"),
    ("primary_key", "--set primary_key=id"),
    ("state_every", "--set state_every=1m"),
    ("rotate_after", "--set rotate_after=10m"),
    ("hold_records", "--hold-records"),
    ("error_stream", "--set error_stream=failures"),
];

#[derive(Debug, Args)]
pub(crate) struct Configuration {
    /// Configuration of the connector program as a JSON object (see `hstream connector spec`)
    #[arg(long, alias = "config-json", value_name = "JSON", conflicts_with = "config_path")]
    config: Option<String>,
    /// File with that configuration; - is stdin
    #[arg(long, value_name = "FILE")]
    config_path: Option<PathBuf>,
    #[command(flatten)]
    encoding: InputEncoding,
}

impl Configuration {
    /// Returns the configuration text unchanged, or `None` if neither option was given.
    ///
    /// # Errors
    /// The file cannot be read, or does not contain a JSON object.
    pub(crate) fn read(&self) -> Result<Option<String>> {
        let (text, origin) = match (&self.config, &self.config_path) {
            (Some(text), _) => (text.clone(), "--config".to_owned()),
            (None, Some(path)) => (text_in(path, self.encoding)?, path.display().to_string()),
            (None, None) => return Ok(None),
        };
        match serde_json::from_str(&text) {
            Ok(Value::Object(_)) => Ok(Some(text)),
            Ok(_) => bail!("{origin}: a configuration must be a JSON object, as {{\"count\": 5}}"),
            Err(error) => Err(error).with_context(|| format!("{origin} is not valid JSON")),
        }
    }
}

/// Reads a text file; `-` is stdin.
fn text_in(path: &Path, input: InputEncoding) -> Result<String> {
    let mut bytes = Vec::new();
    let read = |from: &mut dyn std::io::Read, bytes: &mut Vec<u8>| {
        from.take(MAX_CONFIG_BYTES + 1).read_to_end(bytes)
    };
    let size = match path.to_str() {
        Some("-") => read(&mut std::io::stdin().lock(), &mut bytes),
        _ => std::fs::File::open(path).and_then(|mut file| read(&mut file, &mut bytes)),
    };
    let size = size.with_context(|| format!("cannot read {}", path.display()))?;
    if size as u64 > MAX_CONFIG_BYTES {
        bail!(
            "{} is larger than {} MiB, the limit for a configuration",
            path.display(),
            MAX_CONFIG_BYTES >> 20
        );
    }
    let text = encoding::decode_as(&bytes, input.named.unwrap_or(UTF_8))
        .map_err(|reason| anyhow!("{}: {reason}; {ADVICE}", path.display()))?;
    Ok(text.into_owned())
}

#[derive(Debug, Clone, Args)]
pub(crate) struct Settings {
    /// For a source, the external system's streams to read [default: all]; for a sink, the streams to export
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    streams: Vec<String>,
    /// For an included source, the one stream to write to; otherwise the same as --streams
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    stream: Vec<String>,
    /// For a sink, the view to export as upserts by its key
    #[arg(long, value_name = "NAME", conflicts_with_all = ["streams", "stream"])]
    view: Option<String>,
    /// For a sink, keep records in their stream until they are exported; --set hold_records=false releases them
    #[arg(long)]
    hold_records: bool,
    /// Prefix for the names of the streams that a source writes to
    #[arg(long)]
    prefix: Option<String>,
    /// Delay before running a source again, such as 60s or 1h [default: run once]
    #[arg(long, value_name = "TIME")]
    interval: Option<String>,
    /// Any other setting, such as error_stream=failures or shards=4; see docs/reference/connectors/connectors.md
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = setting)]
    others: Vec<(String, Value)>,
}

/// Parses `NAME=VALUE`. The value is JSON if it parses as JSON, and a string otherwise.
fn setting(text: &str) -> Result<(String, Value), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    let value = serde_json::from_str(value).unwrap_or_else(|_| Value::String(value.to_owned()));
    Ok((name.trim().to_owned(), value))
}

impl Settings {
    /// Wraps the program's configuration in the settings, leaving its text unchanged. Settings that a file has next to
    /// its own `config` are kept unless a flag overrides them. A sink's `stream` may be inside the program's
    /// configuration.
    ///
    /// # Errors
    /// The configuration is not a JSON object.
    pub(crate) fn around(&self, kind: &ConnectorKind, config: Option<String>) -> Result<String> {
        self.wrap(*kind == ConnectorKind::Sink && !self.given().contains_key("streams"), config)
    }

    /// Like [`Settings::around`], for a source whose `stream` is its target.
    ///
    /// # Errors
    /// The configuration is not a JSON object, or there are several targets.
    pub(crate) fn around_included_source(&self, config: Option<String>) -> Result<String> {
        let mut settings = self.clone();
        match &std::mem::take(&mut settings.stream)[..] {
            [] => {}
            [name] => settings.others.push(("stream".to_owned(), name.trim().into())),
            _ => bail!("--stream names the one stream that this source writes to; for several, use --prefix"),
        }
        settings.wrap(true, config)
    }

    /// With `takes_stream`, a field `stream` of the program's configuration becomes a setting.
    fn wrap(&self, takes_stream: bool, config: Option<String>) -> Result<String> {
        let given = self.given();
        let config = config.unwrap_or_else(|| "{}".to_owned());
        let mut entries = fields(&config)?;
        if given.is_empty() && is_whole(&entries) {
            return Ok(config);
        }
        let mut whole = if is_whole(&entries) {
            entries
        } else if takes_stream && let Some(stream) = entries.remove("stream") {
            let own = serde_json::value::to_raw_value(&entries)?;
            BTreeMap::from([("config".to_owned(), own), ("stream".to_owned(), stream)])
        } else {
            BTreeMap::from([("config".to_owned(), RawValue::from_string(config)?)])
        };
        for (name, value) in given {
            whole.insert(name, serde_json::value::to_raw_value(&value)?);
        }
        Ok(serde_json::to_string(&whole)?)
    }

    /// Whether no setting was given.
    pub(crate) fn are_none(&self) -> bool {
        self.given().is_empty()
    }

    /// Finds server settings that appear among the fields of the program's configuration, with their flags.
    ///
    /// # Errors
    /// The configuration is not a JSON object.
    pub(crate) fn misplaced(&self, kind: &ConnectorKind, config: &str) -> Result<Vec<Misplaced>> {
        let entries = fields(config)?;
        if is_whole(&entries) {
            return Ok(Vec::new());
        }
        let given = self.given();
        let known = if *kind == ConnectorKind::Sink { &SINK_SETTINGS[..] } else { &SOURCE_SETTINGS };
        let misplaced =
            known.iter().filter(|(name, _)| entries.contains_key(*name) && !given.contains_key(*name));
        Ok(misplaced.map(|(name, option)| Misplaced { name, option }).collect())
    }

    fn given(&self) -> Map<String, Value> {
        let mut given: Map<String, Value> = self.others.iter().cloned().collect();
        if !self.streams.is_empty() || !self.stream.is_empty() {
            given.insert(
                "streams".into(),
                self.streams.iter().chain(&self.stream).map(|name| name.trim()).collect(),
            );
        }
        for (name, value) in [("view", &self.view), ("prefix", &self.prefix), ("interval", &self.interval)] {
            if let Some(value) = value {
                given.insert(name.into(), Value::String(value.clone()));
            }
        }
        if self.hold_records {
            given.insert("hold_records".into(), true.into());
        }
        given
    }
}

type Fields = BTreeMap<String, Box<RawValue>>;

fn fields(config: &str) -> Result<Fields> {
    serde_json::from_str(config).context("a configuration must be a JSON object")
}

/// Whether the configuration is already wrapped in settings.
fn is_whole(entries: &Fields) -> bool {
    entries.get("config").is_some_and(|inner| inner.get().trim_start().starts_with('{'))
}

/// A configuration field that has the name of a server setting.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Misplaced {
    name: &'static str,
    option: &'static str,
}

/// # Errors
/// The program's schema lacks one of these fields. The user then meant the server setting, which the program would
/// ignore.
pub(crate) fn check_fields(misplaced: &[Misplaced], spec: &str) -> Result<()> {
    let spec: Value = serde_json::from_str(spec).unwrap_or_default();
    let alternatives =
        ["oneOf", "anyOf", "allOf"].iter().filter_map(|key| spec.get(key)?.as_array()).flatten();
    let described: Vec<_> = alternatives.chain([&spec]).filter_map(|part| part.get("properties")).collect();
    for Misplaced { name, option } in misplaced {
        if !described.iter().any(|entries| entries.get(name).is_some()) {
            bail!(
                "{name:?} is a setting of the server, and its program does not know it: write {option} instead. If the program has \
                 to get it, write the configuration as {{\"config\": {{\"{name}\": …}}}}"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: ConnectorKind = ConnectorKind::Source;

    fn settings(streams: &[&str], interval: Option<&str>, others: &[&str]) -> Settings {
        Settings {
            hold_records: false,
            stream: Vec::new(),
            streams: streams.iter().map(|name| (*name).to_owned()).collect(),
            view: None,
            prefix: None,
            interval: interval.map(str::to_owned),
            others: others.iter().map(|text| setting(text).unwrap()).collect(),
        }
    }

    #[test]
    fn numbers_of_a_configuration_stay_as_they_were_written() {
        let config = r#"{"price": 1.2500, "id": 9007199254740993}"#;
        let plain = settings(&[], None, &[]).around(&SOURCE, Some(config.into())).unwrap();
        assert_eq!(plain, format!("{{\"config\":{config}}}"));
        let whole = settings(&["users"], Some("60s"), &["shards=4", "error_stream=bad"]);
        let whole = whole.around(&SOURCE, Some(config.into())).unwrap();
        let expected = r#","error_stream":"bad","interval":"60s","shards":4,"streams":["users"]}"#;
        assert_eq!(whole, format!("{{\"config\":{config}{expected}"));
    }

    #[test]
    fn options_override_settings_in_the_file() {
        let file = r#"{"config":{"count":5},"interval":"1h","prefix":"a_"}"#;
        assert_eq!(settings(&[], None, &[]).around(&SOURCE, Some(file.into())).unwrap(), file);
        let changed = settings(&[], Some("5s"), &[]).around(&SOURCE, Some(file.into())).unwrap();
        assert_eq!(changed, r#"{"config":{"count":5},"interval":"5s","prefix":"a_"}"#);
    }

    #[test]
    fn sink_stream_can_be_set_in_its_configuration() {
        let file = r#"{"host":"db","port":5432.0,"stream":"s"}"#;
        let whole = settings(&[], None, &[]).around(&ConnectorKind::Sink, Some(file.into())).unwrap();
        assert_eq!(whole, r#"{"config":{"host":"db","port":5432.0},"stream":"s"}"#);
        let whole = settings(&["t"], None, &[]).around(&ConnectorKind::Sink, Some(file.into())).unwrap();
        assert_eq!(whole, format!(r#"{{"config":{file},"streams":["t"]}}"#));
    }

    #[test]
    fn misplaced_setting_is_refused_unless_the_spec_has_the_field() {
        let misplaced =
            |given: &Settings, kind: &ConnectorKind, config| given.misplaced(kind, config).unwrap();
        let none = settings(&[], None, &[]);
        let config = r#"{"count":5,"interval":"60s","schema":"public"}"#;
        let found = misplaced(&none, &SOURCE, config);
        let spec = |entries: &str| format!(r#"{{"properties":{{{entries}}}}}"#);
        let error = check_fields(&found, &spec(r#""count":{}"#)).unwrap_err().to_string();
        assert!(error.contains("--interval 60s") && error.contains(r#"{"config": {"interval""#), "{error}");
        check_fields(&found, &spec(r#""interval":{}"#)).unwrap();
        check_fields(&found, &format!(r#"{{"oneOf":[{}]}}"#, spec(r#""interval":{}"#))).unwrap();
        assert_eq!(misplaced(&none, &ConnectorKind::Sink, config).first().unwrap().name, "schema");
        assert_eq!(misplaced(&settings(&[], Some("5s"), &[]), &SOURCE, config), []);
        assert_eq!(misplaced(&none, &SOURCE, r#"{"config":{},"interval":"60s"}"#), []);
    }

    fn from_file(path: &Path, named: Option<&'static encoding_rs::Encoding>) -> Result<Option<String>> {
        Configuration { config: None, config_path: Some(path.to_owned()), encoding: InputEncoding { named } }
            .read()
    }

    #[test]
    fn configuration_files_are_read_by_their_mark_or_the_named_encoding() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.json");
        let text = "{\"name\": \"Grün\"}\r\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [vec![0xff, 0xfe], utf16(u16::to_le_bytes)].concat(),
            [vec![0xfe, 0xff], utf16(u16::to_be_bytes)].concat(),
        ] {
            std::fs::write(&path, bytes).unwrap();
            let read = from_file(&path, None);
            assert_eq!(read.unwrap().as_deref(), Some(text));
        }
        std::fs::write(&path, utf16(u16::to_le_bytes)).unwrap();
        assert_eq!(from_file(&path, Some(encoding_rs::UTF_16LE)).unwrap().as_deref(), Some(text));
    }

    #[test]
    fn invalid_configuration_is_refused_with_file_and_reason() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.json");
        for (bytes, says) in [
            (&b"{\"a\": 1,\n \"b\" 2}"[..], "line 2 column 6"),
            (b"[1]", "must be a JSON object"),
            (b"{\"a\": \"\xfc\"}", "line 1 is not in UTF-8; --encoding"),
            (b"{\0}\0", "without a byte-order mark; --encoding"),
        ] {
            std::fs::write(&path, bytes).unwrap();
            let read = from_file(&path, None);
            let error = format!("{:#}", read.unwrap_err());
            assert!(error.contains(says) && error.contains("config.json"), "{error}");
        }
    }
}
