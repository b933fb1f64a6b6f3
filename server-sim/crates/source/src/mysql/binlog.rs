//! Receives binlog events, and tracks their location.

use super::{
    gtid::{self, Gtids},
    position::{Location, Position},
    session::{SILENCE_TIMEOUT, Session, failure, within},
    wire::Input,
};
use futures::{FutureExt as _, StreamExt as _};
use hstream_airbyte::failure::Failure;
use mysql_async::{
    BinlogStream, BinlogStreamRequest, Error,
    binlog::{BinlogChecksumAlg, events::Event},
};
use std::panic::AssertUnwindSafe;

pub const ROTATE: u8 = 4;
pub const FORMAT_DESCRIPTION: u8 = 15;
const HEARTBEAT: u8 = 27;
const GTID_LIST: u8 = 163;
/// Both heartbeats, and MariaDB's start of encryption.
pub const SIGNALS: [u8; 3] = [HEARTBEAT, 41, 164];
/// The flag of an event that is in no file.
const ARTIFICIAL: u16 = 0x20;

/// Heartbeats come twice a second, and the server waits a day for a reader that is under backpressure. MariaDB sends
/// GTIDs only to a replica with capability 4.
const READER_SETTINGS: &str = "SET @master_heartbeat_period = 500000000, @source_heartbeat_period = 500000000, \
    @mariadb_slave_capability = 4, SESSION net_write_timeout = 86400";

/// Parts of the messages of error 1236 that mean that the server does not have a position.
const MISSING_POSITION: [&str; 10] = [
    "purged",
    "could not find first log",
    "could not find gtid state",
    "which is not in the master's binlog",
    "more gtids",
    "position > file size",
    "impossible position",
    "anonymous transaction",
    "gtid_mode",
    "bogus data",
];

/// The reason why reading cannot continue.
#[derive(Debug)]
pub enum Interruption {
    Failed(Failure),
    /// The binlog does not have all changes, for the given reason. Only a snapshot can repair that.
    Gap(String),
}

impl From<Failure> for Interruption {
    fn from(failure: Failure) -> Interruption {
        Interruption::Failed(failure)
    }
}

/// A function that runs before each wait for the server.
pub type BeforeWait<'a> = &'a mut dyn FnMut() -> Result<(), Failure>;

pub struct Binlog {
    /// The end of the last event.
    pub location: Location,
    /// The creation time of the current file, once its first event has arrived.
    pub created: Option<u32>,
    stream: BinlogStream,
    /// A request has only 32 bits for the offset, so the reader skips to a larger one.
    skips_to: Option<u64>,
    address: String,
    account: String,
}

impl Binlog {
    /// Reads from `location` to the current end. It does not displace another reader.
    pub async fn at(session: Session, location: &Location) -> Result<Binlog, Interruption> {
        Binlog::open(session, location, None, None).await
    }

    /// Reads the transactions after `position`. With a replica id it waits for new ones, and otherwise it ends.
    pub async fn after(
        session: Session,
        position: &Position,
        replica: Option<u32>,
    ) -> Result<Binlog, Interruption> {
        Binlog::open(session, &position.location, position.gtids.as_ref(), replica).await
    }

    async fn open(
        mut session: Session,
        location: &Location,
        gtids: Option<&Gtids>,
        replica: Option<u32>,
    ) -> Result<Binlog, Interruption> {
        let doing = "request the binlog";
        session.rows(READER_SETTINGS, doing).await?;
        let mut request = BinlogStreamRequest::new(replica.unwrap_or(0));
        if replica.is_none() {
            request = request.with_non_blocking();
        }
        let mut skips_to = None;
        match gtids {
            Some(Gtids::Mysql(origins)) => {
                let sids =
                    gtid::sids(origins).ok_or_else(|| Failure::system("the saved GTIDs are malformed"))?;
                request = request.with_gtid().with_gtid_set(sids);
            }
            Some(Gtids::Mariadb(domains)) => {
                let last =
                    domains.iter().map(|(domain, (server, number))| format!("{domain}-{server}-{number}"));
                let state = last.collect::<Vec<_>>().join(",");
                session.rows(&format!("SET @slave_connect_state = '{state}'"), doing).await?;
            }
            None => {
                skips_to = Some(location.offset).filter(|offset| *offset > u32::MAX.into());
                let offset = if skips_to.is_some() { 4 } else { location.offset };
                request = request.with_filename(location.file.as_bytes()).with_pos(offset);
            }
        }
        let Session { connection, address, account, .. } = session;
        let stream = within(SILENCE_TIMEOUT, connection.get_binlog_stream(request)).await;
        let stream = stream.map_err(|error| interruption(&error, &address, &account))?;
        Ok(Binlog { location: Location::default(), created: None, stream, skips_to, address, account })
    }

