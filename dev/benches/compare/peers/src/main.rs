//! Benchmark clients for other systems.
//!
//! `peers SYSTEM ADDRESS RECORDS SIZE` appends, consumes and acknowledges RECORDS records of SIZE bytes. SYSTEM is
//! `kafka`, `nats` or `redis`. For both phases it prints records per second and this process's CPU microseconds per
//! record, as JSON. It fails unless every record comes back unchanged. `nats-keys` gives each message its own
//! `Nats-Msg-Id` of 36 bytes.
//!
//! `peers limits FOLDER RECORDS SIZE` prints the machine's upper limits for the same bytes.
//!
//! `peers kafka-latency ADDRESS RATE SECONDS SIZE` prints the latency at a fixed rate.

mod kafka;
mod latency;
mod limits;
mod nats;
#[path = "../../../../../core-client/benches/pace/mod.rs"]
mod pace;
mod redis;
#[path = "../../../../../core-client/benches/work/mod.rs"]
mod work;

use std::error::Error;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Rates and CPU, as JSON.
struct Measurements {
    append: String,
    consume: String,
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [system, address, rate, seconds, size] = arguments.as_slice()
        && system == "kafka-latency"
    {
        return latency::run(address, rate.parse()?, seconds.parse()?, size.parse()?);
    }
    let [system, address, count, size] = arguments.as_slice() else {
        return Err("peers: give it SYSTEM ADDRESS RECORDS SIZE".into());
    };
    let (count, size): (usize, usize) = (count.parse()?, size.parse()?);
    if system == "limits" {
        println!("{}", limits::measure(address, count, size)?);
        return Ok(());
    }
    let payloads = work::payloads(count, size);
    let measurements = match system.as_str() {
        "kafka" => kafka::run(address, &payloads)?,
        "nats" => nats::run(address, &payloads, &[])?,
        "nats-keys" => {
            let ids: Vec<String> = (0..count).map(|number| format!("{number:036}")).collect();
            nats::run(address, &payloads, &ids)?
        }
        "redis" => redis::run(address, &payloads)?,
        _ => {
            return Err(format!(
                "peers: there is no {system}; kafka, nats, nats-keys, redis and limits are known"
            )
            .into());
        }
    };
    println!("{{\"append\": {}, \"consume\": {}}}", measurements.append, measurements.consume);
    Ok(())
}
