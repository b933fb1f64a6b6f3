//! Benchmarks Redis Streams: pipelines of 500 records, and a consumer group that acknowledges them.

use redis::streams::{StreamReadOptions, StreamReadReply};
use redis::{Commands, FromRedisValue};

use crate::work::{CALL, Clock, Received};
use crate::{Measurements, Result};

/// Records per read.
const READ: usize = 1_000;

pub fn run(address: &str, payloads: &[Vec<u8>]) -> Result<Measurements> {
    let mut connection = redis::Client::open(address)?.get_connection()?;
    let name = format!("peers-{}", std::process::id());

    let clock = Clock::start();
    for payloads in payloads.chunks(CALL) {
        let mut commands = redis::pipe();
        for payload in payloads {
            commands.xadd(&name, "*", &[("payload", payload.as_slice())]).ignore();
        }
        commands.exec(&mut connection)?;
    }
    let append = clock.stop(payloads.len());

    let clock = Clock::start();
    let () = connection.xgroup_create(&name, &name, "0")?;
    let options = StreamReadOptions::default().group(&name, "consumer").count(READ);
    let mut received = Received::of(payloads);
    while received.left() > 0 {
        let reply: StreamReadReply = connection.xread_options(&[&name], &[">"], &options)?;
        let mut ids = Vec::with_capacity(READ);
        for mut entry in reply.keys.into_iter().flat_map(|key| key.ids) {
            let payload = entry.map.remove("payload").ok_or("Redis has sent a record without its payload")?;
            received.add(&Vec::from_redis_value(payload)?);
            ids.push(entry.id);
        }
        if ids.is_empty() {
            return Err(format!("{} records are not in Redis", received.left()).into());
        }
        let _: usize = connection.xack(&name, &name, &ids)?;
    }
    let consume = clock.stop(payloads.len());
    let () = connection.del(&name)?;
    Ok(Measurements { append, consume })
}
