//! Writes and relays the vectors with serde. `tests/values/README.md` describes the steps.

mod changes;
mod documents;

use anyhow::{Context as _, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, Utc};
use hstreamdb::{Bytes, Client, Codec as _, HRecord, Interval, Offset, Parameters, Record, Serde, SqlValue};
use serde::{Deserialize, Serialize};
use std::{env, io, time::Duration};

const CODEC: Serde<Sample> = Serde::new();
const WRITTEN: &str = "written WHERE route = 'python'";
const RELAYED: &str = "relayed WHERE route LIKE 'python rust %'";

/// A record has one of the optional fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Sample {
    n: usize,
    route: String,
    a_boolean: Option<bool>,
    a_integer: Option<i128>,
    a_float: Option<f64>,
    a_decimal: Option<rust_decimal::Decimal>,
    a_string: Option<String>,
    a_uuid: Option<uuid::Uuid>,
    a_bytes: Option<Bytes>,
    a_timestamp: Option<DateTime<Utc>>,
    a_wall_clock: Option<NaiveDateTime>,
    a_date: Option<NaiveDate>,
    a_time: Option<NaiveTime>,
    a_interval: Option<Length>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Length(#[serde(with = "hstreamdb::interval")] Duration);

/// A field, and a record with it. There is no record if Rust's type cannot hold the value.
struct Case {
    field: String,
    sample: Option<Sample>,
}

impl Case {
    fn parse(line: &str) -> Result<Case> {
        let [n, field, text, mode] = line.split('\t').collect::<Vec<_>>()[..] else {
            bail!("invalid case: {line}")
        };
        let mut sample = Sample { n: n.parse()?, route: "rust".into(), ..Sample::default() };
        match field {
            _ if mode == "refuse" => return Ok(Case { field: field.into(), sample: None }),
            "a_boolean" => sample.a_boolean = Some(text.parse()?),
            "a_integer" => sample.a_integer = Some(text.parse()?),
            "a_float" => sample.a_float = Some(text.parse()?),
            "a_decimal" => sample.a_decimal = Some(text.parse()?),
            "a_string" => sample.a_string = Some(text.into()),
            "a_uuid" => sample.a_uuid = Some(text.parse()?),
            "a_bytes" => sample.a_bytes = Some(BASE64_STANDARD.decode(text)?.into()),
            "a_timestamp" => sample.a_timestamp = Some(text.parse()?),
            "a_wall_clock" => sample.a_wall_clock = Some(text.parse()?),
            "a_date" => sample.a_date = Some(text.parse()?),
            "a_time" => sample.a_time = Some(text.parse()?),
            "a_interval" => {
                let micros = text.parse::<Interval>()?.micros.try_into()?;
                sample.a_interval = Some(Length(Duration::from_micros(micros)));
            }
            _ => bail!("unknown field {field}"),
        }
        Ok(Case { field: field.into(), sample: Some(sample) })
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let client = Client::connect(&env::var("HSTREAM_URL")?).await?;
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (step, readings) = arguments.split_first().context("expected a step")?;
    let has = |word: &str| readings.iter().any(|argument| argument == word);
    match step.as_str() {
        "documents" if has("write") => documents::write(&client, has("codec")).await?,
        "documents" => documents::read(&client, has("codec")).await?,
        "changes" if readings.is_empty() => changes::write(&client).await?,
        "changes" => changes::read(&client, readings).await?,
        step => pass_vectors(&client, step).await?,
    }
    Ok(client.close(Duration::from_secs(10)).await?)
}

async fn pass_vectors(client: &Client, step: &str) -> Result<()> {
    let cases = io::stdin().lines().map(|line| Case::parse(&line?)).collect::<Result<Vec<_>>>()?;
    if step == "write" {
        for sample in cases.iter().filter_map(|case| case.sample.as_ref()) {
            client.append("written", encode(sample)?).await?;
        }
    } else {
        relay(client, &cases).await?;
        for (n, case) in cases.iter().enumerate() {
            find(client, n, case).await.with_context(|| format!("case {n}"))?;
        }
    }
    Ok(())
}

fn encode(sample: &Sample) -> Result<Record> {
    CODEC.encode(sample).map_err(anyhow::Error::from_boxed)
}

async fn relay(client: &Client, cases: &[Case]) -> Result<()> {
    #[derive(Deserialize)]
    struct Number {
        n: usize,
    }
    let reader = client.stream_reader("written").until(Offset::Latest).await?;
    while let Some(batch) = reader.next_batch().await? {
        for record in batch.records()? {
            let Number { n } = serde_json::from_value(record.to_plain()?.into())?;
            let (Case { field, sample }, decoded) =
                (cases.get(n).context("unknown case")?, CODEC.decode(&record));
            let Some(expected) = sample else {
                ensure!(decoded.is_err(), "case {n} was read as {decoded:?}");
                continue;
            };
            let read = decoded.map_err(anyhow::Error::from_boxed)?;
            ensure!(Sample { route: read.route.clone(), ..expected.clone() } == read, "{read:?}");
            let by = |route: &str| Sample { route: format!("{} rust {route}", read.route), ..read.clone() };
            client.append("relayed", encode(&by("codec"))?).await?;
            client.append("relayed", Record::hrecord(&HRecord::from_serialize(&by("plain"))?)).await?;
            let insert = format!("INSERT INTO relayed (n, route, {field}) VALUES (:n, :route, :{field})");
            client.execute(&insert, Parameters::from_serialize(&by("insert"))?).await?;
        }
    }
    Ok(())
}

async fn find(client: &Client, n: usize, Case { field, sample }: &Case) -> Result<()> {
    let select = format!("SELECT {field} AS v FROM written WHERE n = {n} AND route = 'python'");
    let none = Parameters::default();
    let typed = client.select(&select, &none).await?.next_typed().await?.context("no row")?;
    let plain = client.select(&select, &none).await?.next().await?.context("no row")?;
    let returned = typed.into_iter().map(|(_, value)| value).chain(plain.into_values().map(SqlValue::from));
    let mut searches: Vec<_> =
        returned.map(|value| (WRITTEN, Parameters::named([(field, value)]), 1)).collect();
    if let Some(sample) = sample {
        // A plain record stores bytes as a list of numbers.
        let routes = if sample.a_bytes.is_some() { 2 } else { 3 };
        searches.push((WRITTEN, Parameters::from_serialize(sample)?, 1));
        searches.push((RELAYED, Parameters::from_serialize(sample)?, routes));
    }
    for (from, parameters, expected) in searches {
        let mut rows =
            client.select(&format!("SELECT n FROM {from} AND {field} = :{field}"), &parameters).await?;
        let mut found = Vec::new();
        while let Some(row) = rows.next().await? {
            found.extend(row.into_values());
        }
        ensure!(found == vec![n; expected], "found {found:?} in {from}");
    }
    Ok(())
}