    /// Returns the next event, or `None` at the end. The events of a compressed transaction follow that event.
    pub async fn next(&mut self, before_wait: BeforeWait<'_>) -> Result<Option<Event>, Interruption> {
        loop {
            // The client library panics on a truncated event.
            let mut receive = AssertUnwindSafe(self.stream.next()).catch_unwind().map(|received| {
                received
                    .unwrap_or_else(|_| Some(Err(std::io::Error::other("malformed event").into())))
                    .transpose()
            });
            let received = match (&mut receive).now_or_never() {
                Some(received) => received,
                None => {
                    before_wait()?;
                    within(SILENCE_TIMEOUT, receive).await
                }
            };
            let Some(event) = received.map_err(|error| interruption(&error, &self.address, &self.account))?
            else {
                return Ok(None);
            };
            self.track(&event).ok_or_else(|| self.malformed())?;
            let ends_file = event.header().event_type_raw() == ROTATE && event.header().log_pos() != 0;
            self.skips_to.take_if(|offset| ends_file || self.location.offset > *offset);
            if self.skips_to.is_none() {
                return Ok(Some(event));
            }
        }
    }

    /// Reads up to the first file's header, and returns the file's creation time.
    pub async fn header(&mut self) -> Result<Option<u32>, Interruption> {
        while self.created.is_none() && self.next(&mut || Ok(())).await?.is_some() {}
        Ok(self.created)
    }

    pub fn malformed(&self) -> Interruption {
        Interruption::Gap(format!("the binlog has a malformed event at {}", self.location))
    }

    fn track(&mut self, event: &Event) -> Option<()> {
        let header = event.header();
        match header.event_type_raw() {
            ROTATE => {
                let mut input = Input(without_checksum(event));
                let offset = input.little(8)?;
                self.location = Location { file: str::from_utf8(input.0).ok()?.into(), offset };
                self.created = None;
            }
            FORMAT_DESCRIPTION => self.created = Some(header.timestamp()),
            // Only these tell how far the server has skipped the transactions that the reader already has.
            code if code == HEARTBEAT && event.data() == self.location.file.as_bytes()
                || code == GTID_LIST && header.flags_raw() & ARTIFICIAL != 0 =>
            {
                self.location.offset = self.location.offset.max(header.log_pos().into());
            }
            // Events inside a compressed transaction have no offset and no checksum.
            code if SIGNALS.contains(&code)
                || header.log_pos() == 0
                || header.flags_raw() & ARTIFICIAL != 0 => {}
            _ => {
                let is_intact = |checksum| {
                    u32::from_le_bytes(checksum)
                        == event.calc_checksum(BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32)
                };
                event.checksum().is_none_or(is_intact).then_some(())?;
                // The header has the low 32 bits, and a large transaction can make a file longer than that.
                self.location.offset += u64::from(header.log_pos().wrapping_sub(self.location.offset as u32));
            }
        }
        Some(())
    }
}

/// Returns the data of a rotate event. The first one precedes the format description, so the client library cannot know
/// whether it ends with a checksum.
fn without_checksum(event: &Event) -> &[u8] {
    let Some((data, end)) = event.data().split_last_chunk() else { return event.data() };
    let header = event.header();
    let mut checksum = flate2::Crc::new();
    checksum.update(&header.timestamp().to_le_bytes());
    checksum.update(&[ROTATE]);
    for field in [header.server_id(), header.event_size(), header.log_pos()] {
        checksum.update(&field.to_le_bytes());
    }
    checksum.update(&header.flags_raw().to_le_bytes());
    checksum.update(data);
    if checksum.sum() == u32::from_le_bytes(*end) { data } else { event.data() }
}

fn interruption(error: &Error, address: &str, account: &str) -> Interruption {
    if let Error::Server(refusal) = error {
        let message = refusal.message.to_lowercase();
        if message.contains("same server_uuid/server_id") {
            return Interruption::Failed(Failure::transient(format!(
                "another reader has connected to {address} with the same server id; give each reader its own \"server_id\""
            )));
        }
        if refusal.code == 1236 && MISSING_POSITION.iter().any(|part| message.contains(part)) {
            // The rest is advice for replicas and GTID sets. It would push our remedy out of the connector's status.
            let cause = refusal.message.split(". ").next().unwrap_or_default();
            return Interruption::Gap(format!(
                "the binlog of {address} no longer has the saved position ({cause})"
            ));
        }
    }
    Interruption::Failed(failure(error, "read the binlog", address, account))
}
