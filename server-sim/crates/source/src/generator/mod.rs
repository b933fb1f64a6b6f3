//! Generates random records that match a JSON Schema.

mod format;
mod schema;
mod shape;

use crate::{
    catalog::StreamName,
    emitter::{Emitter, RecordPrefix},
    source::Source,
    state::State,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    permissions::Permissions,
    settings::Settings,
};
use serde_json::{Value, json};
use shape::Shape;
use std::time::{Duration, Instant};

/// The name of the only stream.
const STREAM: &str = "records";
const DEFAULT_PERIOD: Duration = Duration::from_secs(5);
const MAX_PERIOD: Duration = Duration::from_secs(365 * 24 * 3600);
/// Shortest interval between two states.
const STATE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Generator {
    batch_size: u64,
    period: Duration,
    count: Option<u64>,
    key_field: Option<String>,
    schema: Value,
    shape: Shape,
}

impl Source for Generator {
    fn spec() -> Value {
        // With `hstream`, the server creates the stream together with the connector.
        json!({"hstream": {}, "connectionSpecification": {"title": "Generator", "type": "object", "properties": {
            "batchSize": {"type": "integer", "default": 1, "minimum": 1, "description": "Records per period."},
            "period": {"type": "number", "default": DEFAULT_PERIOD.as_secs(), "minimum": 0,
                "description": "Seconds between two batches. With 0, the generator does not wait."},
            "schema": {"type": ["string", "object"],
                "description": "The JSON Schema of a record. By default, an integer k1 from 10 to 20 and a string v1."},
            "keyField": {"type": "string", "description": "The field whose value is the partition key."},
            "count": {"type": "integer", "minimum": 1,
                "description": "The generator completes after this many records. By default it continues."},
        }}})
    }

    fn new(settings: &Settings, _: &Permissions) -> Result<Generator> {
        let schema = match settings.get("schema") {
            None => json!({"type": "object", "properties": {
                "k1": {"type": "integer", "minimum": 10, "maximum": 20},
                "v1": {"type": "string"},
            }}),
            Some(Value::String(text)) => serde_json::from_str(text)
                .map_err(|error| Failure::config(format!("\"schema\" is not JSON: {error}")))?,
            Some(schema) => schema.clone(),
        };
        let shape = schema::parse(&schema)?;
        let key_field = settings.text("keyField")?;
        if let Some(field) = key_field.as_ref().filter(|field| schema["properties"].get(field).is_none()) {
            return Err(Failure::config(format!(
                "\"keyField\" is {field:?}, which is not among the properties of \"schema\""
            )));
        }
        Ok(Generator {
            batch_size: settings.number("batchSize", 1..=1_000_000)?.unwrap_or(1),
            period: period(settings)?,
            count: settings.number("count", 1..=u64::MAX)?,
            key_field,
            schema,
            shape,
        })
    }

    fn check(&self) -> Result<()> {
        Ok(())
    }

    fn discover(&self) -> Result<Vec<Value>> {
        Ok(vec![json!({
            "name": STREAM,
            "supported_sync_modes": ["incremental"],
            "source_defined_cursor": true,
            "source_defined_primary_key": self.key_field.iter().map(|field| [field]).collect::<Vec<_>>(),
            "json_schema": self.schema,
        })])
    }

    fn read(&self, selected: &[StreamName], mut state: State) -> Result<()> {
        let Some(stream) = selected.iter().find(|stream| stream.name == STREAM) else { return Ok(()) };
        let prefix = RecordPrefix::new(stream);
        let count = self.count.unwrap_or(u64::MAX);
        let mut generated =
            state.streams.get(stream).and_then(|saved| saved["generated"].as_u64()).unwrap_or(0);
        let mut emitter = Emitter::default();
        let mut random = rand::rng();
        let mut batch_due = Instant::now();
        let mut state_due = Instant::now();
        while generated < count {
            std::thread::sleep(batch_due.saturating_duration_since(Instant::now()));
            for _ in 0..self.batch_size.min(count - generated) {
                emitter.record(&prefix, |text| {
                    self.shape.write(&mut random, text);
                    Ok(())
                })?;
                generated += 1;
            }
            let now = Instant::now();
            // Batches that backpressure has delayed are not made up for.
            batch_due = (batch_due + self.period).max(now);
            if batch_due >= state_due || generated == count {
                state.streams.insert(stream.clone(), json!({"generated": generated}));
                emitter.state(&state)?;
                state_due = now + STATE_INTERVAL;
            } else if batch_due > now {
                emitter.flush()?;
            }
        }
        Ok(())
    }
}

fn period(settings: &Settings) -> Result<Duration> {
    let seconds = match settings.get("period") {
        None => return Ok(DEFAULT_PERIOD),
        Some(Value::String(text)) => text.trim().parse().ok(),
        Some(number) => number.as_f64(),
    };
    let period = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    period.filter(|period| *period <= MAX_PERIOD).ok_or_else(|| {
        Failure::config(format!("\"period\" must be a number of seconds from 0 to {}", MAX_PERIOD.as_secs()))
    })
}
